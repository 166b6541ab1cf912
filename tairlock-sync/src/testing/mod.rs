//! The test kit: an in-memory store with a clock that the test moves, faults on demand, and a
//! default client for each test.
//!
//! Enable the feature `test-util` in the dev-dependencies. A build without it has nothing of this module.
//!
//! ```
//! use std::{thread, time::Duration};
//! use tairlock_sync::{distributed_lock, testing::{TestStore, with_default}};
//!
//! #[distributed_lock(key = "report", wait = 2)]
//! fn report() -> Result<(), tairlock_sync::Error> {
//!     Ok(())
//! }
//!
//! let store = TestStore::new();
//! let _elsewhere = store.hold("report"); // another machine holds the lock
//! let client = store.client();
//! let waiting = thread::spawn(|| with_default(client, report));
//! store.wait_for_waiter("report");
//! store.advance(Duration::from_secs(2)); // takes no real time
//! assert!(waiting.join().unwrap().unwrap_err().is_busy());
//! ```
//!
//! # Time
//! The clock of a [`TestStore`] drives everything of its clients: leases, renewals, waits, timeouts and expiries. It stands
//! still until [`TestStore::advance`] moves it.

mod run;
mod settle;
mod store;

pub use tairlock_core::testing::{Entry, Fault, HeldElsewhere, Outcome, TestServer};

pub use self::store::TestStore;
pub use crate::client::scoped_default::{DefaultGuard, set_default, with_default};
