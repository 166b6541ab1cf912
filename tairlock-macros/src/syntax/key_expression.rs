//! The expression that builds a key from its template.

use proc_macro2::{Group, Ident, Span, TokenStream, TokenTree};
use quote::{ToTokens, quote_spanned};
use syn::{Expr, ext::IdentExt, spanned::Spanned};

use super::{
    arguments::mentions,
    key_template::{Key, Part},
};

/// Returns the template with `{}` for each value, if it has text, and all of its values come from
/// the arguments with these `names`, apart from `self`.
pub(crate) fn key_pattern(key: &Key, names: &[Ident]) -> Option<String> {
    let Key::Template(parts) = key else { return None };
    let is_argument = |tokens: &TokenStream| {
        names.iter().any(|name| name != "self" && mentions(tokens.clone(), name))
    };
    let each = parts.iter().map(|part| match part {
        Part::Literal(text, _) => Some(text.as_str()),
        Part::Value { tokens, .. } => is_argument(tokens).then_some("{}"),
    });
    each.collect::<Option<String>>().filter(|it| it.contains(char::is_alphanumeric))
}

/// Returns a reference to the key, in a function with arguments of these `names`.
pub(crate) fn key_expression(private: &TokenStream, key: &Key, names: &[Ident]) -> TokenStream {
    let span = Span::mixed_site();
    let parts = match key {
        Key::Expr(expr) => {
            let tokens = expr.to_token_stream();
            // The location of the expression, so that rustc reports a wrong type there.
            let at = expr.span().resolved_at(span);
            let key = quote_spanned!(at=> &(#tokens));
            return match constant_names(&tokens, names) {
                // The text of a literal was checked already.
                Some(names) if !matches!(**expr, Expr::Lit(_)) => {
                    quote_spanned!(span=> &#private::constant_key(#key, &[#(#names),*]))
                }
                _ => key,
            };
        }
        Key::Template(parts) => parts,
    };
    if let [Part::Literal(text, at)] = &parts[..] {
        return quote_spanned!(*at=> #text);
    }
    let builder = key_builder(private, parts, names);
    quote_spanned!(span=> &#builder.finish())
}

/// Returns the `KeyBuilder` of a template with these `parts`.
pub(crate) fn key_builder(private: &TokenStream, parts: &[Part], names: &[Ident]) -> TokenStream {
    let span = Span::mixed_site();
    let calls = parts.iter().map(|part| match part {
        Part::Literal(text, _) => quote_spanned!(span=> .literal(#text)),
        Part::Value { tokens, raw } => {
            let value = with_argument_hygiene(tokens.clone(), names);
            let at = value.clone().into_iter().next().map_or(span, |first| first.span());
            let at = at.resolved_at(span);
            if *raw {
                quote_spanned!(at=> .raw(&#value))
            } else {
                quote_spanned!(at=> .value(&#value))
            }
        }
    });
    quote_spanned!(span=> #private::KeyBuilder::new() #(#calls)*)
}

/// Returns the names of the arguments that a constant key may have in braces by mistake. `None` if `key` is not a
/// constant.
pub(crate) fn constant_names(key: &TokenStream, names: &[Ident]) -> Option<Vec<String>> {
    let is_constant = !names.iter().any(|name| mentions(key.clone(), name));
    let named = names.iter().filter(|name| *name != "self").map(|name| name.unraw().to_string());
    let named: Vec<_> = named.filter(|name| !name.starts_with('_')).collect();
    (is_constant && !named.is_empty()).then_some(named)
}

/// Gives the names of arguments the hygiene of the arguments.
///
/// The two differ in a `macro_rules!` macro that takes one of them from its caller.
fn with_argument_hygiene(tokens: TokenStream, names: &[Ident]) -> TokenStream {
    let each = tokens.into_iter().map(|mut tree| {
        match &tree {
            TokenTree::Ident(ident) => {
                if let Some(name) = names.iter().find(|name| *name == ident) {
                    let span = ident.span().resolved_at(name.span());
                    tree.set_span(span);
                }
            }
            TokenTree::Group(group) => {
                let content = with_argument_hygiene(group.stream(), names);
                let mut new = Group::new(group.delimiter(), content);
                new.set_span(group.span());
                tree = new.into();
            }
            _ => {}
        }
        tree
    });
    each.collect()
}
