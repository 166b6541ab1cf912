//! The promises of `docs/reference/reliability.md`, checked against what callers are told and what servers store.

mod calls;
mod moments;
mod requests;
mod view;

use std::{
    cell::RefCell,
    collections::{BTreeMap, HashMap},
    time::Duration,
};

use tairlock::{Key, Lease, LeaseState, Token};
use tairlock_core::time::Timestamp;
use tairlock_offline::world::{Machine, now, server};

pub(crate) use self::view::{View, tokens_of};
use super::profile::Profile;

/// What a caller asks for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Wish {
    pub(super) key: usize,
    pub(super) ttl: Duration,
    pub(super) wait: Duration,
    pub(super) renews: bool,
    pub(super) min: Option<Duration>,
    pub(super) max: Option<Duration>,
    /// Whether it wants all permits.
    pub(super) is_whole: bool,
    pub(super) has_fence: bool,
    /// The call whose detached lease it resumes.
    pub(super) resumes: Option<usize>,
}

/// An acquire, a campaign or a resumption. Its number is part of its tokens.
struct Call {
    machine: usize,
    wish: Wish,
    began: Duration,
    unpolled_until: Duration,
    returned: Option<Duration>,
    /// Whether the last reply to one of its attempts was an error; `None` before the first.
    is_failing: Option<bool>,
    lease: Option<Lease>,
    last_state: LeaseState,
    /// The time at which its guard was gone.
    left: Option<Duration>,
    is_detached: bool,
}

#[derive(Default)]
struct History {
    /// The last call that had a lease with this token.
    holder: Option<usize>,
    /// By server: the time on the client's clock up to which its executed requests justify a lease.
    justified: [Timestamp; 5],
    /// By server: the time at which the request was sent that last stored it.
    stored_by: [Duration; 5],
    /// How often it was stored, deleted by its release, and resumed.
    stored: u32,
    deleted: u32,
    resumed: u32,
    is_given_up: bool,
    /// Whether an attempt has arrived after its release, as it can in a pool.
    is_overtaken: bool,
    /// The time of its last renewal, and the number of servers that have reported it missing since.
    renewed_at: Duration,
    missing: usize,
    fences: Vec<u64>,
    /// The time since which a server has stored it although nobody will use or release it.
    orphaned_since: Option<Duration>,
}

/// What a machine has observed of an election.
#[derive(Clone, Copy, Default)]
struct Observation {
    key: usize,
    term: u64,
    /// The leading call, if it is known.
    leader: Option<Option<usize>>,
    /// The leading call on the server, and since when.
    actual: (Option<usize>, Duration),
}

/// The result of a run.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Report {
    /// The first promise that was broken, and how.
    pub(super) violation: Option<(&'static str, String)>,
    /// How often each kind of event happened.
    pub(super) counts: BTreeMap<&'static str, u64>,
    pub(super) trace: Vec<String>,
}

pub(super) struct Checker {
    profile: Profile,
    machines: Vec<Machine>,
    keys: Vec<Key>,
    calls: Vec<Call>,
    tokens: HashMap<Token, History>,
    /// The locks of the present request, before its execution.
    before: Vec<(usize, View)>,
    /// By key: the last fence, and the time since which it is free although a caller waits.
    fences: [u64; 2],
    free_since: [Option<Duration>; 2],
    /// By machine: its last error from a server, and its observer.
    failed_at: [Option<Duration>; 3],
    observations: [Option<Observation>; 3],
    /// By machine and key: whether the last reply to any attempt was an error.
    is_failing: [[bool; 2]; 3],
    is_finished: bool,
    is_traced: bool,
    report: Report,
}

thread_local! {
    static CHECKER: RefCell<Option<Checker>> = const { RefCell::new(None) };
}

/// Calls the checker of the present run.
pub(super) fn check<T>(call: impl FnOnce(&mut Checker) -> T) -> T {
    CHECKER.with_borrow_mut(|checker| call(checker.as_mut().expect("a run")))
}

/// Drops the checker with its clients, inside of their world.
pub(super) struct Installed;

impl Drop for Installed {
    fn drop(&mut self) {
        CHECKER.take();
    }
}

impl Checker {
    pub(super) fn install(
        profile: Profile,
        machines: Vec<Machine>,
        keys: Vec<Key>,
        is_traced: bool,
    ) -> Installed {
        CHECKER.set(Some(Self {
            profile,
            machines,
            keys,
            calls: Vec::new(),
            tokens: HashMap::new(),
            before: Vec::new(),
            fences: [0; _],
            free_since: [None; _],
            failed_at: [None; _],
            observations: [None; _],
            is_failing: [[false; _]; _],
            is_finished: false,
            is_traced,
            report: Report::default(),
        }));
        Installed
    }

    pub(super) const fn is_clean(&self) -> bool {
        self.report.violation.is_none()
    }

    pub(super) fn take_report(&mut self) -> Report {
        std::mem::take(&mut self.report)
    }

    pub(super) fn note(&mut self, line: impl FnOnce() -> String) {
        if self.is_traced && self.is_clean() {
            self.report.trace.push(format!("{:>10.6} {}", now().as_secs_f64(), line()));
        }
    }

    /// Records that `promise` is broken, unless it `holds`.
    fn expect(&mut self, holds: bool, promise: &'static str, how: impl FnOnce() -> String) {
        if !holds && self.is_clean() {
            self.report.violation = Some((promise, format!("at {:?}, {}", now(), how())));
        }
    }

    fn count(&mut self, event: &'static str, has_happened: bool) {
        *self.report.counts.entry(event).or_default() += u64::from(has_happened);
    }

    fn view(&self, number: usize, key: usize, needs_queue: bool) -> View {
        let has_queue = needs_queue && self.profile.quorum.is_none();
        server(number, |it| View::with_queue(it, &self.keys[key], has_queue))
    }

    fn history(&mut self, token: &Token) -> &mut History {
        self.tokens.entry(token.clone()).or_default()
    }

    /// Returns the time until which the program of a call could not act.
    fn held_up_until(&self, call: &Call) -> Duration {
        let condition = *self.machines[call.machine].condition();
        condition.paused_until.max(condition.stalled_until).max(call.unpolled_until)
    }

    /// Returns the lease of a call, if its holder may rely on it now. It does not let the lease read its clock.
    fn valid_lease(&self, call: &Call) -> Option<Lease> {
        let (lease, machine) = (call.lease.as_ref()?, &self.machines[call.machine]);
        let is_valid = is_held(lease) && machine.clock().now() < lease.valid_until();
        (is_valid && !machine.condition().is_dead).then(|| lease.clone())
    }
}

/// Returns whether nothing has marked `lease` as lost or released.
fn is_held(lease: &Lease) -> bool {
    matches!(lease.state_at(Timestamp::default()), LeaseState::Held | LeaseState::Uncertain)
}

/// Returns the number of the call that drew `token`.
fn call_of(token: &Token) -> usize {
    let text = std::str::from_utf8(token.as_bytes()).expect("text");
    usize::from_str_radix(&text.rsplit('/').next().expect("a UUID")[..8], 16).expect("digits")
}

/// Returns `token` for a trace: the number of its call, and that of the token within the call.
fn show(token: &Token) -> String {
    let text = String::from_utf8_lossy(token.as_bytes());
    format!("#{}{}", call_of(token), text.find('.').map_or("", |at| &text[at..]))
}
