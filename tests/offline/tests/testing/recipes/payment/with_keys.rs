//! The wallet as it is shipped.

#[path = "backlog.rs"]
mod backlog;
#[path = "requests.rs"]
mod requests;
#[path = "../../../../../../examples/wallet/src/wallets.rs"]
mod wallets;

/// Whether the recipe needs a bank that honours idempotency keys.
const HAS_KEYS: bool = true;

include!("world.rs");
include!("cases.rs");
