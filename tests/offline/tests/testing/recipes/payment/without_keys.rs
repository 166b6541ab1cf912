//! The wallet for a provider without idempotency keys.
#![expect(dead_code, reason = "the variant replaces some of the shipped methods")]

#[path = "requests.rs"]
mod requests;
#[path = "../../../../../../examples/wallet/src/wallets.rs"]
mod shipped;
#[path = "variants/without_keys.rs"]
mod wallets;

/// Whether the recipe needs a bank that honours idempotency keys.
const HAS_KEYS: bool = false;

include!("world.rs");
include!("cases.rs");
