//! The values of the options that both attributes have: `key`, times, `name`, `using`, `or_else`, `crate`.

use proc_macro2::{Span, TokenStream, TokenTree};
use quote::{ToTokens, quote_spanned};
use syn::{Error, Expr, Lit, LitStr, Path, Result, parse::ParseStream, spanned::Spanned};

use super::{key_template::Key, literal::Time, option_table::OptionValue};

impl OptionValue for Key {
    fn parse(input: ParseStream<'_>) -> Result<Self> {
        Self::new(input.parse()?)
    }

    fn user_tokens(&self) -> TokenStream {
        Self::user_tokens(self)
    }
}

impl Time {
    /// Returns the expression of the time, a `Duration` if it is valid.
    pub(crate) fn duration(&self, private: &TokenStream) -> TokenStream {
        match self {
            Self::Millis(millis, span) => {
                quote_spanned!(*span=> #private::Duration::from_millis(#millis))
            }
            Self::Expr(expr) => {
                let at = expr.span().resolved_at(Span::mixed_site());
                if names_other_unit(expr.to_token_stream()) {
                    return quote_spanned!(at=> #private::exact_time(#expr));
                }
                quote_spanned!(at=> #private::time(#expr))
            }
        }
    }

    /// Returns the tokens of the time that the user wrote as an expression.
    pub(crate) fn user_tokens(&self) -> TokenStream {
        match self {
            Self::Millis(..) => TokenStream::new(),
            Self::Expr(expr) => expr.to_token_stream(),
        }
    }
}

/// Whether a name anywhere in `tokens` ends in a unit other than seconds.
///
/// A cast or a call does not change the unit. `keep = KEEP_DAYS as u64` would keep a payment's record for seconds.
fn names_other_unit(tokens: TokenStream) -> bool {
    const UNITS: &[&str] = &[
        "ns",
        "nanosecond",
        "nano",
        "us",
        "microsecond",
        "micro",
        "ms",
        "msec",
        "milli",
        "millisecond",
        "min",
        "minute",
        "hr",
        "hour",
        "day",
        "week",
        "month",
        "year",
    ];
    tokens.into_iter().any(|token| match token {
        TokenTree::Group(group) => names_other_unit(group.stream()),
        TokenTree::Ident(name) if name != "min" => {
            let name = name.to_string().to_lowercase();
            let last = name.rsplit('_').next().unwrap_or_default();
            UNITS.iter().any(|&unit| last == unit || last.strip_suffix('s') == Some(unit))
        }
        _ => false,
    })
}

/// `name`: a setter.
pub(crate) struct Name(LitStr);

impl OptionValue for Name {
    fn parse(input: ParseStream<'_>) -> Result<Self> {
        let invalid = |span| {
            let message = "`name` is a constant text that labels spans and metrics, as in `name = \
                           \"settlement\"`; the lock or the value itself is named by `key`";
            Error::new(span, message)
        };
        let expr: Expr = input.parse()?;
        match &expr {
            Expr::Lit(lit) => match &lit.lit {
                Lit::Str(text) if !text.value().is_empty() && !text.value().contains('{') => {
                    Ok(Self(text.clone()))
                }
                lit => Err(invalid(lit.span())),
            },
            _ => Err(Error::new_spanned(&expr, invalid(Span::call_site()))),
        }
    }

    fn setter_argument(&self, _private: &TokenStream) -> Option<TokenStream> {
        Some(self.0.to_token_stream())
    }
}

/// `using`: the client.
pub(crate) struct Using(Expr);

impl Using {
    /// Returns a reference to the client, with the span of the expression.
    pub(crate) fn reference(&self) -> TokenStream {
        let (span, expr) = (Span::mixed_site(), &self.0);
        let first = expr.to_token_stream().into_iter().next();
        let at = first.map_or(span, |first| first.span().resolved_at(span));
        reference_to(expr, at)
    }
}

/// Returns `&expr` for an argument, where `expr` may be anything that derefs to the expected type.
pub(crate) fn reference_to(expr: &Expr, at: Span) -> TokenStream {
    match expr {
        Expr::Call(_) | Expr::Field(_) | Expr::MethodCall(_) | Expr::Path(_) => {
            quote_spanned!(at=> &(#expr))
        }
        // rustc would expect a `Client` from each branch of a `?` or an `if`, and refuse a
        // `&Client`. The tuple hides the expected type.
        _ => quote_spanned!(at=> (&(#expr),).0),
    }
}

impl OptionValue for Using {
    fn parse(input: ParseStream<'_>) -> Result<Self> {
        let expr: Expr = input.parse()?;
        let is_type = |path: &Path| path.segments.last().is_some_and(|last| last.ident == "Client");
        let no_client = match &expr {
            Expr::Lit(_) => true,
            Expr::Path(path) => is_type(&path.path),
            _ => false,
        };
        if no_client {
            let message = "`using` is a client that is connected already, as in `using = self.client`: \
                           create it once with `Client::connect(…)`, or set the default client with \
                           `set_default(client)`";
            return Err(Error::new_spanned(&expr, message));
        }
        Ok(Self(expr))
    }

    fn user_tokens(&self) -> TokenStream {
        self.0.to_token_stream()
    }
}

/// `or_else`: the function that returns a value in the place of the body's, given the error.
pub(crate) struct OrElse(pub(crate) Expr);

impl OptionValue for OrElse {
    fn parse(input: ParseStream<'_>) -> Result<Self> {
        let expr: Expr = input.parse()?;
        let is_value = match &expr {
            Expr::Path(path) => path.path.is_ident("None"),
            Expr::Lit(_)
            | Expr::Tuple(_)
            | Expr::Array(_)
            | Expr::Struct(_)
            | Expr::Unary(_)
            | Expr::Binary(_)
            | Expr::Reference(_) => true,
            _ => false,
        };
        if is_value {
            let message = "`or_else` is a function of the error, as in `or_else = |_error| …`";
            return Err(Error::new_spanned(&expr, message));
        }
        Ok(Self(expr))
    }

    fn user_tokens(&self) -> TokenStream {
        self.0.to_token_stream()
    }
}

/// `crate`: the path of the runtime crate.
pub(crate) struct Crate(pub(crate) Path);

impl OptionValue for Crate {
    fn parse(input: ParseStream<'_>) -> Result<Self> {
        let span: Span = input.span();
        input
            .call(Path::parse_mod_style)
            .map(Self)
            .map_err(|_| Error::new(span, "`crate` is a path, as in `crate = my_crate::tairlock`"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unit_is_found_behind_casts_and_calls() {
        let names_unit = |text: &str| names_other_unit(text.parse().unwrap());
        for text in ["KEEP_DAYS as u64", "keep_days()", "u64::from(*x_ms)", "(self.ttl_min).into()"]
        {
            assert!(names_unit(text), "{text}");
        }
        for text in ["TTL", "self.ttl_secs", "TTL_SECONDS.min(60)", "items"] {
            assert!(!names_unit(text), "{text}");
        }
    }
}
