//! Fixed cases on the network of the search.

#[path = "../../../compat/troubles/asynchronous.rs"]
mod asynchronous;
mod laws;
mod limiter;
mod mild;
mod pool;
#[path = "../../../compat/troubles/table.rs"]
mod table;

use tairlock_offline::world::sleep;
