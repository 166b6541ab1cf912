//! Patterns in the arguments of a method under `#[async_trait]`.
//!
//! `#[async_trait]` calls such an argument `__arg1`, and takes it apart in the async block. An option of an
//! attribute on the method uses the names of the pattern, so the pattern moves back into the signature.

use proc_macro2::{Group, Ident, Span, TokenStream, TokenTree};
use quote::quote_spanned;
use syn::{Attribute, FnArg, Pat, PatType, Signature, parse::Parser};

use super::{arguments::take_names, async_body::is_punct};

/// Moves the patterns in `block` into `sig`. Returns the block with a `let name = name;` for each name.
pub(crate) fn restore_patterns(sig: &mut Signature, block: &Group) -> Group {
    let trees: Vec<TokenTree> = block.stream().into_iter().collect();
    let mut content = TokenStream::new();
    let mut at = 0;
    while let Some(tree) = trees.get(at) {
        match restore(sig, &trees[at..]) {
            Some((length, bindings)) => {
                content.extend(bindings);
                at += length;
            }
            None => {
                content.extend([tree.clone()]);
                at += 1;
            }
        }
    }
    let mut restored = Group::new(block.delimiter(), content);
    restored.set_span(block.span());
    restored
}

/// Restores the pattern of `let (a, b) = { let __arg1 = __arg1; __arg1 };` at the start of `trees`.
///
/// Returns the number of its tokens, and the bindings that replace them.
fn restore(sig: &mut Signature, trees: &[TokenTree]) -> Option<(usize, TokenStream)> {
    if !matches!(trees, [TokenTree::Ident(word), ..] if word == "let") {
        return None;
    }
    let equals = trees.iter().position(|tree| is_punct(tree, '='))?;
    let [TokenTree::Group(moved), end, ..] = &trees[equals + 1..] else { return None };
    let name = moved_argument(moved).filter(|_| is_punct(end, ';'))?;
    let argument = sig.inputs.iter_mut().find_map(|argument| match argument {
        FnArg::Typed(argument) => is_named(argument, &name).then_some(argument),
        FnArg::Receiver(_) => None,
    })?;
    let pattern = trees[1..equals].iter().cloned().collect();
    let mut pattern = Pat::parse_single.parse2(pattern).ok()?;
    let span = Span::mixed_site();
    // The statement has the `cfg` of the argument in front of it already.
    let is_cfg = |attr: &&Attribute| attr.path().is_ident("cfg");
    let cfgs: Vec<_> = argument.attrs.iter().filter(is_cfg).collect();
    let mut bindings = quote_spanned!(span=> {});
    for (name, mutability) in take_names(&mut pattern) {
        bindings.extend(quote_spanned!(span=> #(#cfgs)* let #mutability #name = #name;));
    }
    *argument.pat = pattern;
    Some((equals + 3, bindings))
}

/// Returns `__arg1` if `group` is `{ let __arg1 = __arg1; __arg1 }`.
fn moved_argument(group: &Group) -> Option<Ident> {
    let trees: Vec<TokenTree> = group.stream().into_iter().collect();
    match &trees[..] {
        [_, TokenTree::Ident(first), _, _, _, TokenTree::Ident(last)]
            if first == last && first.to_string().starts_with("__arg") =>
        {
            Some(last.clone())
        }
        _ => None,
    }
}

fn is_named(argument: &PatType, name: &Ident) -> bool {
    matches!(&*argument.pat, Pat::Ident(pat) if pat.ident == *name)
}
