//! The search for `{{user}}` and `#user` in a template, which are constant text although `user` is an argument.

use proc_macro2::Ident;
use quote::ToTokens;
use syn::{Expr, ext::IdentExt};

use crate::syntax::{
    arguments::mentions,
    key_template::{Key, Part},
    validate::Errors,
};

/// Reports each of the `arguments` that `key` has in double braces, or as a Spring expression.
/// `using` is that option's value.
pub(super) fn check(key: &Expr, using: Option<&Expr>, arguments: &[Ident], errors: &mut Errors) {
    let Ok(template) = Key::new(key.clone()) else { return };
    let Key::Template(parts) = &template else { return };
    // The tag is meant as a constant in `{{order}}:{order.id}`, and in `{{bank}}` beside
    // `using = bank.client`.
    let mut other_uses = template.user_tokens();
    using.to_tokens(&mut other_uses);
    for part in parts {
        let Part::Literal(text, span) = part else { continue };
        for (tag, _) in text.split('{').skip(1).filter_map(|rest| rest.split_once('}')) {
            let value = tag.trim().trim_end_matches(":raw");
            let name = value.split(['.', '[']).next().unwrap_or_default();
            let Some(argument) = arguments.iter().find(|it| it.unraw() == name) else { continue };
            if tag != name || !mentions(other_uses.clone(), argument) {
                errors.at(*span, message(tag, name));
            }
        }
        for rest in text.split('#').skip(1) {
            let name = rest.split(|it: char| it != '_' && !it.is_alphanumeric()).next();
            let argument = arguments.iter().find(|it| name.is_some_and(|name| it.unraw() == name));
            if let Some(argument) = argument.filter(|it| !mentions(other_uses.clone(), it)) {
                errors.at(*span, spring_message(&argument.unraw().to_string()));
            }
        }
    }
}

fn message(tag: &str, argument: &str) -> String {
    let placeholder = format!("{{{tag}}}");
    let for_constant = match argument {
        "self" => "put it into a constant, as in `key = KeyBuilder::new().literal(TAG)`",
        _ => "rename the argument",
    };
    format!(
        "`{{{placeholder}}}` is the constant text `{placeholder}`, whatever `{argument}` is: write \
         `{{{{{placeholder}}}}}` to make its value the hash tag, or `{placeholder}` for no hash tag; \
         if you mean the constant text, {for_constant}"
    )
}

fn spring_message(argument: &str) -> String {
    format!(
        "`#{argument}` is constant text, whatever `{argument}` is: write `{{{argument}}}` or \
         `{{{argument}.field}}` to insert a value; if you mean the constant text, rename the argument"
    )
}
