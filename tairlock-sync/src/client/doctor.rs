//! [`Client::doctor`]: the diagnosis of a deployment.
// Made of `tairlock/src/client/doctor.rs` by `TWINS=overwrite cargo tidy`: edit it there.

use tairlock_core::{doctor::Report, driver::doctor};

use crate::{Client, Error, driver::complete};

impl Client {
    /// Reports what the server will not do for this client, what a crash or a failover can take from its locks, and the
    /// remedies.
    ///
    /// The doctor reads the server's settings by `INFO` and `CONFIG GET`, and names those that this client's user may not
    /// see. Of a quorum, all servers are examined. It then takes, renews and releases a lock with this client's `confirm`,
    /// and tries each other feature once. That takes about 35 round trips.
    ///
    /// The trial uses keys that begin with the client's prefix and `tairlock:probe:`, and deletes them.
    ///
    /// ```
    /// # fn main() -> Result<(), tairlock_sync::Error> {
    /// let report = tairlock_sync::Client::in_memory().doctor()?;
    /// assert!(report.is_sound());
    /// println!("{report}"); // a table
    /// for finding in &report.findings {
    ///     println!("{}: {}", finding.severity, finding.remedy);
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Backend`] if the server cannot be reached, and for a cluster, because each of its nodes must be examined
    /// by a client of its own; [`Error::Closed`] after [`Client::close`].
    pub fn doctor(&self) -> Result<Report, Error> {
        complete(&self.inner().state.clock, doctor(self.inner()))
    }
}
