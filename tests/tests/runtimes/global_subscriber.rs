//! A global subscriber in a process where no other test sets a scoped one.

use std::sync::mpsc;

use tracing::{
    Event, Level, Subscriber,
    subscriber::{NoSubscriber, set_global_default, with_default},
};
use tracing_subscriber::{
    Layer,
    layer::{Context, SubscriberExt as _},
    registry,
};

use crate::own_process;

/// Exports warnings, and silences its exporter meanwhile, so that it cannot log recursively.
struct Quiet(mpsc::Sender<String>);

impl<S: Subscriber> Layer<S> for Quiet {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        if *event.metadata().level() == Level::WARN {
            with_default(NoSubscriber::new(), || _ = self.0.send(format!("{event:?}")));
        }
    }
}

/// The layer panicked with "RefCell already borrowed", and the event was lost.
#[test]
fn layer_that_sets_a_default_subscriber_is_told_of_a_lost_lease() {
    if own_process::case().is_none() {
        return own_process::assert_passes(own_process::start_with("alone", &[]));
    }
    let (sender, warnings) = mpsc::channel();
    set_global_default(registry().with(Quiet(sender))).expect("no other subscriber");
    let client = tairlock_sync::Client::in_memory();
    let guard = client.lock("k").acquire().expect("a free lock");
    client.force_release("k").expect("a reply");
    assert!(!guard.release().expect("a reply").was_held());
    let warning = warnings.recv_timeout(tairlock_tests::HANG_TIMEOUT).expect("a warning");
    assert!(warning.contains("lease lost"), "{warning}");
}
