//! The path of the runtime crate: under its own name, renamed, or missing.

use proc_macro_crate::{FoundCrate, crate_name};
use proc_macro2::{Span, TokenStream};
use quote::quote_spanned;
use syn::{Error, Ident, Result, Signature};

use super::async_body::BodyKind;

/// A crate that an expansion calls into.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RuntimeCrate {
    /// `tairlock`, for an `async fn`.
    Async,
    /// `tairlock-sync`, for a plain `fn`.
    Blocking,
}

impl RuntimeCrate {
    /// Returns the crate that a function needs, and the span of the keyword that decides it.
    pub(crate) fn of(sig: &Signature, body_kind: &BodyKind) -> (Self, Span) {
        match (sig.asyncness, body_kind) {
            (Some(keyword), _) => (Self::Async, keyword.span),
            (None, BodyKind::Plain) => (Self::Blocking, sig.fn_token.span),
            (None, BodyKind::NestedAsync(_) | BodyKind::Future) => (Self::Async, sig.fn_token.span),
        }
    }

    fn package(self) -> &'static str {
        match self {
            Self::Async => "tairlock",
            Self::Blocking => "tairlock-sync",
        }
    }

    /// Returns the absolute path of the crate, as the crate that is being compiled names it.
    pub(crate) fn path(self, attribute: &str, span: Span) -> Result<TokenStream> {
        let package = self.package();
        let name = match crate_name(package) {
            Ok(FoundCrate::Name(name)) => name,
            // The unit tests expand attributes in this crate, which depends on neither client.
            Err(proc_macro_crate::Error::CrateNotFound { .. }) if !cfg!(test) => {
                let (kind, other_remedy) = match self {
                    Self::Async => ("an `async fn`", ""),
                    Self::Blocking => (
                        "a plain `fn`",
                        "; if the function returns a future, write that type in full",
                    ),
                };
                return Err(Error::new(
                    span,
                    format!(
                        "`#[{attribute}]` on {kind} needs the crate `{package}`: add it \
                         to the dependencies, or say where it is with `crate = …`{other_remedy}"
                    ),
                ));
            }
            // The crate itself declares `extern crate self as …`, and its examples and doc tests see
            // it under that name anyway. Without a readable manifest the name is the best guess.
            Ok(FoundCrate::Itself) | Err(_) => package.replace('-', "_"),
        };
        let name = Ident::new(&name, Span::mixed_site());
        Ok(quote_spanned!(Span::mixed_site()=> ::#name))
    }
}
