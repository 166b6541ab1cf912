//! The faults that single messages meet.

use std::{cell::RefCell, time::Duration};

use tairlock_core::op::Op;

use super::executor::random;

/// What happens to one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The request or its reply takes up to [`Faults::longest`].
    Delayed,
    /// The request never arrives.
    RequestLost,
    /// The request is executed, and no reply comes.
    ReplyLost,
    /// The connection closes. The request may or may not be executed.
    Closed,
    /// The request fails with a transient error which proves that it was not executed.
    Refused,
    /// The request is executed up to [`Faults::longest`] after its timeout.
    Late,
    /// The request is executed twice, and only the second execution is answered, as by a proxy that tries again.
    Doubled,
}

impl Fault {
    /// Every kind.
    pub const ALL: [Self; 7] = [
        Self::Delayed,
        Self::RequestLost,
        Self::ReplyLost,
        Self::Closed,
        Self::Refused,
        Self::Late,
        Self::Doubled,
    ];
}

/// The condition of the network. The default has no faults.
#[derive(Clone, Debug)]
pub struct Faults {
    /// The kinds of fault, which are equally likely.
    pub kinds: Vec<Fault>,
    /// The share of the requests that meet one, per thousand.
    pub per_mille: u64,
    /// The shortest time that a message takes one way.
    pub shortest: Duration,
    /// The longest time that a message without a fault takes one way.
    pub latency: Duration,
    /// The longest delay by a fault.
    pub longest: Duration,
    /// Returns whether the network may send a request twice.
    pub may_double: fn(&Op) -> bool,
}

impl Faults {
    /// Returns a network on which `per_mille` of the requests meet one of `kinds`.
    #[must_use]
    pub fn of(kinds: &[Fault], per_mille: u64) -> Self {
        let (latency, longest) = (Duration::from_millis(1), Duration::from_secs(3));
        Self {
            kinds: kinds.to_vec(),
            may_double: |_| true,
            per_mille,
            shortest: Duration::from_micros(20),
            latency,
            longest,
        }
    }
}

impl Default for Faults {
    fn default() -> Self {
        Self::of(&[], 0)
    }
}

thread_local! {
    static FAULTS: RefCell<Faults> = RefCell::default();
}

/// Sets the faults of the requests that are sent from now on.
pub fn set_faults(faults: Faults) {
    FAULTS.set(faults);
}

pub(super) fn reset() {
    FAULTS.take();
}

pub(super) fn may_double(op: &Op) -> bool {
    FAULTS.with_borrow(|it| (it.may_double)(op))
}

pub(super) fn draw_fault() -> Option<Fault> {
    FAULTS.with_borrow(|Faults { kinds, per_mille, .. }| {
        random(|it| (!kinds.is_empty() && it.chance(*per_mille)).then(|| it.pick(kinds)))
    })
}

fn up_to(longest: Duration) -> Duration {
    let shortest = FAULTS.with_borrow(|it| it.shortest.as_micros() as u64);
    Duration::from_micros(random(|it| {
        it.between(shortest, (longest.as_micros() as u64).max(shortest))
    }))
}

pub(super) fn latency() -> Duration {
    up_to(FAULTS.with_borrow(|it| it.latency))
}

/// Returns a delay by a fault. Short ones are as likely as long ones.
pub(super) fn delay() -> Duration {
    up_to(FAULTS.with_borrow(|it| it.longest) / random(|it| it.pick(&[1, 10])))
}
