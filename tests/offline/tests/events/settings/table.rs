//! The decisions: which setting of a client reaches which feature.

/// A column of the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Setting {
    Prefix,
    Label,
    ResponseTimeout,
    FenceRetention,
    /// A stated `confirm`.
    Confirm,
    /// No word about `confirm`.
    DefaultConfirm,
    /// The default with `confirm_writes(false)`.
    SparedWrites,
    /// The `confirm` of an enclosing run, on a client that has switched it off.
    ConfirmOfRun,
    Ttl,
}

impl Setting {
    /// Returns whether its effect is that a call fails without the replica.
    pub(super) const fn confirms(self) -> bool {
        matches!(
            self,
            Self::Confirm | Self::DefaultConfirm | Self::SparedWrites | Self::ConfirmOfRun
        )
    }
}

/// The columns, each with its method of the builder.
pub(super) const SETTINGS: [(Setting, &str); 9] = [
    (Setting::Prefix, "prefix"),
    (Setting::Label, "label"),
    (Setting::ResponseTimeout, "response_timeout"),
    (Setting::FenceRetention, "fence_retention"),
    (Setting::Confirm, "confirm"),
    (Setting::DefaultConfirm, "confirm"),
    (Setting::SparedWrites, "confirm_writes"),
    (Setting::ConfirmOfRun, "confirm"),
    (Setting::Ttl, "ttl"),
];

/// The methods of the builder that choose, open or use connections. All features share those, so
/// none can miss such a setting.
pub(super) const OF_CONNECTIONS: &str = "accept_eviction address_map \
    build build_lazy certificates cluster \
    cluster_clients command_set connect_timeout connection connection_manager credentials env \
    in_memory in_memory_with pool pool_size quorum quorum_clients quorum_size redis_client \
    sentinel sentinel_clients sentinel_credentials tls_name url wait_mode";

/// The calls that begin or end a client, or that only wait.
pub(super) const NO_FEATURES: &str = "Client::close Client::connect Client::from_env \
    Client::shutdown Lease::lost Leases::lost LockGuard::lost WriteGuard::lost";

const Y: bool = true;
const N: bool = false;

macro_rules! table {
    ($($feature:ident $cells:tt $calls:literal)*) => {
        /// A row of the table.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(super) enum Feature { $($feature),* }

        /// Each feature, whether it obeys each of the [`SETTINGS`], and the calls that it stands for.
        pub(super) const ROWS: &[(Feature, [bool; SETTINGS.len()], &str)] =
            &[$((Feature::$feature, $cells, $calls)),*];
    };
}

// A release or a downgrade that a failover loses only keeps others out, so none is confirmed.
// The health check passes in a pause, which ends by itself.
table! {
    Lock            [Y, Y, Y, Y, Y, Y, Y, N, Y] "Lock::acquire Lock::try_acquire"
    LockAll         [Y, Y, Y, Y, Y, Y, Y, N, Y] "LockAll::acquire LockAll::try_acquire"
    Reader          [Y, Y, Y, Y, Y, Y, Y, N, Y] "RwLock::read RwLock::try_read"
    Writer          [Y, Y, Y, Y, Y, Y, Y, N, Y] "RwLock::write RwLock::try_write"
    Permit          [Y, Y, Y, Y, Y, Y, Y, N, Y] "Semaphore::acquire Semaphore::acquire_many Semaphore::try_acquire Semaphore::try_acquire_many"
    Election        [Y, Y, Y, Y, Y, Y, Y, N, Y] "Election::campaign Election::run_while_leader"
    Extension       [Y, N, Y, N, Y, Y, Y, N, N] "LockGuard::extend WriteGuard::extend"
    Resumption      [Y, Y, Y, N, Y, Y, Y, N, Y] "Client::resume Client::resume_writer Lock::resume"
    Downgrade       [Y, Y, Y, N, N, N, N, N, N] "WriteGuard::downgrade"
    Release         [Y, N, Y, N, N, N, N, N, N] "LockGuard::release LockGuards::release WriteGuard::release TermGuard::resign"
    ForceRelease    [Y, N, Y, N, N, N, N, N, N] "Client::force_release Client::force_release_holder"
    Inspection      [Y, N, Y, N, N, N, N, N, N] "Client::inspect Client::status Client::waiters Election::leader LeaderObserver::next RwLock::holders Semaphore::holders"
    Resize          [Y, N, Y, N, Y, Y, N, Y, N] "Semaphore::resize"
    Read            [Y, N, Y, N, N, N, N, N, N] "Versioned::read Values::read Fenced::get Once::status UnknownRuns::next_page"
    Create          [Y, N, Y, N, Y, Y, N, Y, N] "Versioned::create"
    Overwrite       [Y, N, Y, N, Y, Y, N, Y, N] "Versioned::overwrite"
    CompareAndSet   [Y, N, Y, N, Y, Y, N, Y, N] "Versioned::compare_and_set"
    Remove          [Y, N, Y, N, Y, Y, N, Y, N] "Versioned::remove"
    Update          [Y, N, Y, N, Y, Y, N, Y, N] "Versioned::update Versioned::update_or"
    UnchangedUpdate [Y, N, Y, N, Y, Y, N, Y, N] "Versioned::update_option"
    MultiKeyUpdate  [Y, N, Y, N, Y, Y, N, Y, N] "Values::update"
    GuardedUpdate   [Y, N, Y, N, Y, Y, N, Y, N] "Values::update"
    FencedWrite     [Y, N, Y, N, Y, Y, N, Y, N] "Fenced::set"
    Once            [Y, Y, Y, N, Y, Y, Y, N, Y] "Once::run Once::try_run"
    Reconciliation  [Y, Y, Y, N, Y, Y, Y, N, Y] "Once::forget Once::forget_run Once::resolve_run UnknownRun::forget UnknownRun::resolve"
    Request         [Y, Y, Y, N, Y, Y, Y, N, Y] ""
    HealthCheck     [Y, Y, Y, N, Y, N, N, N, N] "Client::check_health Client::doctor"
}
