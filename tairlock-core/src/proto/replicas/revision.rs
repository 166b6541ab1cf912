//! [`Revision`]: the requests by which a record learns from a poll or a wait.

use super::{
    Replicas,
    record::Evidence,
    request::{Answer, Request},
};
use crate::{Confirm, error::shortfall::Shortfall, time::Timestamp};

/// The number of stores that may find another client's text. After that, the copy stands in.
const MAX_STORES: u8 = 3;

/// Polls the server, checks it if the number would fall, and stores the record.
#[derive(Debug)]
pub struct Revision {
    /// The confirmation whose record this is.
    of: Confirm,
    /// The wait that has just ended on the same connection. Without one, the number does not fall.
    wait: Option<Evidence>,
    /// The number of replicas that a failure detector knows, if the record has presumed more.
    known: Option<u32>,
    check: Option<Result<(), Shortfall>>,
    /// The texts of the store under way.
    sent: (String, String),
    stores: u8,
}

impl Revision {
    /// Creates a poll of the default's record, for which any connection will do.
    #[must_use]
    pub fn of_default() -> Self {
        Self::new(Confirm::AUTOMATIC, None)
    }

    pub(super) fn new(of: Confirm, wait: Option<Evidence>) -> Self {
        Self { of, wait, known: None, check: None, sent: Default::default(), stores: 0 }
    }

    /// Creates the fall to the replicas that are `known` to a failure detector, which has just vouched for the primary.
    pub(super) fn down_to(of: Confirm, known: u32) -> Self {
        Self { known: Some(known), check: Some(Ok(())), ..Self::new(of, None) }
    }

    /// Takes the `answer` to the last request, and returns the next one; `None` at the end.
    pub fn advance(
        &mut self,
        replicas: &mut Replicas,
        answer: Option<Answer>,
        now: Timestamp,
    ) -> Option<Request> {
        let has_failure_detector = replicas.has_failure_detector();
        let is_applied = match answer {
            None => return Some(Request::Poll(self.of)),
            Some(Answer::Polled(Some(poll))) => {
                replicas.on_poll(self.of, poll);
                false
            }
            Some(Answer::Checked(check)) => {
                self.check = Some(check);
                true
            }
            Some(Answer::Stored(found)) => {
                let sent = std::mem::take(&mut self.sent);
                if replicas.number(self.of).on_store(sent, found, has_failure_detector, now) {
                    return self.finish(replicas);
                }
                false
            }
            Some(_) => return None,
        };
        let number = replicas.number(self.of);
        if !is_applied && let Some(wait) = self.wait {
            number.on_wait(wait);
        }
        let kept = number.kept(self.wait.unwrap_or_default()).min(self.known.unwrap_or(u32::MAX));
        match self.check {
            Some(Ok(())) => number.fall(kept),
            None if self.wait.is_some() => {
                if let Some(check) = number.check(kept, now) {
                    return Some(check);
                }
            }
            _ => {}
        }
        match number.store(self.of) {
            Some(Request::Store { of, expected, text }) if self.stores < MAX_STORES => {
                self.stores += 1;
                self.sent = (expected.clone(), text.clone());
                Some(Request::Store { of, expected, text })
            }
            _ => self.finish(replicas),
        }
    }

    /// The lower number counts only now, because another client may have heard from the replica
    /// meanwhile, which the store finds out.
    fn finish(&mut self, replicas: &mut Replicas) -> Option<Request> {
        let has_fallen =
            self.check.take().is_some_and(|it| replicas.number(self.of).on_checked(it));
        replicas.on_revised(self.of, has_fallen);
        None
    }
}
