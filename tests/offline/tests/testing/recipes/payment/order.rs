//! The wallet as a shop, whose orders reserve items.
#![expect(dead_code, reason = "the world also has the checks of a wallet")]

#[path = "variants/order_requests.rs"]
mod requests;
#[path = "../../../../../../examples/wallet/src/wallets.rs"]
mod shipped;
#[path = "variants/order.rs"]
mod wallets;

/// Whether the recipe needs a bank that honours idempotency keys.
const HAS_KEYS: bool = true;

include!("world.rs");
include!("order_cases.rs");
