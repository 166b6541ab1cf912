//! [`SentinelViews`]: which server is the primary, given what each sentinel has said.

use std::time::Duration;

use super::cluster::topology::Address;
use crate::{BackendError, BackendErrorKind, time::Timestamp};

/// The interval at which each sentinel is asked. A sentinel announces a failover too, but that message can be lost.
pub const SENTINEL_INTERVAL: Duration = Duration::from_secs(1);

/// The age up to which an answer is good for a new connection.
///
/// A primary that was replaced while it was down restarts as a primary. A client that remembered its address from
/// before would find nothing wrong with it.
const MAX_AGE: Duration = SENTINEL_INTERVAL.saturating_mul(2);

/// The time for which a disputed primary must fail each check. Otherwise: it stalls or restarts,
/// the client follows a stray sentinel to an empty server, and its locks get second holders.
pub const DISPUTE_PATIENCE: Duration = Duration::from_secs(10);

/// The primary according to one sentinel.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PrimaryView {
    /// The primary's address.
    pub address: Address,
    /// The configuration epoch, which each failover raises; `None` if the sentinel does not tell it.
    pub epoch: Option<u64>,
}

impl PrimaryView {
    fn epoch_or_zero(&self) -> u64 {
        self.epoch.unwrap_or_default()
    }
}

/// The answer to [`SentinelViews::lookup`].
#[derive(Debug, PartialEq, Eq)]
pub enum PrimaryLookup {
    /// The address for a new connection, or the reason why no sentinel names one.
    Ready(Result<Address, BackendError>),
    /// The caller must ask again after the next report of a sentinel, or at this time.
    Wait(Timestamp),
}

/// A sentinel that names another primary than the one on which the client stays.
#[derive(Debug, PartialEq, Eq)]
pub struct Dispute {
    /// The sentinel's number.
    pub sentinel: usize,
    /// The server that it names.
    pub named: Address,
    /// The server that the client uses.
    pub primary: Address,
}

/// The reports of all sentinels about one primary.
///
/// Sentinels disagree while a failover spreads, and for as long as one of them is cut off together with the old
/// primary. As among the sentinels themselves, the highest epoch wins. The view of a sentinel that has fallen silent
/// still counts, so that a client never returns to a primary which it knows to be replaced.
///
/// Without a higher epoch, one sentinel is no proof. It may have restarted with an outdated file, and name a server that is empty
/// and calls itself a primary: clients that followed it would be granted the locks that others hold. Such a change needs a second
/// sentinel, or a present primary that fails its checks for [`DISPUTE_PATIENCE`].
#[derive(Debug)]
pub struct SentinelViews {
    name: String,
    sentinels: Vec<Sentinel>,
    /// The server that connections were opened to; `None` before the first.
    primary: Option<PrimaryView>,
    /// The last primary that a second sentinel has named too.
    seconded: Option<Address>,
    /// Whether the driver is checking that server.
    is_checking: bool,
    /// Since when that server has failed each check of the present dispute.
    failing_since: Option<Timestamp>,
    /// The primary that was left on the word of one sentinel, whose word is enough for the way back
    /// too. Otherwise: that sentinel is corrected, new clients use the primary, and this one stays
    /// on the stray's server, which passes every check.
    left: Option<Address>,
    /// Whether [`SentinelViews::take_dispute`] has returned the present dispute.
    is_dispute_taken: bool,
    /// How long the first lookup waits for a majority, from the first answer on. If that began with the questions, a slow start
    /// would use it up, and the fastest sentinel would decide alone.
    patience: Duration,
    patient_until: Option<Timestamp>,
}

#[derive(Debug, Default)]
struct Sentinel {
    view: Option<PrimaryView>,
    /// When it last named another address than before, without telling an epoch.
    changed_at: Option<Timestamp>,
    /// Whether its view is from before another sentinel began to count anew, and so counts only while it answers.
    predates_reset: bool,
    status: Status,
}

#[derive(Debug, Default)]
enum Status {
    #[default]
    Unheard,
    /// It answered the question that was sent at this time.
    Answered(Timestamp),
    /// It watches no primary of this name.
    Ignorant,
    Failed(BackendError),
}

impl Sentinel {
    fn is_heard(&self, now: Timestamp) -> bool {
        matches!(self.status, Status::Answered(asked_at) if now.since(asked_at) < MAX_AGE)
    }
}

impl SentinelViews {
    /// Creates the state of `count` sentinels, which are asked for the primary called `name`.
    #[must_use]
    pub fn new(name: String, count: usize, connect_timeout: Duration) -> Self {
        let sentinels = (0..count).map(|_| Sentinel::default()).collect();
        // A silent sentinel leaves most of the time for the connection to the primary.
        Self {
            name,
            sentinels,
            primary: None,
            seconded: None,
            is_checking: false,
            failing_since: None,
            left: None,
            is_dispute_taken: false,
            patience: connect_timeout / 4,
            patient_until: None,
        }
    }

    /// Takes the answer of sentinel number `index` to the question that was sent at `asked_at`. Returns the new
    /// primary if it replaces one that connections were opened to.
    pub fn on_report(
        &mut self,
        index: usize,
        report: Result<Option<PrimaryView>, BackendError>,
        asked_at: Timestamp,
    ) -> Option<Address> {
        if let Some(primary) = self.primary.as_ref().filter(|it| self.votes(&it.address) > 1) {
            self.seconded = Some(primary.address.clone());
        }
        let sentinel = self.sentinels.get_mut(index)?;
        let view = match report {
            Ok(Some(view)) => view,
            Ok(None) => {
                sentinel.status = Status::Ignorant;
                return None;
            }
            Err(error) => {
                sentinel.status = Status::Failed(error);
                return None;
            }
        };
        sentinel.status = Status::Answered(asked_at);
        if let Some(before) = sentinel.view.replace(view.clone()) {
            let (epoch, has_moved) = (view.epoch_or_zero(), before.address != view.address);
            if view.epoch.is_some() {
                sentinel.changed_at = None;
            } else if has_moved {
                sentinel.changed_at = Some(asked_at);
            }
            sentinel.predates_reset &= before == view;
            // The sentinel was set up anew and counts from 0, or it tells no epoch. Another one that is gone, or that is
            // retired later, would outrank it for ever.
            if epoch < before.epoch_or_zero() || (epoch == 0 && has_moved) {
                for (at, other) in self.sentinels.iter_mut().enumerate() {
                    other.predates_reset = at != index;
                }
            }
        }
        for other in &mut self.sentinels {
            if other.predates_reset && !other.is_heard(asked_at) {
                other.view = None;
            }
        }
        self.follow(false)
    }

    /// Returns the present primary if a single sentinel disputes it. The caller must then ask that server for its role, and call
    /// [`SentinelViews::on_checked`].
    pub fn begin_check(&mut self) -> Option<Address> {
        let present = self.primary.as_ref()?.address.clone();
        let is_due = self.winner()?.address != present && !self.is_checking;
        self.is_checking |= is_due;
        is_due.then_some(present)
    }

    /// Takes the result of the check of the server at `checked`. Returns the new primary if it replaces that one.
    pub fn on_checked(
        &mut self,
        checked: &Address,
        has_failed: bool,
        now: Timestamp,
    ) -> Option<Address> {
        self.is_checking = false;
        let has_failed = has_failed && self.primary.as_ref()?.address == *checked;
        self.failing_since = has_failed.then(|| self.failing_since.unwrap_or(now));
        self.follow(self.failing_since.is_some_and(|it| now.since(it) >= DISPUTE_PATIENCE))
    }

    /// Returns each dispute once, in which a new client would choose another primary, or none.
    pub fn take_dispute(&mut self) -> Option<Dispute> {
        let dispute = self.dispute();
        let was_taken = std::mem::replace(&mut self.is_dispute_taken, dispute.is_some());
        dispute.filter(|_| !was_taken)
    }

    fn dispute(&self) -> Option<Dispute> {
        let primary = &self.primary.as_ref()?.address;
        let view = self.leaders().into_iter().find(|it| it.address != *primary)?;
        let sentinel = self.sentinels.iter().position(|it| it.view.as_ref() == Some(view))?;
        Some(Dispute { sentinel, named: view.address.clone(), primary: primary.clone() })
    }

    /// Adopts the winning view if there is a reason to. Returns its address if that is a new one.
    fn follow(&mut self, is_primary_gone: bool) -> Option<Address> {
        // A failure counts only while it is checked, and so only within one dispute.
        let failing_since = self.failing_since.take();
        let (winner, present) = (self.winner()?, self.primary.as_ref()?);
        let moves = winner.address != present.address;
        // A sentinel that tells no epoch has no other way to report a planned failover.
        let is_proven = winner.epoch.is_none_or(|epoch| epoch > present.epoch_or_zero())
            || self.votes(&winner.address) > 1;
        if is_proven || self.left.as_ref() == Some(&winner.address) {
            self.left = None;
        } else if moves && is_primary_gone {
            self.left = Some(present.address.clone());
        } else if moves {
            self.failing_since = failing_since;
            return None;
        }
        let adopted = self.primary.insert(winner);
        moves.then(|| adopted.address.clone())
    }

    /// Returns the address for a new connection.
    pub fn lookup(&mut self, now: Timestamp) -> PrimaryLookup {
        let heard = self.sentinels.iter().filter(|sentinel| sentinel.is_heard(now)).count();
        let Some(primary) = self.primary.clone().or_else(|| self.winner()).filter(|_| heard > 0)
        else {
            let failed = |error| PrimaryLookup::Ready(Err(error));
            let failure = self.failure().filter(|_| !self.awaits_second_attempt());
            return failure.map_or(PrimaryLookup::Wait(Timestamp::NEVER), failed);
        };
        // The fastest sentinel may be the one that is cut off with the old primary.
        let is_unheard = |sentinel: &Sentinel| matches!(sentinel.status, Status::Unheard);
        let expects_more =
            heard * 2 <= self.sentinels.len() && self.sentinels.iter().any(is_unheard);
        let patient_until = *self.patient_until.get_or_insert(now + self.patience);
        if expects_more && now < patient_until {
            return PrimaryLookup::Wait(patient_until);
        }
        PrimaryLookup::Ready(Ok(self.primary.insert(primary).address.clone()))
    }

    /// Returns whether a new client has only timed out at a sentinel, whose thread tries again.
    /// Otherwise the second attempt of a start would fail at once, with the error of the first.
    fn awaits_second_attempt(&self) -> bool {
        let mut errors = self.sentinels.iter().filter_map(|it| match &it.status {
            Status::Failed(error) => Some(error),
            _ => None,
        });
        // A rejected login would be the same at the sentinel that is silent.
        self.primary.is_none()
            && errors.clone().all(BackendError::is_transient)
            && errors.any(|it| it.is_connect_timeout)
    }

    /// Returns whether a primary has been chosen.
    #[must_use]
    pub const fn has_primary(&self) -> bool {
        self.primary.is_some()
    }

    /// Returns whether sentinel number `index` has left its last question unanswered.
    ///
    /// One that has rejected the question is running. If it counted as down: it leads a planned
    /// failover, the others vouch for a write, and its veto arrives after the confirmation.
    #[must_use]
    pub fn is_down(&self, index: usize) -> bool {
        matches!(&self.sentinels[index].status, Status::Failed(error) if error.is_silence())
    }

    /// Returns the error of a client that has no primary yet, if the reason is a tie.
    #[must_use]
    pub fn tie(&self) -> Option<BackendError> {
        let ([one, other, ..], None) = (&self.leaders()[..], &self.primary) else { return None };
        Some(self.disagreement(&one.address, &other.address))
    }

    /// Checks that a key which the primary lacks can be taken for missing.
    ///
    /// One client hears only a true sentinel, and another only a stray one. When both sentinels
    /// answer again, neither outranks the other, and each client would grant locks on its own server.
    ///
    /// # Errors
    /// A transient one, while a sentinel that answers disputes a primary that only one has ever named.
    pub fn check_undisputed(&self) -> Result<(), BackendError> {
        let Some(Dispute { sentinel, named, primary }) = self.dispute() else { return Ok(()) };
        let is_tie = self.leaders().iter().any(|it| it.address == primary);
        let is_answering = matches!(self.sentinels[sentinel].status, Status::Answered(_));
        let is_seconded = self.seconded.as_ref() == Some(&primary) || self.votes(&primary) > 1;
        if is_tie && is_answering && !is_seconded {
            return Err(self.disagreement(&primary, &named));
        }
        Ok(())
    }

    fn disagreement(&self, one: &Address, other: &Address) -> BackendError {
        let text = format!(
            "the sentinels disagree about the primary {:?}: as many name {one} as {other}, with the \
             same epoch",
            self.name
        );
        BackendError::new(BackendErrorKind::Unreachable, text)
            .with_hint("correct the sentinel that is wrong")
    }

    /// Returns the view that outranks all others; `None` in a tie.
    fn winner(&self) -> Option<PrimaryView> {
        let [winner] = self.leaders()[..] else { return None };
        Some(winner.clone())
    }

    /// Returns the views of the highest rank, one for each address. The highest epoch wins, and then the most votes. Between these
    /// two, a sentinel without epochs that has changed its mind knows more than one that has not.
    fn leaders(&self) -> Vec<&PrimaryView> {
        let ranked = self.sentinels.iter().filter_map(|sentinel| {
            let view = sentinel.view.as_ref()?;
            Some(((view.epoch_or_zero(), sentinel.changed_at, self.votes(&view.address)), view))
        });
        let highest = ranked.clone().map(|(rank, _)| rank).max();
        let mut leaders: Vec<_> =
            ranked.filter(|(rank, _)| Some(*rank) == highest).map(|(_, view)| view).collect();
        leaders.sort_by(|a, b| a.address.cmp(&b.address));
        leaders.dedup_by(|a, b| a.address == b.address);
        leaders
    }

    fn votes(&self, address: &Address) -> usize {
        let views = self.sentinels.iter().filter_map(|sentinel| sentinel.view.as_ref());
        views.filter(|view| view.address == *address).count()
    }

    /// Returns why no sentinel names a primary; `None` if one of them still may.
    #[must_use]
    pub fn failure(&self) -> Option<BackendError> {
        let text = format!("no sentinel knows a primary called {:?}", self.name);
        let unknown = BackendError::new(BackendErrorKind::Config, text);
        self.sentinels.iter().try_fold(unknown, |last, sentinel| match &sentinel.status {
            Status::Unheard | Status::Answered(_) => None,
            Status::Ignorant => Some(last),
            Status::Failed(error) => Some(error.clone()),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Timestamp = Timestamp::from_nanos(1 << 40);
    const TIMEOUT: Duration = Duration::from_secs(1);

    fn server(port: u16) -> Address {
        Address::new("h", port)
    }

    fn found(port: u16) -> PrimaryLookup {
        PrimaryLookup::Ready(Ok(server(port)))
    }

    fn says(
        views: &mut SentinelViews,
        index: usize,
        port: u16,
        epoch: impl Into<Option<u64>>,
    ) -> Option<Address> {
        let epoch = epoch.into();
        views.on_report(index, Ok(Some(PrimaryView { address: server(port), epoch })), START)
    }

    fn fails(views: &mut SentinelViews, index: usize) {
        let gone = BackendError::new(BackendErrorKind::Unreachable, "gone");
        assert_eq!(views.on_report(index, Err(gone), START), None);
    }

    /// Ends a check of server `port`, this number of seconds after the start.
    fn checks(views: &mut SentinelViews, port: u16, fails: bool, secs: u64) -> Option<Address> {
        views.on_checked(&server(port), fails, START + Duration::from_secs(secs))
    }

    /// A client that is connected to server 1, which its only sentinel has just disputed.
    fn disputed() -> SentinelViews {
        let mut views = SentinelViews::new("main".into(), 1, TIMEOUT);
        says(&mut views, 0, 1, 0);
        assert_eq!((views.lookup(START), views.take_dispute()), (found(1), None));
        assert_eq!(says(&mut views, 0, 2, 0), None);
        views
    }

    /// Three sentinels that name server 1, and a client that is connected to it.
    fn connected(epoch: impl Into<Option<u64>> + Copy) -> SentinelViews {
        let mut views = SentinelViews::new("main".into(), 3, TIMEOUT);
        (0..3).for_each(|index| assert_eq!(says(&mut views, index, 1, epoch), None));
        assert_eq!(views.lookup(START), found(1));
        views
    }

    #[test]
    fn new_client_awaits_a_silent_sentinel_unless_another_rejects_its_login() {
        let silent =
            BackendError::new(BackendErrorKind::Unreachable, "late").into_connect_timeout();
        for (kind, waits) in
            [(BackendErrorKind::Unreachable, true), (BackendErrorKind::Auth, false)]
        {
            let mut views = SentinelViews::new("main".into(), 2, TIMEOUT);
            views.on_report(0, Err(silent.clone()), START);
            views.on_report(1, Err(BackendError::new(kind, "no")), START);
            assert_eq!(matches!(views.lookup(START), PrimaryLookup::Wait(_)), waits, "{kind:?}");
        }
    }

    #[test]
    fn only_a_sentinel_that_does_not_answer_is_down() {
        let mut views = connected(4);
        fails(&mut views, 0);
        assert!(views.is_down(0));
        for (code, detail) in [
            ("WRONGPASS", "invalid username-password pair"),
            ("ERR", "max number of clients reached"),
            ("DENIED", "Redis is running in protected mode"),
            ("ERR", "an unknown reply"),
        ] {
            let error = BackendError::from_server(code, detail).into_unsent();
            views.on_report(0, Err(error), START);
            assert!(!views.is_down(0), "{code} {detail}");
        }
    }

    #[test]
    fn first_sentinel_that_knows_moves_the_client_once() {
        for (before, after) in [(Some(4), Some(5)), (Some(0), Some(1)), (None, None)] {
            let mut views = connected(before);
            assert_eq!(says(&mut views, 2, 2, after), Some(server(2)));
            assert_eq!(says(&mut views, 0, 1, before), None, "one that lags");
            assert_eq!(says(&mut views, 1, 2, after), None);
            assert_eq!(views.lookup(START), found(2));
        }
    }

    #[test]
    fn stray_sentinel_is_outvoted() {
        for (epoch, stray) in [(0, 0), (4, 0), (4, 4)] {
            let mut views = connected(epoch);
            assert_eq!(says(&mut views, 2, 2, stray), None);
            assert_eq!((views.lookup(START), views.begin_check()), (found(1), None));
        }
        let mut views = connected(0);
        says(&mut views, 2, 2, 0);
        assert_eq!(says(&mut views, 1, 2, 0), Some(server(2)), "a majority");
    }

    #[test]
    fn tie_keeps_a_connected_client_and_admits_no_new_one() {
        let mut views = SentinelViews::new("main".into(), 3, TIMEOUT);
        says(&mut views, 0, 1, 0);
        says(&mut views, 1, 2, 0);
        assert_eq!(views.lookup(START + TIMEOUT), PrimaryLookup::Wait(Timestamp::NEVER));
        assert!(views.tie().unwrap().is_transient());
        says(&mut views, 2, 1, 0);
        assert_eq!(views.lookup(START), found(1));
        assert_eq!(says(&mut views, 2, 3, 0), None);
        assert_eq!((views.lookup(START), views.tie()), (found(1), None));
    }

    #[test]
    fn tie_stops_only_a_client_that_has_heard_one_side() {
        let mut seconded = SentinelViews::new("main".into(), 2, TIMEOUT);
        (0..2).for_each(|index| _ = says(&mut seconded, index, 1, 0));
        assert_eq!(seconded.lookup(START), found(1));
        says(&mut seconded, 1, 2, 0);
        assert!(seconded.check_undisputed().is_ok());

        let ends: [fn(&mut SentinelViews); 4] = [
            |views| _ = says(views, 1, 1, 0),
            |views| fails(views, 1),
            |views| _ = says(views, 2, 1, 0),
            |views| assert_eq!(says(views, 2, 2, 0), Some(server(2))),
        ];
        for end_dispute in ends {
            let mut views = SentinelViews::new("main".into(), 3, TIMEOUT);
            (1..3).for_each(|index| fails(&mut views, index));
            says(&mut views, 0, 1, 0);
            assert_eq!((views.lookup(START), views.check_undisputed()), (found(1), Ok(())));
            says(&mut views, 1, 2, 0);
            let error = views.check_undisputed().unwrap_err();
            assert!(error.is_transient() && error.to_string().contains("correct the sentinel"));
            end_dispute(&mut views);
            assert_eq!(views.check_undisputed(), Ok(()));
        }
    }

    #[test]
    fn lone_sentinel_needs_a_higher_epoch_or_a_failed_primary() {
        let mut service = SentinelViews::new("main".into(), 1, TIMEOUT);
        says(&mut service, 0, 1, 4);
        assert_eq!(service.lookup(START), found(1));
        let mut survivor = connected(4);
        (1..3).for_each(|index| fails(&mut survivor, index));
        for mut views in [service, survivor] {
            assert_eq!(says(&mut views, 0, 2, 0), None);
            assert_eq!((views.begin_check(), views.begin_check()), (Some(server(1)), None));
            assert_eq!(checks(&mut views, 1, false, 0), None);
            assert_eq!((views.lookup(START), views.begin_check()), (found(1), Some(server(1))));
            assert_eq!(checks(&mut views, 1, true, 1), None);
            assert_eq!(checks(&mut views, 1, true, 11), Some(server(2)));
            assert_eq!(says(&mut views, 0, 3, 1), Some(server(3)), "a planned failover");
            assert_eq!(says(&mut views, 0, 2, 0), None, "one that lags");
            for secs in [20, 40] {
                assert_eq!(checks(&mut views, 2, true, secs), None, "a former primary");
            }
        }
    }

    #[test]
    fn short_faults_of_a_disputed_primary_move_nobody() {
        let mut views = disputed();
        for (fails, secs) in [(true, 0), (true, 9), (false, 10), (true, 11), (true, 20)] {
            assert_eq!(checks(&mut views, 1, fails, secs), None, "after {secs} s");
            assert_eq!(says(&mut views, 0, 2, 0), None);
        }
        says(&mut views, 0, 1, 0);
        says(&mut views, 0, 2, 0);
        assert_eq!(checks(&mut views, 1, true, 60), None, "another dispute");
        assert_eq!(says(&mut views, 0, 2, 0), None);
        assert_eq!(checks(&mut views, 1, true, 70), Some(server(2)));
    }

    #[test]
    fn corrected_sentinel_leads_back_unless_the_move_was_proven() {
        let moved = || {
            let mut views = disputed();
            checks(&mut views, 1, true, 0);
            assert_eq!(checks(&mut views, 1, true, 10), Some(server(2)));
            assert_eq!(says(&mut views, 0, 2, 0), None);
            views
        };
        let mut views = moved();
        assert_eq!(says(&mut views, 0, 3, 0), None, "a third server");
        assert_eq!(says(&mut views, 0, 1, 0), Some(server(1)));
        assert_eq!(says(&mut views, 0, 2, 0), None, "it strays again");
        let mut views = moved();
        says(&mut views, 0, 2, 1);
        assert_eq!(says(&mut views, 0, 1, 0), None, "an outdated file");
    }

    #[test]
    fn each_dispute_is_told_once_and_a_failover_is_none() {
        let dispute = |sentinel| Some(Dispute { sentinel, named: server(2), primary: server(1) });
        let mut views = disputed();
        for _ in 0..2 {
            assert_eq!((views.take_dispute(), views.take_dispute()), (dispute(0), None));
            says(&mut views, 0, 1, 0);
            assert_eq!(views.take_dispute(), None);
            says(&mut views, 0, 2, 0);
        }
        let mut views = connected(0);
        says(&mut views, 1, 2, 0);
        assert_eq!(views.take_dispute(), None, "it is outvoted");
        says(&mut views, 2, 3, 0);
        assert_eq!(views.take_dispute(), dispute(1), "a tie");
        says(&mut views, 2, 3, 1);
        assert_eq!(views.dispute(), None, "two sentinels lag");
    }

    #[test]
    fn client_never_returns_to_a_replaced_primary() {
        let mut views = connected(4);
        says(&mut views, 2, 2, 5);
        fails(&mut views, 2);
        assert_eq!(says(&mut views, 0, 1, 4), None);
        assert_eq!(views.lookup(START), found(2));
    }

    #[test]
    fn sentinels_that_were_set_up_anew_are_followed() {
        let mut views = connected(4);
        fails(&mut views, 2);
        assert_eq!(says(&mut views, 0, 3, 0), None, "another one still knows better");
        assert_eq!(says(&mut views, 1, 3, 0), Some(server(3)));
    }

    #[test]
    fn sentinel_that_is_retired_last_does_not_outrank_the_new_ones() {
        let mut views = connected(4);
        says(&mut views, 0, 3, 0);
        assert_eq!(says(&mut views, 1, 3, 0), None, "another one still knows better");
        fails(&mut views, 2);
        assert_eq!(says(&mut views, 0, 3, 0), Some(server(3)));
    }

    #[test]
    fn epoch_of_a_dead_sentinel_does_not_outrank_those_that_tell_none() {
        let mut views = connected(None);
        says(&mut views, 2, 1, 4);
        fails(&mut views, 2);
        assert_eq!(says(&mut views, 0, 2, None), Some(server(2)));
    }

    #[test]
    fn failover_after_a_restart_of_one_sentinel_is_not_forgotten() {
        let mut views = connected(4);
        says(&mut views, 0, 1, 0);
        assert_eq!(says(&mut views, 2, 2, 5), Some(server(2)));
        fails(&mut views, 2);
        assert_eq!(says(&mut views, 1, 1, 4), None);
    }

    #[test]
    fn first_lookup_waits_briefly_for_a_majority() {
        let alone = || {
            let mut views = SentinelViews::new("main".into(), 3, TIMEOUT);
            says(&mut views, 0, 1, 4);
            assert_eq!(views.lookup(START), PrimaryLookup::Wait(START + TIMEOUT / 4));
            views
        };
        assert_eq!(alone().lookup(START + TIMEOUT / 4), found(1));
        let mut views = alone();
        assert_eq!(says(&mut views, 1, 2, 5), None, "no connection is to be moved");
        assert_eq!(views.lookup(START), found(2));
    }

    #[test]
    fn new_connection_needs_a_recent_answer() {
        let mut views = connected(4);
        assert_eq!(views.lookup(START + SENTINEL_INTERVAL), found(1));
        assert_eq!(views.lookup(START + MAX_AGE), PrimaryLookup::Wait(Timestamp::NEVER));
        let kind = |views: &mut SentinelViews| match views.lookup(START) {
            PrimaryLookup::Ready(Err(error)) => error.kind(),
            other => panic!("{other:?}"),
        };
        (0..3).for_each(|index| _ = views.on_report(index, Ok(None), START));
        assert_eq!(kind(&mut views), BackendErrorKind::Config);
        fails(&mut views, 1);
        assert_eq!(kind(&mut views), BackendErrorKind::Unreachable);
    }
}
