//! A driver on shuttle's threads: the callers of a client, its lease worker and its listener.

use std::{
    convert::Infallible,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    task::{Context, Wake, Waker},
};

use super::{
    server::{Inbox, Push, Server},
    *,
};
use crate::{Lease, LeaseState, ReleaseOutcome, client::invalidations::Invalidations, sync::Mutex};

pub(super) struct Client {
    server: Arc<Server>,
    pub(super) keys: Arc<Keys>,
    manager: Mutex<LeaseManager<Infallible>>,
    invalidations: Invalidations<()>,
    inbox: Arc<Inbox>,
    calls: AtomicU64,
    is_stopped: AtomicBool,
}

/// The way in which a caller treats its acquisition.
#[derive(Clone, Copy)]
pub(super) enum Polling {
    Steady,
    /// The call is dropped after this number of steps. The reply to the last one is not read.
    CancelledAfter(u64),
    /// The call is not polled for `time`, when it has made `steps` from the moment `from` on.
    Paused {
        from: Timestamp,
        steps: u64,
        time: Duration,
    },
}

impl Client {
    /// Creates a client, and starts its lease worker and its listener.
    pub(super) fn start(server: &Arc<Server>) -> Arc<Self> {
        let keys = Arc::<Keys>::default();
        keys.set_support(QueueSupport::Full);
        let invalidations = Invalidations::new(Arc::clone(&keys));
        keys.set_channel(Some(invalidations.channel().clone()));
        let manager = LeaseManager::new(LIMIT)
            .with_keys(Arc::clone(&keys))
            .with_watches(Some(Arc::clone(invalidations.watched_keys())));
        let client = Arc::new(Self {
            server: Arc::clone(server),
            keys,
            manager: Mutex::new(manager),
            inbox: server.subscribe(invalidations.channel().clone()),
            invalidations,
            calls: AtomicU64::new(0),
            is_stopped: AtomicBool::new(false),
        });
        for run in [Self::run_lease_worker, Self::run_listener] {
            let client = Arc::clone(&client);
            drop(server.clock.spawn(move || run(&client)));
        }
        client
    }

    fn now(&self) -> Timestamp {
        self.server.clock.now()
    }

    pub(super) fn with_manager<T>(
        &self,
        change: impl FnOnce(&mut LeaseManager<Infallible>, Timestamp) -> T,
    ) -> T {
        // The drivers read the time before they have the lock.
        let now = self.now();
        let mut manager = self.manager.lock().unwrap();
        let output = change(&mut manager, now);
        // A closed manager may be done. The drivers start another worker then.
        let needs_wakeup = manager.needs_wakeup() || manager.is_closing();
        let notices = manager.take_notices();
        drop(manager);
        if needs_wakeup {
            self.keys.wake_worker().notify(1);
        }
        notices.deliver();
        output
    }

    fn run_lease_worker(&self) {
        let wake = self.keys.wake_worker();
        let (mut notified, mut event) = (wake.listen(), None);
        loop {
            let mut manager = self.manager.lock().unwrap();
            let step = manager.advance(event.take(), self.now());
            if let Step::Send { op: Op::RenewBatch(renewals), .. } = &step {
                for lease in renewals.iter().filter_map(|renewal| renewal.lease.as_ref()) {
                    let state = lease.state_at(self.now());
                    assert_ne!(state, LeaseState::Released, "a renewal began after the release");
                }
            }
            drop(manager);
            if let Step::Send { id, channel, op, .. } = step {
                let listener = (channel == LeaseChannel::Tracking).then_some(self.inbox.id);
                event = Some(Event::Reply(id, self.server.execute(&op, listener)));
                continue;
            }
            let notices = self.manager.lock().unwrap().take_notices();
            notices.deliver();
            match step {
                Step::Wait(until) => self.server.clock.wait(notified, until),
                _ if self.is_stopped.load(Ordering::SeqCst) => return,
                // A closed client still releases what its last callers leave.
                _ => self.server.clock.wait(notified, Timestamp::NEVER),
            }
            notified = wake.listen();
        }
    }

    fn run_listener(&self) {
        while !self.is_stopped.load(Ordering::SeqCst) {
            let arrived = self.inbox.arrived.listen();
            let push = self.inbox.pushes.lock().unwrap().pop_front();
            let deliver = |push| self.invalidations.on_invalidation(0, push, self.now());
            match &push {
                Some(Push::Message(message)) => deliver(Invalidation::Message(message)),
                Some(Push::Invalidation(key)) => deliver(Invalidation::Key(key.as_bytes())),
                None => self.server.clock.wait(arrived, Timestamp::NEVER),
            }
        }
    }

    /// Returns the guard; `None` if the call was cancelled, timed out, or found the client closed.
    pub(super) fn acquire(&self, options: &LockOptions, mut polling: Polling) -> Option<Guard<'_>> {
        let call = self.calls.fetch_add(1, Ordering::SeqCst);
        let token = token(&format!("{}-{call}", self.inbox.id));
        let mut machine =
            Acquire::new(&self.keys, options, token, LIMIT, draw(u64::MAX), self.now());
        let mut event = None;
        let outcome = loop {
            match machine.advance(event.take(), self.now()) {
                Step::Done(outcome) => break Some(outcome),
                Step::Send { id, channel, op, .. } => {
                    let listener = (channel == Channel::Tracking).then_some(self.inbox.id);
                    event = Some(Event::Reply(id, self.server.execute(&op, listener)));
                }
                Step::Wait(until) => self.server.clock.wait(machine.listen(), until),
            }
            match &mut polling {
                Polling::CancelledAfter(0) => break None,
                Polling::Steady => {}
                Polling::Paused { from, .. } if self.now() < *from => {}
                Polling::Paused { steps: 0, time, .. } => {
                    self.server.clock.sleep(*time);
                    polling = Polling::Steady;
                }
                Polling::CancelledAfter(steps) | Polling::Paused { steps, .. } => *steps -= 1,
            }
        };
        let grant = outcome.and_then(|outcome| outcome.into_grant(options).ok());
        let guard = grant.and_then(|grant| self.register(grant, machine.take_ticket()));
        for token in machine.orphaned_tokens() {
            self.server.record(Path::Orphan);
            let (key, expires_at) = (options.key.clone(), self.now() + options.ttl.as_duration());
            let orphan = OrphanedToken { key, token, expires_at, channel: None, resend: false };
            self.with_manager(|manager, now| manager.release_orphan(orphan, now));
        }
        guard
    }

    fn register(&self, grant: Grant, ticket: Ticket) -> Option<Guard<'_>> {
        if grant.facts.tenure.is_some() {
            self.server.record(Path::Transfer);
        }
        let ((lease, handle), is_closed) = self.with_manager(|manager, now| {
            (manager.register(grant, (), Some(ticket), now), manager.is_closing())
        });
        self.server.check_grant(&lease);
        (!is_closed).then_some(Guard { client: self, lease, handle })
    }

    pub(super) fn close(&self) {
        self.keys.close();
        self.with_manager(LeaseManager::close);
    }

    /// Ends the lease worker and the listener.
    pub(super) fn stop(&self) {
        self.is_stopped.store(true, Ordering::SeqCst);
        self.close();
        self.inbox.arrived.notify(1);
    }
}

/// A held lock. The test ends it by a call, because shuttle cannot switch threads while a panic unwinds.
pub(super) struct Guard<'a> {
    client: &'a Client,
    pub(super) lease: Lease,
    handle: LeaseHandle,
}

struct Notifier(event_listener::Event);

impl Wake for Notifier {
    fn wake(self: Arc<Self>) {
        self.0.notify(1);
    }
}

impl Guard<'_> {
    /// Extends the lease, and waits for the end of the extension.
    pub(super) fn extend(&self, ttl: Ttl) {
        let extension =
            self.client.with_manager(|manager, now| manager.extend(self.handle, ttl, now));
        let notifier = Arc::new(Notifier(event_listener::Event::new()));
        let (ended, waker) = (notifier.0.listen(), Waker::from(Arc::clone(&notifier)));
        // The future is polled once, to leave its waker: its result would read the system's clock.
        let mut finish = pin!(extension.finish(&self.lease, std::future::pending()));
        if extension.error().is_none() {
            assert!(finish.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
            self.client.server.clock.wait(ended, Timestamp::NEVER);
        }
        assert_eq!(extension.error(), Some(None));
    }

    pub(super) fn release(self) -> ReleaseOutcome {
        let Self { client, lease, handle } = self;
        let mut release =
            client.with_manager(|manager, now| manager.start_release(&lease, handle, now));
        let reply = run(&mut release, client.now(), |op| client.server.execute(op, None)).unwrap();
        client.with_manager(|manager, now| manager.finish_release(reply, now)).unwrap()
    }

    /// Releases the lock in the background, as the drop of a guard does.
    pub(super) fn drop_guard(self) {
        let Self { client, lease, handle } = self;
        client.with_manager(|manager, now| manager.release_in_background(&lease, handle, now));
    }
}
