//! [`Election::run_while_leader`]: a body that runs on one machine at a time.

use super::Election;
use crate::{Error, Term, driver::gate};

impl Election {
    /// Runs `body` while this candidate leads, and returns its output. After a lost term, it waits for the next one and runs
    /// `body` again.
    ///
    /// Blocks until this candidate leads, then calls `body` with the term. No thread can be interrupted, so the body must
    /// return when [`Term::is_held`] is `false`. Its output is dropped then. When the body ends, the candidate resigns.
    ///
    /// ```
    /// # fn main() -> Result<(), tairlock_sync::Error> {
    /// let client = tairlock_sync::Client::in_memory();
    /// let election = client.election("scheduler");
    /// let jobs = election.run_while_leader(|term| {
    ///     println!("leading in term {}", term.number());
    ///     3 // a scheduler would loop while `term.is_held()`
    /// });
    /// assert_eq!(jobs?, 3);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// The errors of [`Election::campaign`]. [`Error::Closed`] also if the client is closed or shut down while the body runs.
    pub fn run_while_leader<T>(&self, mut body: impl FnMut(Term) -> T) -> Result<T, Error> {
        gate(|| {
            loop {
                let guard = self.campaign()?;
                guard.lease().keep_key()?;
                let output = body(guard.term().clone());
                let is_held = guard.is_held();
                // If it fails, the term ends with its TTL.
                _ = guard.resign();
                if is_held {
                    return Ok(output);
                }
            }
        })
    }
}
