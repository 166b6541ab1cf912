//! The values of the options that only `#[distributed_lock]` has.

use proc_macro2::{Ident, Span, TokenStream};
use quote::{ToTokens, quote_spanned};
use syn::{
    Error, Expr, ExprArray, ExprUnary, Lit, Result, UnOp, ext::IdentExt, parse::ParseStream,
    spanned::Spanned,
};

use crate::syntax::{
    key_expression::constant_names,
    key_template::Key,
    literal::{MAX_HOLD, MIN_HOLD, POLL_INTERVAL, RERUN_AGE, TTL, Time, WAIT},
    option_table::OptionValue,
};

/// `keys`: several locks.
pub(crate) enum Keys {
    /// A list, with elements as in `key`.
    Each(Vec<Key>),
    /// An expression that iterates over keys.
    Expr(Box<Expr>),
}

impl OptionValue for Keys {
    fn parse(input: ParseStream<'_>) -> Result<Self> {
        match input.parse()? {
            Expr::Array(ExprArray { elems, bracket_token, .. }) if elems.is_empty() => {
                Err(Error::new(
                    bracket_token.span.join(),
                    "`keys` names at least one lock, as in `keys = [\"from:{from}\", \"to:{to}\"]`",
                ))
            }
            Expr::Array(array) => {
                array.elems.into_iter().map(Key::new).collect::<Result<_>>().map(Self::Each)
            }
            Expr::Lit(lit) => Err(Error::new_spanned(
                lit,
                "`keys` is a list, as in `keys = [\"from:{from}\", \"to:{to}\"]`, or an expression that \
                 iterates over keys; for one lock write `key = …`",
            )),
            expr => Ok(Self::Expr(Box::new(expr))),
        }
    }

    fn user_tokens(&self) -> TokenStream {
        match self {
            Self::Each(keys) => keys.iter().map(Key::user_tokens).collect(),
            Self::Expr(expr) => expr.to_token_stream(),
        }
    }
}

impl Keys {
    /// Returns the elements of a list.
    pub(crate) fn each(&self) -> &[Key] {
        match self {
            Self::Each(keys) => keys,
            Self::Expr(_) => &[],
        }
    }

    /// Returns an iterator over `expr`. A name or a field is borrowed, because the body may use it too.
    pub(crate) fn iterator(private: &TokenStream, expr: &Expr, names: &[Ident]) -> TokenStream {
        let at = expr.span().resolved_at(Span::mixed_site());
        let keys = match expr {
            Expr::Path(_) | Expr::Field(_) | Expr::Index(_) => quote_spanned!(at=> #expr.iter()),
            _ => expr.to_token_stream(),
        };
        match constant_names(&expr.to_token_stream(), names) {
            Some(names) => quote_spanned!(at=> #private::constant_keys(#keys, &[#(#names),*])),
            None => keys,
        }
    }
}

/// Options that are a time, and a setter.
macro_rules! times {
    ($($(#[$doc:meta])* $name:ident: $bounds:ident;)*) => {$(
        $(#[$doc])*
        pub(crate) struct $name(Time);

        impl OptionValue for $name {
            fn parse(input: ParseStream<'_>) -> Result<Self> {
                $bounds.check(input.parse()?).map(Self)
            }

            fn setter_argument(&self, private: &TokenStream) -> Option<TokenStream> {
                Some(self.0.duration(private))
            }

            fn user_tokens(&self) -> TokenStream {
                self.0.user_tokens()
            }
        }
    )*};
}

times! {
    /// `ttl`
    Ttl: TTL;
    /// `wait`
    Wait: WAIT;
    /// `max_hold`
    MaxHold: MAX_HOLD;
    /// `min_hold`
    MinHold: MIN_HOLD;
    /// `poll_interval`
    PollInterval: POLL_INTERVAL;
    /// `rerun_unknown_after`
    RerunAge: RERUN_AGE;
}

/// `renew`, `fair`, `reentrant`, `fence`: a setter.
pub(crate) struct Flag(Expr);

impl OptionValue for Flag {
    fn parse(input: ParseStream<'_>) -> Result<Self> {
        input.parse().map(Self)
    }

    fn setter_argument(&self, _private: &TokenStream) -> Option<TokenStream> {
        Some(self.0.to_token_stream())
    }

    fn user_tokens(&self) -> TokenStream {
        self.0.to_token_stream()
    }
}

/// `confirm`: a setter.
pub(crate) struct ConfirmOption(Expr);

impl OptionValue for ConfirmOption {
    fn parse(input: ParseStream<'_>) -> Result<Self> {
        let expr: Expr = input.parse()?;
        if let Expr::Lit(lit) = &expr {
            let message = "`confirm` is an expression of type `Confirm`, as in \
                           `confirm = Confirm::connected_of(2)`";
            return Err(Error::new_spanned(lit, message));
        }
        Ok(Self(expr))
    }

    fn setter_argument(&self, _private: &TokenStream) -> Option<TokenStream> {
        Some(self.0.to_token_stream())
    }

    fn user_tokens(&self) -> TokenStream {
        self.0.to_token_stream()
    }
}

/// `mode`: whether the body reads or writes what the lock protects.
pub(crate) struct Mode {
    pub(crate) is_write: bool,
}

impl OptionValue for Mode {
    fn parse(input: ParseStream<'_>) -> Result<Self> {
        let message = "`mode` is `read` (together with other readers) or `write` (alone); without it, the lock \
                       is a plain lock";
        let (index, _) = keyword(input, &["read", "write"], message)?;
        Ok(Self { is_write: index == 1 })
    }
}

/// `adopt_permits`: a flag of a semaphore, whose setter counts only after the permits are set.
pub(crate) struct AdoptPermits(pub(crate) Expr);

impl OptionValue for AdoptPermits {
    fn parse(input: ParseStream<'_>) -> Result<Self> {
        input.parse().map(Self)
    }

    fn user_tokens(&self) -> TokenStream {
        self.0.to_token_stream()
    }
}

/// `permits`: the number of permits of a semaphore, of which the call takes one.
pub(crate) struct PermitCount(pub(crate) Expr);

impl OptionValue for PermitCount {
    fn parse(input: ParseStream<'_>) -> Result<Self> {
        let expr: Expr = input.parse()?;
        let is_valid = match &expr {
            Expr::Lit(lit) => match &lit.lit {
                Lit::Int(count) => count.base10_parse::<u32>().is_ok_and(|count| count > 0),
                _ => false,
            },
            Expr::Unary(ExprUnary { op: UnOp::Neg(_), .. }) => false,
            _ => true,
        };
        if is_valid {
            return Ok(Self(expr));
        }
        let message = "`permits` is a number from 1 to 4294967295, as in `permits = 3`, or an expression of type \
                       `u32`";
        Err(Error::new_spanned(&expr, message))
    }

    fn user_tokens(&self) -> TokenStream {
        self.0.to_token_stream()
    }
}

/// `when`: the condition under which the body is locked.
pub(crate) struct When(pub(crate) Expr);

impl OptionValue for When {
    fn parse(input: ParseStream<'_>) -> Result<Self> {
        input.parse().map(Self)
    }

    fn user_tokens(&self) -> TokenStream {
        self.0.to_token_stream()
    }
}

/// `on_busy`: the result of a call while the lock is held by another holder.
pub(crate) struct OnBusy {
    pub(crate) skip: bool,
}

impl OptionValue for OnBusy {
    fn parse(input: ParseStream<'_>) -> Result<Self> {
        let message = "`on_busy` is `error` (the call returns `Error::Busy` or `Error::TimedOut`) or \
                       `skip` (it returns `()` or `None`, at once unless a `wait` is given)";
        let (index, _) = keyword(input, &["error", "skip"], message)?;
        Ok(Self { skip: index == 1 })
    }
}

/// `on_lost`: the fate of a body whose lease is lost.
pub(crate) struct OnLost {
    pub(crate) finish: bool,
    pub(crate) keyword: Ident,
}

impl OptionValue for OnLost {
    fn parse(input: ParseStream<'_>) -> Result<Self> {
        let message = "`on_lost` is `cancel` (the body is dropped at its next `await`) or `finish` (it \
                       runs to its end); either way the call reports the loss";
        let (index, keyword) = keyword(input, &["cancel", "finish"], message)?;
        Ok(Self { finish: index == 1, keyword })
    }
}

/// Parses one of `keywords`, and returns its index.
fn keyword(input: ParseStream<'_>, keywords: &[&str], message: &str) -> Result<(usize, Ident)> {
    let invalid = |span| Error::new(span, message);
    let span = input.span();
    let ident = input.call(Ident::parse_any).map_err(|_| invalid(span))?;
    let found = keywords.iter().position(|keyword| ident == keyword);
    found.map(|index| (index, ident.clone())).ok_or_else(|| invalid(ident.span()))
}

/// `lease`: the name of the `Lease` in the body.
pub(crate) struct Lease(pub(crate) Ident);

impl OptionValue for Lease {
    fn parse(input: ParseStream<'_>) -> Result<Self> {
        let expr: Expr = input.parse()?;
        syn::parse2(expr.to_token_stream()).map(Self).map_err(|_| {
            let message = "`lease` is the name of the lease in the body, as in `lease = lease`";
            Error::new_spanned(&expr, message)
        })
    }
}
