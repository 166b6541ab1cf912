//! The rule of [`Confirm::connected_of`](crate::Confirm::connected_of): when fewer than all replicas confirm a write.

use super::{cluster::topology::Address, sentinel::PrimaryView};

/// What a write needs besides the acknowledgements that it has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lacking {
    /// It counts.
    Nothing,
    /// It counts if the sentinels [vouch](Vouching) for the primary.
    Sentinels,
    /// It does not count, because it needs this number of acknowledgements.
    Replicas(u32),
}

impl Lacking {
    /// Judges a write to a primary with `all` replicas, of which `connected` were connected when `acked` had the write.
    #[must_use]
    pub fn of(all: u32, connected: u32, acked: u32) -> Self {
        match connected.max(1) {
            required if acked < required => Self::Replicas(required),
            _ if acked < all => Self::Sentinels,
            _ => Self::Nothing,
        }
    }
}

/// The answer of one sentinel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Testimony {
    /// The primary that it names.
    pub view: PrimaryView,
    /// The server that it takes for dead, or is replacing. From a promotion to the end of that failover, it is the old primary.
    pub doubted: Option<Address>,
}

/// The questions to all sentinels whether the primary is still in office, and their answers.
///
/// A replica may be missing because it has been promoted. The others follow the old primary for another second, and acknowledge
/// writes that they discard later. In that second, only the sentinel that leads the failover knows of it. So a majority is not
/// enough: every sentinel that can be reached has a veto, and its answer is awaited.
///
/// Callers share questions, but only those that were sent after their write. Otherwise: a sentinel vouches, a failover begins, the
/// replica is promoted, another one acknowledges the write, and the earlier answer confirms it.
#[derive(Debug)]
pub struct Vouching {
    /// The number of the latest request. A question serves all requests up to the one at which it was sent.
    requested: u64,
    /// For each sentinel, the last request that it has served, and its answer if it gave one.
    answers: Vec<(u64, Option<Testimony>)>,
}

impl Vouching {
    /// Creates the state of `count` sentinels.
    #[must_use]
    pub fn new(count: usize) -> Self {
        Self { requested: 0, answers: vec![(0, None); count] }
    }

    /// Requests new answers, and returns the number of the request.
    pub const fn request(&mut self) -> u64 {
        self.requested += 1;
        self.requested
    }

    /// Returns the request for which sentinel number `index` must be asked now, if there is one.
    #[must_use]
    pub fn due(&self, index: usize) -> Option<u64> {
        (self.answers[index].0 < self.requested).then_some(self.requested)
    }

    /// Takes the answer to a question that was sent after [`Vouching::due`] had returned `request`.
    pub fn on_answer(&mut self, index: usize, request: u64, answer: Option<Testimony>) {
        self.answers[index] = (request, answer);
    }

    /// Returns whether the sentinels vouch for `primary`; `None` while an answer to `request` must be awaited.
    ///
    /// A sentinel that `is_down` is awaited only for a majority. It often dies with a server, and would delay every call.
    #[must_use]
    pub fn verdict(
        &self,
        request: u64,
        primary: &Address,
        is_down: impl Fn(usize) -> bool,
    ) -> Option<bool> {
        let fresh = self.answers.iter().filter(|(served, _)| *served >= request);
        let heard: Vec<_> = fresh.filter_map(|(_, answer)| answer.as_ref()).collect();
        if heard.iter().any(|it| it.doubted.as_ref() == Some(primary)) {
            return Some(false);
        }
        let has_majority = heard.len() * 2 > self.answers.len();
        let is_awaited =
            |index: usize| self.answers[index].0 < request && !(has_majority && is_down(index));
        if (0..self.answers.len()).any(is_awaited) {
            return None;
        }
        let highest = heard.iter().map(|it| it.view.epoch).max();
        let mut leaders = heard.iter().filter(|it| Some(it.view.epoch) == highest);
        Some(has_majority && leaders.all(|it| it.view.address == *primary))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server(port: u16) -> Address {
        Address::new("h", port)
    }

    fn names(port: u16, epoch: u64, doubted: Option<u16>) -> Option<Testimony> {
        let view = PrimaryView { address: server(port), epoch: Some(epoch) };
        Some(Testimony { view, doubted: doubted.map(server) })
    }

    /// Returns the verdict on server 1 after the first sentinels of three have answered.
    fn verdict(answers: &[Option<Testimony>], is_last_down: bool) -> Option<bool> {
        let mut vouching = Vouching::new(3);
        let request = vouching.request();
        for (index, answer) in answers.iter().enumerate() {
            vouching.on_answer(index, request, answer.clone());
        }
        vouching.verdict(request, &server(1), |index| is_last_down && index == 2)
    }

    #[test]
    fn all_connected_replicas_must_acknowledge_and_at_least_one() {
        for (connected, acked, lacking) in [
            (2, 2, Lacking::Nothing),
            (3, 3, Lacking::Nothing),
            (3, 2, Lacking::Replicas(3)),
            (2, 1, Lacking::Replicas(2)),
            (1, 1, Lacking::Sentinels),
            (1, 0, Lacking::Replicas(1)),
            (0, 0, Lacking::Replicas(1)),
        ] {
            assert_eq!(Lacking::of(2, connected, acked), lacking, "{acked} of {connected}");
        }
    }

    #[test]
    fn one_sentinel_has_a_veto_that_is_awaited() {
        let agrees = || names(1, 4, None);
        assert_eq!(verdict(&[agrees(), agrees()], false), None);
        assert_eq!(verdict(&[agrees(), agrees(), agrees()], false), Some(true));
        assert_eq!(verdict(&[agrees(), agrees(), names(1, 4, Some(1))], true), Some(false));
        assert_eq!(verdict(&[names(1, 4, Some(1))], false), Some(false));
    }

    #[test]
    fn majority_must_answer() {
        let agrees = || names(1, 4, None);
        assert_eq!(verdict(&[agrees(), agrees(), None], false), Some(true));
        assert_eq!(verdict(&[agrees(), agrees()], true), Some(true));
        assert_eq!(verdict(&[agrees(), None], true), None);
        assert_eq!(verdict(&[agrees(), None, None], false), Some(false));
    }

    #[test]
    fn highest_epoch_must_name_the_primary() {
        let verdict = |last| verdict(&[names(1, 4, None), names(1, 4, None), last], false);
        assert_eq!(verdict(names(2, 5, None)), Some(false));
        assert_eq!(verdict(names(2, 4, None)), Some(false));
        assert_eq!(verdict(names(2, 3, Some(2))), Some(true), "one that lags");
        assert_eq!(verdict(names(1, 5, Some(2))), Some(true), "it still moves other replicas");
    }

    #[test]
    fn question_from_before_a_write_does_not_vouch_for_it() {
        let mut vouching = Vouching::new(1);
        assert_eq!(vouching.due(0), None);
        let (first, second) = (vouching.request(), vouching.request());
        let asked = vouching.due(0).unwrap();
        let late = vouching.request();
        vouching.on_answer(0, asked, names(1, 4, None));
        let verdicts = [first, second, late].map(|it| vouching.verdict(it, &server(1), |_| false));
        assert_eq!((verdicts, vouching.due(0)), ([Some(true), Some(true), None], Some(late)));
    }
}
