//! `key!`: the key of a template, outside of an attribute.

use proc_macro2::TokenStream;
use syn::{
    LitStr, Path, Result, Token,
    parse::{ParseStream, Parser as _},
};

use crate::syntax::{key_expression::key_builder, key_template::parse_template};

/// Returns the builder for `path, "template"`, where `path` is the module that has `KeyBuilder`.
pub(crate) fn expand(input: TokenStream) -> Result<TokenStream> {
    let parse = |input: ParseStream<'_>| {
        let module = input.call(Path::parse_mod_style)?;
        input.parse::<Token![,]>()?;
        Ok((module, input.parse::<LitStr>()?))
    };
    let (module, template) = parse.parse2(input)?;
    Ok(key_builder(&quote::quote!(#module), &parse_template(&template)?, &[]))
}
