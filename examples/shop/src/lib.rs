//! A small shop without a web framework, which the examples for axum and actix-web share.
//!
//! The routes and `main` are in `integrations/axum/examples/shop` and `integrations/actix/examples/shop`.
#![forbid(unsafe_code)]

mod bank;
mod config;
mod process;
mod shop;

pub use bank::Bank;
pub use config::Args;
pub use process::{log_in_background, print_line, record_metrics, shut_down, shutdown_signal};
pub use shop::{CheckoutError, Order, Receipt, Report, Shop};
