//! The options of `#[run_once]`, in one table.
//!
//! A new option is a row here. Unless it is a setter of `Once`, it is also used in `expand.rs`.

use proc_macro2::{Ident, TokenStream};
use quote::{ToTokens, quote};
use syn::{Error, Expr, LitStr, Result, parse::ParseStream};

use crate::{
    distributed_lock::values::{ConfirmOption, Flag, MaxHold, OnBusy, RerunAge, Ttl, Wait},
    optimistic_retry::options::Codec,
    syntax::{
        key_template::Key,
        literal::{DurationRange, Time},
        on_cancel::OnCancel,
        option_table::{OptionValue, option_table},
        option_values::{Crate, Name, OrElse, Using},
    },
};

option_table! {
    "an option is `name = value`; the work's name is an option too: `key = \"invoice:{id}\"`";
    // name               value    an example                       also known as
    "key"     key:     Key,     "key = \"invoice:{id}\"",        ["id", "resource", "lock"];
    "keep"    keep:    Keep,    "keep = \"24h\"",                ["expire", "expire_after", "expiry", "retention", "cache", "time"];
    "on_error" on_error: OnError, "on_error = unknown",          ["on_err", "on_failure", "errors"];
    "wait"    wait:    Wait,    "wait = \"30s\"",                ["timeout", "wait_time", "max_wait"];
    "ttl"     ttl:     Ttl,     "ttl = 30",                      ["lease_time"];
    "rerun_unknown" rerun_unknown: Flag, "rerun_unknown = true", ["rerun", "retry", "on_unknown", "on_incomplete"];
    "rerun_unknown_after" rerun_unknown_after: RerunAge, "rerun_unknown_after = \"10m\"", ["rerun_after", "retry_after", "min_age"];
    "fingerprint" fingerprint: Key, "fingerprint = \"{cents}:{currency}\"", ["hash", "digest", "arguments", "args", "payload"];
    "confirm" confirm: ConfirmOption, "confirm = Confirm::connected_of(2)", ["replicas", "replicated", "durable"];
    "max_hold" max_hold: MaxHold, "max_hold = \"5m\"",           ["max_time", "limit", "at_most"];
    "on_cancel" on_cancel: OnCancel, "on_cancel = finish",       ["on_drop", "cancel", "spawn", "detach"];
    "or_else" or_else: OrElse,  "or_else = |error| Err(503)",    ["fallback", "otherwise"];
    "name"    name:    Name,    "name = \"payment\"",            ["label", "span", "metric"];
    "on_busy" on_busy: OnBusy,  "on_busy = skip",                ["skip", "if_busy", "skip_if_busy"];
    "codec"   codec:   Codec,   "codec = text",                  ["format", "encoding", "serde", "encode"];
    "using"   using:   Using,   "using = self.client",           ["client", "with", "on", "pool", "connection"];
    "attempt" attempt: Attempt, "attempt = attempt",             ["lease", "guard", "handle", "unknown"];
    "crate"   krate:   Crate,   "crate = my_crate::tairlock",    ["crate_path", "path"];
}

const KEEP: DurationRange = DurationRange::of_expiry("keep");

/// `keep`: a setter. `None` is `"forever"`.
pub(crate) struct Keep(Option<Time>);

impl OptionValue for Keep {
    fn parse(input: ParseStream<'_>) -> Result<Self> {
        if input.fork().parse::<LitStr>().is_ok_and(|text| text.value() == "forever") {
            return input.parse::<LitStr>().map(|_| Self(None));
        }
        KEEP.check(input.parse()?).map(|time| Self(Some(time)))
    }

    fn setter_argument(&self, private: &TokenStream) -> Option<TokenStream> {
        Some(
            self.0
                .as_ref()
                .map_or_else(|| quote!(#private::Expiry::LONGEST), |time| time.duration(private)),
        )
    }

    fn user_tokens(&self) -> TokenStream {
        self.0.as_ref().map(Time::user_tokens).unwrap_or_default()
    }
}

/// `on_error`: a setter.
pub(crate) enum OnError {
    Retry,
    Unknown,
}

impl OnError {
    /// Returns the value as an expression.
    pub(super) fn expr(&self, private: &TokenStream) -> TokenStream {
        match self {
            Self::Retry => quote!(#private::OnError::Retry),
            Self::Unknown => quote!(#private::OnError::Unknown),
        }
    }
}

impl OptionValue for OnError {
    fn parse(input: ParseStream<'_>) -> Result<Self> {
        let message = "`on_error` is `retry` (the next caller runs the body again) or `unknown` (the \
                       work may have been done); `or_else` turns an error of tairlock into a result";
        let span = input.span();
        match input.parse::<Ident>() {
            Ok(word) if word == "retry" => Ok(Self::Retry),
            Ok(word) if word == "unknown" => Ok(Self::Unknown),
            _ => Err(Error::new(span, message)),
        }
    }

    fn setter_argument(&self, private: &TokenStream) -> Option<TokenStream> {
        Some(self.expr(private))
    }
}

/// `attempt`: the name of the `OnceAttempt` in the body.
pub(crate) struct Attempt(pub(crate) Ident);

impl OptionValue for Attempt {
    fn parse(input: ParseStream<'_>) -> Result<Self> {
        let expr: Expr = input.parse()?;
        syn::parse2(expr.to_token_stream()).map(Self).map_err(|_| {
            let message = "`attempt` is the name of the run in the body, as in `attempt = attempt`";
            Error::new_spanned(&expr, message)
        })
    }
}
