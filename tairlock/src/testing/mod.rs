//! The test kit: an in-memory store with a clock that the test moves, faults on demand, and a
//! default client for each test.
//!
//! Enable the feature `test-util` in the dev-dependencies. A build without it has nothing of this module.
//!
//! ```
//! use std::time::Duration;
//! use tairlock::{distributed_lock, testing::{TestStore, with_default}};
//!
//! #[distributed_lock(key = "report", wait = 2)]
//! async fn report() -> Result<(), tairlock::Error> {
//!     Ok(())
//! }
//!
//! # #[tokio::main(flavor = "current_thread")] async fn main() {
//! let store = TestStore::new();
//! let _elsewhere = store.hold("report"); // another machine holds the lock
//! let waiting = tokio::spawn(with_default(store.client(), report()));
//! store.advance(Duration::from_secs(2)).await; // takes no real time
//! assert!(waiting.await.unwrap().unwrap_err().is_busy());
//! # }
//! ```
//!
//! # Time
//! The clock of a [`TestStore`] drives everything of its clients: leases, renewals, waits, timeouts and expiries. It stands
//! still until [`TestStore::advance`] moves it. With [`TestStore::with_tokio_time`], it follows tokio's clock.
//!
//! # Runtimes
//! Use the default flavour of `#[tokio::test]`, which has one thread. With several threads, the code behind a call of this
//! crate may still run on another thread when [`TestStore::advance`] returns.

mod run;
mod settle;
mod store;
#[cfg(feature = "tokio")]
mod tokio_time;

pub use tairlock_core::testing::{Entry, Fault, HeldElsewhere, Outcome, TestServer};

pub use self::store::TestStore;
pub use crate::client::scoped_default::{DefaultGuard, WithDefault, set_default, with_default};
#[doc(hidden)]
pub use crate::client::simulated::__simulated_client;
