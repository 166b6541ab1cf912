//! The options of `#[run_once]`, in one table.
//!
//! A new option is a row here. Unless it is a setter of `Once`, it is also used in `expand.rs`.

use proc_macro2::{Ident, TokenStream};
use quote::ToTokens;
use syn::{Error, Expr, Result, parse::ParseStream};

use crate::{
    distributed_lock::values::{Flag, OnBusy, Ttl, Wait},
    optimistic_retry::options::Codec,
    syntax::{
        key_template::Key,
        literal::{DurationRange, Time},
        option_table::{OptionValue, option_table},
        option_values::{Crate, Name, Using},
    },
};

option_table! {
    "an option is `name = value`; the work's name is an option too: `key = \"invoice:{id}\"`";
    // name               value    an example                       also known as
    "key"     key:     Key,     "key = \"invoice:{id}\"",        ["id", "resource", "lock"];
    "keep"    keep:    Keep,    "keep = \"24h\"",                ["expire", "expire_after", "expiry", "retention", "cache", "time"];
    "wait"    wait:    Wait,    "wait = \"30s\"",                ["timeout", "wait_time", "max_wait"];
    "ttl"     ttl:     Ttl,     "ttl = 5",                       ["lease_time"];
    "rerun_unknown" rerun_unknown: Flag, "rerun_unknown = true", ["rerun", "retry", "on_unknown", "on_incomplete"];
    "name"    name:    Name,    "name = \"payment\"",            ["label", "span", "metric"];
    "on_busy" on_busy: OnBusy,  "on_busy = skip",                ["skip", "if_busy", "skip_if_busy"];
    "codec"   codec:   Codec,   "codec = text",                  ["format", "encoding", "serde", "encode"];
    "using"   using:   Using,   "using = self.client",           ["client", "with", "on", "pool", "connection"];
    "attempt" attempt: Attempt, "attempt = attempt",             ["lease", "guard", "handle", "unknown"];
    "crate"   krate:   Crate,   "crate = my_crate::tairlock",    ["crate_path", "path"];
}

const KEEP: DurationRange = DurationRange::of_expiry("keep");

/// `keep`: a setter.
pub(crate) struct Keep(Time);

impl OptionValue for Keep {
    fn parse(input: ParseStream<'_>) -> Result<Self> {
        KEEP.check(input.parse()?).map(Self)
    }

    fn setter_argument(&self, private: &TokenStream) -> Option<TokenStream> {
        Some(self.0.duration(private))
    }

    fn user_tokens(&self) -> TokenStream {
        self.0.user_tokens()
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
