//! The attributes of `tairlock` and `tairlock-sync`. Use them through those crates.
#![forbid(unsafe_code)]

mod distributed_lock;
#[cfg(test)]
mod docs {
    mod expansions;
}
mod key;
mod lints;
mod optimistic_retry;
mod run_once;
mod syntax;

use proc_macro::TokenStream;
use proc_macro2::TokenStream as Tokens;
use quote::ToTokens;

use crate::syntax::{
    attribute_order::{self, AttributeGroup, DISTRIBUTED_LOCK, OPTIMISTIC_RETRY, RUN_ONCE},
    validate::{Errors, InvalidItem},
};

// The pages link to the types of `tairlock` and `tairlock-sync`, so only those crates show them.
// They read the pages from the compiled crate, in which `doc` is not set. A macro chooses the
// text, because rust-analyzer shows no page behind a `cfg_attr`.
#[cfg(doc)]
macro_rules! include_str {
    ($page:literal) => {
        "See the attribute of this name in `tairlock`."
    };
}

#[doc = include_str!("docs/distributed_lock.md")]
#[proc_macro_attribute]
pub fn distributed_lock(args: TokenStream, item: TokenStream) -> TokenStream {
    expand(DISTRIBUTED_LOCK, args.into(), item.into()).into()
}

#[doc = include_str!("docs/optimistic_retry.md")]
#[proc_macro_attribute]
pub fn optimistic_retry(args: TokenStream, item: TokenStream) -> TokenStream {
    expand(OPTIMISTIC_RETRY, args.into(), item.into()).into()
}

#[doc = include_str!("docs/run_once.md")]
#[proc_macro_attribute]
pub fn run_once(args: TokenStream, item: TokenStream) -> TokenStream {
    expand(RUN_ONCE, args.into(), item.into()).into()
}

/// The expansion of `key!`, which passes the path of its own crate before the template.
#[doc(hidden)]
#[proc_macro]
pub fn key_in(input: TokenStream) -> TokenStream {
    // An expression cannot consist of several errors, but a block can.
    let errors = |error: syn::Error| {
        let errors = error.into_compile_error();
        quote::quote!({ #errors })
    };
    key::expand(input.into()).unwrap_or_else(errors).into()
}

/// Returns the expansion of the attribute called `name` and of those below it, or the item with compile
/// errors beside it.
fn expand(name: &'static str, args: Tokens, mut item: Tokens) -> Tokens {
    if attribute_order::is_expanded(&args) {
        return item;
    }
    if let Some(error) = attribute_order::hidden_attribute(name, &item) {
        item.extend(error.into_compile_error());
        return item;
    }
    let mut errors = Errors::default();
    let (groups, mut item) = attribute_order::take(name, args, item);
    let warnings = lints::Warnings::find(&groups, &item, &mut errors);
    for group in groups.into_iter().rev() {
        item = expand_group(group, item).unwrap_or_else(|InvalidItem { error, item }| {
            errors.add(error);
            item
        });
    }
    match errors.0 {
        Some(error) => item.extend(error.into_compile_error()),
        None => item = warnings.attach(item),
    }
    print_if_debugging(name, &item);
    item
}

/// Returns the expansion of `group` on `item`.
fn expand_group(group: AttributeGroup, item: Tokens) -> Result<Tokens, InvalidItem> {
    match group.name {
        DISTRIBUTED_LOCK => distributed_lock::model::Model::new(group, item).map(into_tokens),
        RUN_ONCE => run_once::model::Model::new(group, item).map(into_tokens),
        _ => optimistic_retry::model::Model::new(group, item).map(into_tokens),
    }
}

fn into_tokens(model: impl ToTokens) -> Tokens {
    model.into_token_stream()
}

/// Prints an expansion if `TAIRLOCK_MACROS_DEBUG=1` is set.
#[allow(clippy::print_stderr)]
fn print_if_debugging(attribute: &str, expansion: &Tokens) {
    if std::env::var_os("TAIRLOCK_MACROS_DEBUG").is_some_and(|value| value == "1") {
        eprintln!("#[{attribute}] made:\n{expansion}\n");
    }
}
