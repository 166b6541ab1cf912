//! The words of remedies that change a server.
//!
//! Each change is made twice. A restart undoes a command, and a file alone takes a restart, which
//! erases a server without persistence. No change is replicated.

/// Returns the remedy that applies `settings`, each of which stands in backticks.
pub(super) fn set(settings: &str) -> String {
    format!("set {settings} on each server, by `CONFIG SET` and in its configuration file")
}

/// Returns the remedy that adds ACL `rules`. A running client remembers what it was refused.
pub(super) fn grant(rules: &str) -> String {
    format!(
        "grant the user `{rules}` on each server, by `ACL SETUSER` and in its ACL or \
         configuration file; then restart the clients"
    )
}

/// Returns the remedy that lets sentinels promote any replica. One with the priority 0 has not been
/// examined, and may have that priority because it is unfit.
pub(super) fn equal_priorities() -> String {
    format!(
        "check that each replica has the primary's persistence, users and modules; then {}. \
         The sentinels notice that within 10 s",
        set("`replica-priority 100`")
    )
}
