//! The names in a key, checked against the function's arguments.

use proc_macro2::{Ident, Span, TokenStream, TokenTree};
use syn::{
    Expr, Lit, Macro, Token,
    ext::IdentExt,
    parse::Parser,
    punctuated::Punctuated,
    visit::{self, Visit},
};

use super::{
    key_template::{Key, Part},
    option_table::edit_distance,
    validate::Errors,
};

/// Reports an argument in braces outside of a template, a misspelt argument, and `self` in a function that has none.
pub(crate) fn check_key(key: &Key, names: &[Ident], errors: &mut Errors) {
    match key {
        Key::Expr(expr) => Literals { names, errors }.visit_expr(expr),
        Key::Template(parts) => {
            for part in parts {
                if let Part::Value { tokens, .. } = part {
                    check_placeholder(tokens, names, errors);
                }
            }
        }
    }
}

/// Reports a missing `self`, and a name that resembles an argument. rustc checks all others, such as constants and paths.
fn check_placeholder(value: &TokenStream, names: &[Ident], errors: &mut Errors) {
    let mut trees = value.clone().into_iter();
    let Some(TokenTree::Ident(first)) = trees.next() else { return };
    let is_path = matches!(trees.next(), Some(TokenTree::Punct(next)) if next.as_char() == ':');
    let given = first.unraw().to_string();
    let names: Vec<_> = names.iter().map(|name| name.unraw().to_string()).collect();
    if is_path || !given.starts_with(char::is_lowercase) || names.contains(&given) {
        return;
    }
    if given == "self" {
        let message = "this function has no `self`: name an argument, as in `{order_id}`";
        return errors.at(first.span(), message);
    }
    let has_word = |name: &str, word: &str| name.split('_').any(|part| part == word);
    let similar = names.iter().filter(|name| {
        edit_distance(&given, name) <= given.len() / 3
            || has_word(name, &given)
            || has_word(&given, name)
    });
    if let Some(name) = similar.min_by_key(|name| edit_distance(&given, name)) {
        let message = format!(
            "the placeholder `{given}` is not an argument of this function: did you mean `{name}`? for a static, write `self::{given}`"
        );
        errors.at(first.span(), message);
    }
}

/// The literals in an expression. Their braces are not replaced, so that all values would share one key.
struct Literals<'a> {
    names: &'a [Ident],
    errors: &'a mut Errors,
}

impl Literals<'_> {
    fn check(&mut self, text: &str, span: Span) {
        let named = |placeholder: &&str| {
            let end = placeholder.find(|c: char| !c.is_alphanumeric() && c != '_');
            let name = &placeholder[..end.unwrap_or(0)];
            self.names.iter().any(|argument| argument.unraw() == name)
        };
        if let Some(placeholder) = text.split('{').skip(1).find(named) {
            let placeholder = placeholder.split('}').next().unwrap_or_default();
            self.errors.at(
                span,
                format!(
                    "`{{{placeholder}}}` is not replaced here, so that all calls would share one key: write \
                     plain text, as in `key = \"order:{{{placeholder}}}\"`, or `format!(…)`"
                ),
            );
        }
    }
}

impl Visit<'_> for Literals<'_> {
    fn visit_lit(&mut self, lit: &Lit) {
        match lit {
            Lit::Str(text) => self.check(&text.value(), text.span()),
            Lit::ByteStr(bytes) => {
                self.check(&String::from_utf8_lossy(&bytes.value()), bytes.span());
            }
            _ => {}
        }
    }

    // Other macros may replace the braces, as `format!` does.
    fn visit_macro(&mut self, call: &Macro) {
        if call.path.segments.last().is_some_and(|last| last.ident == "concat") {
            let arguments =
                Punctuated::<Expr, Token![,]>::parse_terminated.parse2(call.tokens.clone());
            arguments.iter().flatten().for_each(|argument| self.visit_expr(argument));
        }
        visit::visit_path(self, &call.path);
    }
}
