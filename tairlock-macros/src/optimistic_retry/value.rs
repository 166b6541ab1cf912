//! The parameter that is the value: marked `#[value]`, read from the server, not passed by callers.

use proc_macro2::{Span, TokenStream};
use quote::{ToTokens, quote_spanned};
use syn::{
    Attribute, Error, FnArg, GenericArgument, GenericParam, Ident, Lifetime, Meta, Pat,
    PathArguments, Signature, Type, WherePredicate, spanned::Spanned, visit::Visit,
};

use super::{
    options::{self, After, Expire},
    value_options::Options,
};
use crate::syntax::{
    arguments::argument_names, option_table::Provided, validate::Errors,
    written_type::without_groups,
};

/// The parameter that is marked `#[value]`.
pub(crate) struct ValueParam {
    /// The lint levels.
    attrs: Vec<Attribute>,
    pat: Pat,
    /// The type behind the parameter's `&mut`: `T`, or `Option<T>`.
    referent: Type,
    /// The type `T` of the stored value.
    pub(crate) ty: Type,
    /// Whether the value may be absent.
    pub(crate) is_optional: bool,
    /// The options in the marker.
    pub(crate) options: Options,
    /// The span of the marker.
    pub(crate) span: Span,
    /// The names that the pattern binds.
    pub(crate) names: Vec<Ident>,
    /// The type as it was written.
    declared_ty: Type,
}

/// Takes the marked parameters out of `sig`; removes and reports a marker on `self`.
pub(crate) fn take(sig: &mut Signature, errors: &mut Errors) -> Vec<ValueParam> {
    let mut found = Vec::new();
    let pairs = std::mem::take(&mut sig.inputs).into_pairs();
    let mut others = Vec::new();
    for pair in pairs {
        let (mut arg, comma) = pair.into_tuple();
        let attrs = match &mut arg {
            FnArg::Receiver(receiver) => &mut receiver.attrs,
            FnArg::Typed(typed) => &mut typed.attrs,
        };
        let marker = attrs.iter().position(|attr| attr.path().is_ident("value"));
        let marker = marker.map(|at| attrs.remove(at));
        let Some(marker) = marker else {
            others.push(syn::punctuated::Pair::new(arg, comma));
            continue;
        };
        let span = marker.path().span();
        let options = options(&marker, errors);
        match arg {
            FnArg::Receiver(_) => {
                errors.at(span, "`self` cannot be the value: mark a parameter of type `&mut T`");
                others.push(syn::punctuated::Pair::new(arg, comma));
            }
            FnArg::Typed(arg) => found.push((arg, span, options)),
        }
    }
    sig.inputs = others.into_iter().collect();
    found
        .into_iter()
        .map(|(arg, span, options)| parameter(arg, span, options, sig, errors))
        .collect()
}

/// Returns the options in `marker`.
fn options(marker: &Attribute, errors: &mut Errors) -> Options {
    let (options, error) = Options::parse(match &marker.meta {
        Meta::Path(_) => TokenStream::new(),
        Meta::List(list) => list.tokens.clone(),
        // The `=` is no option, and its error shows the right form.
        Meta::NameValue(pair) => pair.eq_token.to_token_stream(),
    });
    if let Some(error) = error {
        errors.add(error);
    }
    options
}

/// Returns the value that `arg` is, and removes its lifetimes from `sig`. `span` is that of its marker.
fn parameter(
    arg: syn::PatType,
    span: Span,
    options: Options,
    sig: &mut Signature,
    errors: &mut Errors,
) -> ValueParam {
    let mut only_value = sig.clone();
    only_value.inputs = std::iter::once(FnArg::Typed(arg.clone())).collect();
    let names = argument_names(&only_value);
    let referent = check(&arg, errors);
    take_lifetimes(sig, &arg.ty);
    let optional = option_argument(&referent);
    let ty = optional.unwrap_or(&referent).clone();
    ValueParam {
        is_optional: optional.is_some(),
        attrs: arg.attrs.into_iter().filter(|attr| !attr.path().is_ident("cfg")).collect(),
        pat: *arg.pat,
        referent,
        ty,
        options,
        span,
        names,
        declared_ty: *arg.ty,
    }
}

/// Checks the parameter, and returns the type behind its `&mut`.
fn check(arg: &syn::PatType, errors: &mut Errors) -> Type {
    if let Some(cfg) = arg.attrs.iter().find(|attr| attr.path().is_ident("cfg")) {
        errors.add(Error::new_spanned(
            cfg,
            "`#[value]` cannot depend on a `cfg`: put the `cfg` on the whole function",
        ));
    }
    let ty = without_groups(&arg.ty);
    let (pat, ty_tokens) = (arg.pat.to_token_stream(), ty.to_token_stream());
    let referent = match ty {
        Type::Reference(reference) if reference.mutability.is_some() => (*reference.elem).clone(),
        Type::Reference(reference) => {
            let elem = reference.elem.to_token_stream();
            errors.add(Error::new_spanned(
                ty,
                format!(
                    "the value must be a `&mut`, because the body changes it: write `{pat}: &mut {elem}`; \
                     to only read it, call `client.versioned(key).read()`"
                ),
            ));
            (*reference.elem).clone()
        }
        _ => {
            errors.add(Error::new_spanned(
                ty,
                format!(
                    "the value must be a `&mut`, because the body changes it: write `{pat}: &mut {ty_tokens}`"
                ),
            ));
            ty.clone()
        }
    };
    if let Some(span) = impl_trait_span(&referent) {
        errors.at(
            span,
            "the type of the value cannot be inferred, because callers do not pass it: name the type",
        );
    }
    referent
}

/// Returns the span of an `impl Trait` in `ty`.
fn impl_trait_span(ty: &Type) -> Option<Span> {
    struct ImplTrait(Option<Span>);
    impl Visit<'_> for ImplTrait {
        fn visit_type_impl_trait(&mut self, ty: &syn::TypeImplTrait) {
            self.0 = Some(ty.span());
        }
    }
    let mut found = ImplTrait(None);
    found.visit_type(ty);
    found.0
}

/// Returns the `T` of an `Option<T>`.
fn option_argument(ty: &Type) -> Option<&Type> {
    let Type::Path(path) = without_groups(ty) else { return None };
    let last = path.path.segments.last().filter(|last| last.ident == "Option")?;
    let PathArguments::AngleBracketed(arguments) = &last.arguments else { return None };
    match arguments.args.first()? {
        GenericArgument::Type(ty) if arguments.args.len() == 1 => Some(ty),
        _ => None,
    }
}

/// Removes the lifetimes that only the value has from the generics of `sig`.
///
/// `#[async_trait]` names elided lifetimes, and the method in the trait has none for the value.
fn take_lifetimes(sig: &mut Signature, ty: &Type) {
    #[derive(Default)]
    struct Lifetimes(Vec<Lifetime>);
    impl Visit<'_> for Lifetimes {
        fn visit_lifetime(&mut self, lifetime: &Lifetime) {
            self.0.push(lifetime.clone());
        }
    }
    let (mut of_value, mut others) = (Lifetimes::default(), Lifetimes::default());
    of_value.visit_type(ty);
    sig.inputs.iter().for_each(|arg| others.visit_fn_arg(arg));
    others.visit_return_type(&sig.output);
    let only = |lifetime: &Lifetime| of_value.0.contains(lifetime) && !others.0.contains(lifetime);
    let params = std::mem::take(&mut sig.generics.params);
    let is_kept = |param: &GenericParam| !matches!(param, GenericParam::Lifetime(param) if only(&param.lifetime));
    sig.generics.params = params.into_iter().filter(is_kept).collect();
    if let Some(clause) = &mut sig.generics.where_clause {
        let predicates = std::mem::take(&mut clause.predicates);
        let is_kept = |predicate: &WherePredicate| !matches!(predicate, WherePredicate::Lifetime(bound) if only(&bound.lifetime));
        clause.predicates = predicates.into_iter().filter(is_kept).collect();
    }
}

impl ValueParam {
    /// Returns its `expire`, and the `after` that applies to that. Each is its own, or else the `common` one.
    pub(crate) fn expiry<'a>(
        &'a self,
        common: &'a options::Options,
    ) -> (Option<&'a Provided<Expire>>, Option<&'a Provided<After>>) {
        match self.options.expire.as_ref().or(common.expire.as_ref()) {
            Some(expire) if !expire.value.is_keep() => {
                (Some(expire), self.options.after.as_ref().or(common.after.as_ref()))
            }
            expire => (expire, None),
        }
    }

    /// Returns the span of `T`.
    pub(crate) fn ty_span(&self) -> Span {
        self.ty.span()
    }

    /// Returns the statement that binds the parameter to `reference`.
    pub(crate) fn bind(&self, reference: &TokenStream) -> TokenStream {
        let Self { attrs, pat, referent, .. } = self;
        quote_spanned!(Span::mixed_site()=> #(#attrs)* let #pat: &mut #referent = #reference;)
    }

    /// Returns a statement that binds the parameter in a body that never runs, so that one error is
    /// not followed by others. `None` if the type cannot be written there.
    pub(crate) fn stub(&self) -> Option<TokenStream> {
        let Self { pat, declared_ty, .. } = self;
        let stub = quote_spanned!(Span::mixed_site()=> let #pat: #declared_ty = loop {};);
        impl_trait_span(declared_ty).is_none().then_some(stub)
    }
}
