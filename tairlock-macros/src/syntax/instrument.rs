//! `#[tracing::instrument]` below an attribute of this crate, which sees the changed signature.

use proc_macro2::{Ident, TokenTree};
use syn::{Attribute, Meta, parse_quote};

use super::arguments::mentions;

/// Whether `attr` is `#[instrument]`, under its own name.
pub(crate) fn is_instrument(attr: &Attribute) -> bool {
    attr.path().segments.last().is_some_and(|last| last.ident == "instrument")
}

/// Keeps each `#[instrument]` in `attrs` from recording the arguments called `names`.
pub(crate) fn skip_arguments(attrs: &mut [Attribute], names: &[Ident]) {
    for attr in attrs.iter_mut().filter(|attr| is_instrument(attr)) {
        names.iter().for_each(|name| skip(attr, name));
    }
}

fn skip(attr: &mut Attribute, name: &Ident) {
    let mut options: Vec<_> = match &attr.meta {
        Meta::List(list) => list.tokens.clone().into_iter().collect(),
        _ => Vec::new(),
    };
    // tracing rejects a second `skip`, one beside `skip_all`, and a name that is skipped twice.
    let find = |word| options.iter().position(|tree| tree.to_string() == word);
    if find("skip_all").is_some() {
        return;
    }
    let path = attr.path();
    attr.meta = match find("skip").and_then(|at| options.get_mut(at + 1)) {
        Some(TokenTree::Group(list)) if mentions(list.stream(), name) => return,
        Some(TokenTree::Group(list)) => {
            let skipped = list.stream();
            *list = parse_quote!((#name, #skipped));
            parse_quote!(#path(#(#options)*))
        }
        _ => parse_quote!(#path(skip(#name), #(#options)*)),
    };
}
