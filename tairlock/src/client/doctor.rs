//! [`Client::check_health`] and [`Client::doctor`]: the state of a deployment.

use std::time::Duration;

use tairlock_core::{
    doctor::Report,
    driver::{check_health, doctor},
};

use crate::{
    Client, Error,
    driver::{complete, report},
};

impl Client {
    /// Checks within `timeout` that this client can get a lock now. Use it for a readiness probe.
    ///
    /// The check acquires and releases a lock of its own, with the client's `confirm`. That takes two round trips, and more
    /// with `confirm`. In a cluster it does so on every primary, and fails if one of them fails. Of a quorum, enough servers must
    /// agree. The check has no span, and counts only in `tairlock_health_checks_total`.
    ///
    /// The key begins with the client's prefix and `tairlock:probe:`, so the server's user needs access to such keys.
    ///
    /// Do not use it for a liveness probe: a restart does not repair the server, and it interrupts work that is under way.
    ///
    /// ```
    /// # #[tokio::main] async fn main() {
    /// # use std::time::Duration;
    /// let client = tairlock::Client::in_memory();
    /// assert!(client.check_health(Duration::from_secs(1)).await.is_ok());
    /// client.close().await;
    /// assert!(client.check_health(Duration::from_secs(1)).await.is_err());
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Backend`] if a server is unreachable, too slow, or refuses writes (`OOM`, `NOREPLICAS`, `READONLY`);
    /// [`Error::NoQuorum`] and [`Error::NotReplicated`] as for an acquire; [`Error::Closed`] once the client has begun to shut
    /// down; [`Error::Config`] if `timeout` is zero.
    ///
    /// # Cancel safety
    /// A check that is dropped, like one that fails, may leave its key. That key expires after 10 s, and delays no other check.
    pub async fn check_health(&self, timeout: Duration) -> Result<(), Error> {
        report(complete(&self.inner().state.clock, check_health(self.inner(), timeout)).await)
    }

    /// Reports what the server will not do for this client, what a crash or a failover can take from its locks, and the
    /// remedies.
    ///
    /// The doctor reads the server's settings by `INFO` and `CONFIG GET`, and names those that this client's user may not
    /// see. Of a quorum, all servers are examined. It then takes, renews and releases a lock with this client's `confirm`,
    /// and tries each other feature once. That takes about 35 round trips.
    ///
    /// If the client's `confirm` is missing or does not fit the replicas, the findings about `settings` have the value to copy.
    ///
    /// In a cluster, the doctor does this for every primary, and each finding names the primaries that it concerns. If the client was
    /// given one node by `redis://`, only that node is examined, and a notice says so.
    ///
    /// The trial uses keys that begin with the client's prefix and `tairlock:probe:`, and deletes them.
    ///
    /// ```
    /// # #[tokio::main] async fn main() -> Result<(), tairlock::Error> {
    /// let report = tairlock::Client::in_memory().doctor().await?;
    /// assert!(report.is_sound());
    /// println!("{report}"); // a table
    /// for finding in &report.findings {
    ///     println!("{}: {}", finding.severity, finding.remedy);
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`Error::Backend`] if the server cannot be reached; [`Error::Closed`] after [`Client::close`].
    ///
    /// # Cancel safety
    /// A dropped future may leave keys of the trial, which expire by themselves.
    pub async fn doctor(&self) -> Result<Report, Error> {
        report(complete(&self.inner().state.clock, doctor(self.inner())).await)
    }
}
