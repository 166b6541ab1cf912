//! Another name for `self` in a body, which Rust offers no way to bind again.

use proc_macro2::{Delimiter, Group, Ident, TokenStream, TokenTree};

/// Returns `tokens` with `name` in place of each `self` that is the method's receiver, or with
/// `before_dot` if a field or a method follows.
///
/// A `self` that is missed here, as in `"{self:?}"`, still borrows from the caller, and rustc rejects that.
pub(crate) fn rename_self(tokens: TokenStream, name: &Ident, before_dot: &Ident) -> TokenStream {
    let trees: Vec<TokenTree> = tokens.into_iter().collect();
    let mut is_in_item = false;
    let rename = |(at, tree): (usize, &TokenTree)| {
        let rest = &trees[at + 1..];
        // A nested function has its own `self`, and in an import it is a module.
        if is_in_item {
            is_in_item = !ends_item(tree);
            return tree.clone();
        }
        match tree {
            TokenTree::Ident(word) if word == "self" && !is_path_separator(rest) => {
                // For `"{}", self`, clippy would advise `"{self_clone}"` if it took that name
                // for the user's.
                let has_dot = matches!(rest, [TokenTree::Punct(next), ..] if next.as_char() == '.');
                let name = if has_dot { before_dot } else { name };
                Ident::new(&name.to_string(), name.span().located_at(word.span())).into()
            }
            TokenTree::Ident(word) if word == "fn" || word == "use" => {
                // Not the type `fn(u8)`, nor the bound `use<'a>`.
                is_in_item = matches!(rest, [TokenTree::Ident(_), ..]) || is_path_separator(rest);
                tree.clone()
            }
            TokenTree::Group(group) => {
                let mut renamed =
                    Group::new(group.delimiter(), rename_self(group.stream(), name, before_dot));
                renamed.set_span(group.span());
                renamed.into()
            }
            _ => tree.clone(),
        }
    };
    trees.iter().enumerate().map(rename).collect()
}

fn ends_item(tree: &TokenTree) -> bool {
    match tree {
        TokenTree::Group(group) => group.delimiter() == Delimiter::Brace,
        TokenTree::Punct(punct) => punct.as_char() == ';',
        _ => false,
    }
}

fn is_path_separator(trees: &[TokenTree]) -> bool {
    matches!(trees, [TokenTree::Punct(a), TokenTree::Punct(b), ..] if a.as_char() == ':' && b.as_char() == ':')
}
