//! Tests of the lease manager's renewals, of the events that they cause, and of the wake-ups of its driver.

use std::{any::Any, sync::Mutex};

use super::{lease_manager::Leases, *};
use crate::{LeaseState, LossReason, lease::observer::LeaseObserver, options::HoldLimits};

/// Returns the time and the size of each batch of renewals.
fn batches(sends: Vec<(Timestamp, Op)>) -> Vec<(Timestamp, usize)> {
    let size = |(sent, op)| match op {
        Op::RenewBatch(renewals) => (sent, renewals.len()),
        other => panic!("{other:?}"),
    };
    sends.into_iter().map(size).collect()
}

#[test]
fn only_renewals_that_are_due_soon_join_a_batch() {
    let mut kept = Leases::new();
    for (name, granted) in [("a", 0), ("b", 50), ("c", 500)] {
        kept.hold(name, 3_000, HoldLimits::default(), at(granted));
    }
    assert_eq!(batches(kept.run(at(1_900), |_| false)), [(at(1_000), 2), (at(1_500), 1)]);
}

#[test]
fn lease_near_max_hold_joins_no_batch() {
    let mut kept = Leases::new();
    kept.hold("a", 300, HoldLimits::default(), at(0));
    kept.hold("b", 300, HoldLimits { min: None, max: Some(ms(102)) }, at(0));
    assert_eq!(batches(kept.run(at(101), |_| false)), [(at(100), 1)]);
}

#[test]
fn renewal_beyond_64_in_flight_waits_for_a_reply() {
    for (is_released, expected) in [(false, &[(at(0), 6)][..]), (true, &[])] {
        let mut kept = Leases::new();
        let mut sent = Vec::new();
        for nth in 0..70 {
            let (lease, handle) =
                kept.hold(&format!("k{nth}"), 30_000, HoldLimits::default(), at(0));
            kept.manager.extend(handle, Ttl::DEFAULT, at(0));
            if let Step::Send { id, .. } = kept.manager.poll(at(0)) {
                sent.push(id);
            }
            assert!(matches!(kept.manager.poll(at(0)), Step::Wait(_)));
            if is_released && nth >= 64 {
                kept.end_release(&lease, handle, Ok(Response::Released), at(0)).map(drop).unwrap();
            }
        }
        assert_eq!(sent.len(), 64);
        kept.manager.handle(Event::Reply(sent[0], Ok(Response::Renewed)), at(0));
        assert_eq!(batches(kept.run(at(0), |_| false)), expected);
    }
}

#[test]
fn fence_record_is_renewed_once_a_day() {
    const HOUR: u64 = 60 * 60 * 1_000;
    let mut kept = Leases::new();
    let mut grant = kept.granted("a", 3 * HOUR, at(0));
    grant.facts.fence = Some(7);
    kept.manager.register(grant, (), None, at(0));
    let mut sent = batches(kept.run(at(50 * HOUR), |_| false));
    sent.retain(|(_, size)| *size > 1);
    assert_eq!(sent, [(at(24 * HOUR), 2), (at(48 * HOUR), 2)]);
}

#[test]
fn key_of_another_type_loses_the_lease_at_once() {
    let mut kept = Leases::new();
    let (lease, _) = kept.hold("a", 300, HoldLimits::default(), at(0));
    let list = BackendError::new(BackendErrorKind::WrongType, "a list");
    run(&mut kept.manager, at(100), |_| Err(list.clone())).unwrap_err();
    assert_eq!(lease.state_at(at(100)), LeaseState::Lost(LossReason::HeldByOther));
}

#[test]
fn unreachable_lease_is_not_released_by_the_manager() {
    let mut kept = Leases::new();
    kept.hold("a", 300, HoldLimits::default(), at(0));
    let sends = kept.run(at(2_000), |_| true);
    assert!(sends.iter().all(|(_, op)| matches!(op, Op::RenewBatch(_))), "{sends:?}");
}

#[test]
fn extension_outlasts_errors_for_a_response_timeout() {
    for (recovers_at, error) in [(at(1_000), None), (at(1_001), Some(lost_reply()))] {
        let mut kept = Leases::new();
        let (_, handle) = kept.hold("a", 60_000, HoldLimits::default(), at(0));
        let extension = kept.manager.extend(handle, Ttl::DEFAULT, at(0));
        kept.run(at(2_000), |now| now < recovers_at);
        assert_eq!(extension.error(), Some(error));
    }
}

#[test]
fn extension_has_a_response_timeout_and_the_time_of_the_replicas() {
    let replicas = Confirm::replicas(1).timeout(Duration::from_millis(70));
    for (confirm, deadline) in [(None, at(1_005)), (Some(replicas), at(1_075))] {
        let mut kept = Leases::new();
        let (_, handle) = kept.take_confirmed("a", 60_000, confirm, at(0));
        assert_eq!(kept.manager.extend(handle, Ttl::DEFAULT, at(5)).deadline(), deadline);
    }
}

/// An observer that records renewals, and its own drop.
#[derive(Debug)]
struct Recorder(Arc<Mutex<Vec<String>>>);

impl LeaseObserver for Recorder {
    fn on_renewed(&self, margin: Duration) {
        self.0.lock().unwrap().push(format!("renewed {margin:?}"));
    }

    fn on_unconfirmed(&self) {
        self.0.lock().unwrap().push("unconfirmed".into());
    }

    fn on_uncertain(&self, key: &Key, error: Option<&BackendError>) {
        self.0.lock().unwrap().push(format!("uncertain {key} {:?}", error.map(BackendError::kind)));
    }

    fn as_any(&self) -> &dyn Any {
        self
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        self.0.lock().unwrap().push("dropped".into());
    }
}

#[test]
fn observer_learns_of_each_renewal() {
    let (mut kept, events) = (Leases::new(), Arc::default());
    let grant = kept.granted("a", 300, at(0));
    kept.manager.register(grant, Recorder(Arc::clone(&events)), None, at(0));
    kept.run(at(150), |now| now < at(150));
    let events = events.lock().unwrap().clone();
    assert_eq!(
        events,
        ["unconfirmed", "uncertain a Some(Timeout)", "unconfirmed", "renewed 145ms"]
    );
}

#[test]
fn observer_is_dropped_only_by_a_delivery() {
    let (mut kept, events) = (Leases::new(), Arc::default());
    let grant = kept.granted("a", 300, at(0));
    let (lease, _) = kept.manager.register(grant, Recorder(Arc::clone(&events)), None, at(0));
    assert!(kept.manager.take_notices().is_empty());
    // The holder finds the loss first, so the manager has no event to report.
    assert_eq!(lease.state_at(at(300)), LeaseState::Lost(LossReason::Expired));
    drop(lease);
    _ = kept.manager.poll(at(300));
    let notices = kept.manager.take_notices();
    assert!(!notices.is_empty());
    assert_eq!(events.lock().unwrap().len(), 0);
    notices.deliver();
    assert_eq!(events.lock().unwrap().clone(), ["dropped"]);
}

#[test]
fn driver_is_woken_only_for_earlier_work() {
    let mut kept = Leases::new();
    for (name, ttl, is_woken) in
        [("a", 900, true), ("b", 900, false), ("c", 3_000, false), ("d", 300, true)]
    {
        kept.run(at(0), |_| false);
        assert!(!kept.manager.needs_wakeup());
        kept.hold(name, ttl, HoldLimits::default(), at(0));
        assert_eq!(kept.manager.needs_wakeup(), is_woken, "{name}");
    }
    assert!(!kept.manager.is_idle());
}

#[test]
fn driver_is_woken_to_end_a_closed_manager() {
    let mut kept = Leases::new();
    kept.run(at(0), |_| false);
    assert!(!kept.manager.is_closing());
    kept.manager.close(at(0));
    assert!(kept.manager.is_closing() && kept.manager.needs_wakeup());
}
