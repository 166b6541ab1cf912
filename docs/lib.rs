//! The code blocks of the READMEs, of the book and of the attributes' pages, as documentation tests.
//!
//! The blocks in `tutorial/` form one project, which `tests/packages` builds, tests and deploys.
//! A block that is marked `rs` is an excerpt of a test, with which `cargo tidy` compares it.

// Readers copy these blocks, and rustdoc hides these warnings by default.
#![doc(test(attr(allow(unused), deny(deprecated, unused_must_use))))]

#[doc = include_str!("../README.md")]
mod readme {}

#[cfg(doctest)]
#[doc = include_str!("../tairlock/README.md")]
mod readme_tairlock {}

#[cfg(doctest)]
#[doc = include_str!("../tairlock-sync/README.md")]
mod readme_tairlock_sync {}

#[cfg(doctest)]
#[doc = include_str!("../tairlock-macros/README.md")]
mod readme_tairlock_macros {}

#[cfg(doctest)]
#[doc = include_str!("../integrations/axum/README.md")]
mod readme_axum {}

#[cfg(doctest)]
#[doc = include_str!("../integrations/actix/README.md")]
mod readme_actix {}

#[cfg(doctest)]
#[doc = include_str!("../integrations/tower/README.md")]
mod readme_tower {}

#[cfg(doctest)]
#[doc = include_str!("../tairlock-macros/src/docs/distributed_lock.md")]
mod attribute_distributed_lock {}

#[cfg(doctest)]
#[doc = include_str!("../tairlock-macros/src/docs/optimistic_retry.md")]
mod attribute_optimistic_retry {}

#[cfg(doctest)]
#[doc = include_str!("../tairlock-macros/src/docs/run_once.md")]
mod attribute_run_once {}

#[cfg(doctest)]
#[doc = include_str!("design/expansions.md")]
mod design_expansions {}

#[cfg(doctest)]
#[doc = include_str!("design/expansions.snap")]
mod further_expansions {}

#[cfg(doctest)]
#[doc = include_str!("guide/failovers.md")]
mod guide_failovers {}

#[cfg(doctest)]
#[doc = include_str!("guide/fences.md")]
mod guide_fences {}

#[cfg(doctest)]
#[doc = include_str!("guide/handlers.md")]
mod guide_handlers {}

#[cfg(doctest)]
#[doc = include_str!("guide/hosted-servers.md")]
mod guide_hosted_servers {}

#[cfg(doctest)]
#[doc = include_str!("guide/idempotency.md")]
mod guide_idempotency {}

#[cfg(doctest)]
#[doc = include_str!("guide/locks.md")]
mod guide_locks {}

#[cfg(doctest)]
#[doc = include_str!("guide/migration.md")]
mod guide_migration {}

#[cfg(doctest)]
#[doc = include_str!("guide/once.md")]
mod guide_once {}

#[cfg(doctest)]
#[doc = include_str!("guide/operations.md")]
mod guide_operations {}

#[cfg(doctest)]
#[doc = include_str!("guide/semaphores.md")]
mod guide_semaphores {}

#[cfg(doctest)]
#[doc = include_str!("guide/setup.md")]
mod guide_setup {}

#[cfg(doctest)]
#[doc = include_str!("guide/testing.md")]
mod guide_testing {}

#[cfg(doctest)]
#[doc = include_str!("guide/updates.md")]
mod guide_updates {}

#[doc = include_str!("reference/observability.md")]
mod reference_observability {}
