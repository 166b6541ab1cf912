//! The code blocks of the README, of the book and of the attributes' pages, as documentation tests.
//!
//! The blocks in `tutorial/` form one project, which `tests/packages` builds, tests and deploys.

// Readers copy these blocks, and rustdoc hides this warning by default.
#![doc(test(attr(allow(unused), deny(unused_must_use))))]

#[doc = include_str!("../README.md")]
mod readme {}

#[cfg(doctest)]
#[doc = include_str!("../tairlock-macros/src/docs/distributed_lock.md")]
mod attribute_distributed_lock {}

#[cfg(doctest)]
#[doc = include_str!("../tairlock-macros/src/docs/distributed_lock_expansions.md")]
mod attribute_distributed_lock_expansions {}

#[cfg(doctest)]
#[doc = include_str!("../tairlock-macros/src/docs/optimistic_retry.md")]
mod attribute_optimistic_retry {}

#[cfg(doctest)]
#[doc = include_str!("../tairlock-macros/src/docs/optimistic_retry_expansions.md")]
mod attribute_optimistic_retry_expansions {}

#[cfg(doctest)]
#[doc = include_str!("../tairlock-macros/src/docs/run_once.md")]
mod attribute_run_once {}

#[doc = include_str!("introduction.md")]
mod introduction {}

#[doc = include_str!("guide/locks.md")]
mod guide_locks {}

#[doc = include_str!("guide/updates.md")]
mod guide_updates {}

#[doc = include_str!("guide/once.md")]
mod guide_once {}

#[doc = include_str!("guide/waiting.md")]
mod guide_waiting {}

#[doc = include_str!("guide/read-write-locks.md")]
mod guide_read_write_locks {}

#[doc = include_str!("guide/semaphores.md")]
mod guide_semaphores {}

#[doc = include_str!("guide/fences.md")]
mod guide_fences {}

#[doc = include_str!("guide/elections.md")]
mod guide_elections {}

#[doc = include_str!("guide/passing-on.md")]
mod guide_passing_on {}

#[doc = include_str!("guide/replicas-and-quorums.md")]
mod guide_replicas_and_quorums {}

#[doc = include_str!("guide/cluster-and-sentinel.md")]
mod guide_cluster_and_sentinel {}

#[doc = include_str!("guide/hosted-servers.md")]
mod guide_hosted_servers {}

#[doc = include_str!("guide/runtimes.md")]
mod guide_runtimes {}

#[doc = include_str!("guide/sharing-locks.md")]
mod guide_sharing_locks {}

#[doc = include_str!("guide/testing.md")]
mod guide_testing {}

#[doc = include_str!("guide/web-programs.md")]
mod guide_web_programs {}

#[doc = include_str!("guide/operations.md")]
mod guide_operations {}

#[doc = include_str!("guide/migration.md")]
mod guide_migration {}

#[doc = include_str!("guide/troubleshooting.md")]
mod guide_troubleshooting {}

#[doc = include_str!("reference/options.md")]
mod reference_options {}

#[doc = include_str!("reference/addresses.md")]
mod reference_addresses {}

#[doc = include_str!("reference/defaults.md")]
mod reference_defaults {}

#[doc = include_str!("reference/errors.md")]
mod reference_errors {}

#[doc = include_str!("reference/servers.md")]
mod reference_servers {}

#[doc = include_str!("reference/features.md")]
mod reference_features {}

#[doc = include_str!("reference/observability.md")]
mod reference_observability {}

#[doc = include_str!("reference/reliability.md")]
mod reference_reliability {}

#[doc = include_str!("reference/connections.md")]
mod reference_connections {}
