//! The warning about a part of an argument that its pattern leaves unbound, as in `Job { id, .. }`.
//!
//! Only names can move into the body. The rest stays in the function's frame, which ends too early
//! if the function returns its future, or if the body finishes without its caller.

use proc_macro2::{Ident, Span, TokenStream};
use quote::quote_spanned;
use syn::{
    FnArg, Pat, PatRest, PatTuple, Path, Signature, Type, TypeTuple,
    spanned::Spanned,
    visit::{self, Visit},
};

/// Extractors of shared state or of a request's data, whose early drop has no effect.
const EXTRACTORS: [&str; 5] = ["Form", "Json", "Path", "Query", "State"];

/// Returns the statements that make the compiler warn about the unbound parts in `sig`.
pub(crate) fn warn_of_unbound(krate: &TokenStream, sig: &Signature) -> TokenStream {
    let span = Span::mixed_site();
    let mut warnings = TokenStream::new();
    for argument in &sig.inputs {
        let FnArg::Typed(argument) = argument else { continue };
        for (at, ty) in unbound_parts(&argument.pat, &argument.ty) {
            let cfgs = argument.attrs.iter().filter(|attr| attr.path().is_ident("cfg"));
            let check = if is_nameable(ty) {
                quote_spanned!(span=> Unbound::<#ty>::NEW)
            } else {
                quote_spanned!(span=> Owned)
            };
            let method = Ident::new("dropped_early", at);
            warnings.extend(quote_spanned!(span=> #(#cfgs)* #krate::__private::#check.#method();));
        }
    }
    warnings
}

/// Returns each `_` or `..` that leaves something behind, with the nearest known type around it.
fn unbound_parts<'a>(pat: &Pat, ty: &'a Type) -> Vec<(Span, &'a Type)> {
    match (pat, ty) {
        (_, Type::Group(ty)) => unbound_parts(pat, &ty.elem),
        (_, Type::Paren(ty)) => unbound_parts(pat, &ty.elem),
        (_, Type::Reference(_)) => Vec::new(),
        // An application's own `State { id, .. }` is no extractor.
        (Pat::Wild(_) | Pat::Rest(_), Type::Path(ty)) if is_extractor(&ty.path) => Vec::new(),
        (Pat::Paren(pat), _) => unbound_parts(&pat.pat, ty),
        (Pat::Slice(pats), Type::Array(array)) => {
            pats.elems.iter().flat_map(|pat| unbound_parts(pat, &array.elem)).collect()
        }
        (Pat::Tuple(pats), Type::Tuple(types)) => {
            elements(pats, types).flat_map(|(pat, ty)| unbound_parts(pat, ty)).collect()
        }
        _ => {
            let mut wildcard = LastWildcard(None);
            wildcard.visit_pat(pat);
            wildcard.0.map(|at| (at, ty)).into_iter().collect()
        }
    }
}

/// Pairs each type of a tuple with its pattern. A `..` stands for all types that are left over.
fn elements<'p, 't>(
    pats: &'p PatTuple,
    types: &'t TypeTuple,
) -> impl Iterator<Item = (&'p Pat, &'t Type)> {
    let left_over = (types.elems.len() + 1).saturating_sub(pats.elems.len());
    let width = move |pat: &Pat| if matches!(pat, Pat::Rest(_)) { left_over } else { 1 };
    pats.elems.iter().flat_map(move |pat| std::iter::repeat_n(pat, width(pat))).zip(&types.elems)
}

fn is_extractor(path: &Path) -> bool {
    path.segments.last().is_some_and(|last| EXTRACTORS.iter().any(|name| last.ident == name))
}

struct LastWildcard(Option<Span>);

impl Visit<'_> for LastWildcard {
    fn visit_pat(&mut self, pat: &Pat) {
        match pat {
            Pat::Wild(wild) => self.0 = Some(wild.underscore_token.span),
            // The name in `tail @ ..` owns all that it matches, and a reference owns nothing.
            Pat::Ident(_) | Pat::Reference(_) => {}
            Pat::TupleStruct(pat) if is_extractor(&pat.path) => {}
            _ => visit::visit_pat(self, pat),
        }
    }

    fn visit_pat_rest(&mut self, rest: &PatRest) {
        self.0 = Some(rest.dot2_token.span());
    }
}

/// Whether an expression can name `ty`. A macro may expand to `impl Trait`.
fn is_nameable(ty: &Type) -> bool {
    struct Opaque(bool);
    impl Visit<'_> for Opaque {
        fn visit_type(&mut self, ty: &Type) {
            self.0 |= matches!(ty, Type::ImplTrait(_) | Type::Macro(_));
            visit::visit_type(self, ty);
        }
    }
    let mut opaque = Opaque(false);
    opaque.visit_type(ty);
    !opaque.0
}
