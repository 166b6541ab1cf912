//! Host names with the addresses that a test gives them, for the tests of this workspace.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{Arc, Mutex},
};

use crate::sync::lock_ignoring_poison;

type LookUp = Arc<dyn Fn() -> Vec<SocketAddr> + Send + Sync>;

static NAMES: Mutex<BTreeMap<String, LookUp>> = Mutex::new(BTreeMap::new());

/// Lets `look_up` answer for `host` in this process, in place of the operating system. It may block.
pub fn set_name(host: &str, look_up: impl Fn() -> Vec<SocketAddr> + Send + Sync + 'static) {
    lock_ignoring_poison(&NAMES).insert(host.to_owned(), Arc::new(look_up));
}

/// Returns the addresses of `host`, if a test has set them.
pub(crate) fn look_up(host: &str) -> Option<Vec<SocketAddr>> {
    let look_up = lock_ignoring_poison(&NAMES).get(host).cloned()?;
    Some(look_up())
}
