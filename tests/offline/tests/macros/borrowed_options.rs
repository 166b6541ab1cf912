//! `using` and `guard` take a reference that comes out of a branch, such as that of a `?`.

use anyhow::{Context as _, Result};
use tairlock::{Lease, distributed_lock, optimistic_retry, run_once};

macro_rules! found {
    ($option:expr) => {
        $option.context("missing")?
    };
}

/// Defines `add`, which has each form of expression. `$passed` arrives in an invisible group.
macro_rules! define_add {
    ($client:ident, $passed:expr, $($asyncness:tt $on_cancel:ident)?) => {
        #[run_once(
            key = "branch:run",
            keep = "24h",
            on_error = retry,
            using = $client().context("missing")?,
            $(on_cancel = $on_cancel)?
        )]
        #[distributed_lock(key = "branch:a", using = ($client().context("missing")?))]
        #[distributed_lock(key = "branch:b", using = $passed)]
        #[distributed_lock(key = "branch:c", using = found!($client()))]
        #[optimistic_retry(
            key = "branch:count",
            default = 0,
            using = if let Some(client) = $client() { client } else { anyhow::bail!("missing") },
            guard = lease.context("missing")?
        )]
        $($asyncness)? fn add(#[value] count: &mut u8, lease: Option<&Lease>) -> Result<u8> {
            *count += 1;
            Ok(*count)
        }
    };
}

#[tokio::test]
async fn async_options_take_a_reference_from_a_branch() {
    fn connected() -> Option<&'static tairlock::Client> {
        Some(crate::client())
    }
    define_add!(connected, connected().context("missing")?, async drop);
    let guard = crate::client().lock("branch").acquire().await.unwrap();
    assert_eq!(add(None).await.unwrap_err().to_string(), "missing");
    assert_eq!(crate::assert_send(add(Some(guard.lease()))).await.unwrap(), 1);
}

#[test]
fn blocking_options_take_a_reference_from_a_branch() {
    fn connected() -> Option<&'static tairlock_sync::Client> {
        Some(crate::blocking_client())
    }
    define_add!(connected, connected().context("missing")?,);
    let guard = crate::blocking_client().lock("branch").acquire().unwrap();
    assert_eq!(add(None).unwrap_err().to_string(), "missing");
    assert_eq!(add(Some(guard.lease())).unwrap(), 1);
}
