//! Events that point to a likely mistake in the program.

use crate::Key;

/// Logs that the wait for `key` has timed out behind a guard of the same client.
///
/// It is no warning, because the guard may be that of another task, which a client cannot tell.
pub(crate) fn log_waited_for_own_guard(key: &Key) {
    tracing::info!(
        target: "tairlock", %key,
        "this client itself held the lock for the whole wait: if the caller has that guard, a longer `wait` cannot help; drop the guard first"
    );
}

/// Logs that a pool of the program tests each connection that the client takes.
pub fn log_pool_tests_connections() {
    tracing::warn!(
        target: "tairlock",
        "the pool tests connections without a timeout: a silent server would block calls; build it with `test_on_check_out(false)`"
    );
}

/// Logs that a cancelled call goes on in a task, while an enclosing call holds the lock `key`.
pub(crate) fn log_finishing_without_lock(key: &Key) {
    tracing::warn!(
        target: "tairlock", %key,
        "a cancelled call with `on_cancel = finish` goes on without the lock of its caller; put `on_cancel = finish` on the outermost function"
    );
}
