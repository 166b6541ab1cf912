//! `#[tracing::instrument]` below an attribute of this crate, which sees the changed signature.

use proc_macro2::{Ident, Span, TokenStream, TokenTree};
use quote::ToTokens;
use syn::{Attribute, FnArg, Pat, Signature, parse_quote_spanned};

use super::arguments::mentions;

/// Whether `attr` is `#[instrument]`, under its own name.
pub(crate) fn is_instrument(attr: &Attribute) -> bool {
    attr.path().segments.last().is_some_and(|last| last.ident == "instrument")
}

/// Keeps an `#[instrument]` in `attrs` from recording the arguments called `names`.
///
/// tracing records no name in parentheses. An added `skip` would be rejected by the `#[instrument]`
/// of other crates, such as await-tree, which a macro cannot tell from that of tracing.
pub(crate) fn hide_arguments(attrs: &[Attribute], sig: &mut Signature, names: &[Ident]) {
    let instruments: TokenStream =
        attrs.iter().filter(|attr| is_instrument(attr)).map(ToTokens::to_token_stream).collect();
    if instruments.is_empty() {
        return;
    }
    for argument in &mut sig.inputs {
        // tracing rejects the user's own `skip(_0)` if it does not see that name.
        if let FnArg::Typed(argument) = argument
            && let Pat::Ident(name) = &*argument.pat
            && names.contains(&name.ident)
            && !skips(instruments.clone(), &name.ident)
        {
            *argument.pat = parse_quote_spanned!(Span::mixed_site()=> (#name));
        }
    }
}

/// Whether `tokens` have `name` in a `skip(…)`, at any depth.
fn skips(tokens: TokenStream, name: &Ident) -> bool {
    let mut follows_skip = false;
    tokens.into_iter().any(|tree| match tree {
        TokenTree::Group(list) if follows_skip => mentions(list.stream(), name),
        TokenTree::Group(group) => skips(group.stream(), name),
        tree => {
            follows_skip = tree.to_string() == "skip";
            false
        }
    })
}
