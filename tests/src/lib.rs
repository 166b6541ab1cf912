//! The fixtures of tairlock's tests: real servers, and a proxy in front of them that injects faults.

pub mod binaries;
pub mod cancel_at;
pub mod conformance;
pub mod deployment;
pub mod differential;
pub mod documented;
pub mod driver;
pub mod exchange;
pub mod hosted;
pub mod jobs;
pub mod own_server;
mod process;
pub mod program;
pub mod proxy;
pub mod real_time;
pub mod resp;
pub mod server;
pub mod tair_instance;
pub mod targets;
pub mod test_server;
pub mod trials;

pub use proxy::Proxy;
pub use server::Server;

/// The time after which a test gives up an event. It only ends a test that hangs, so it is far longer than any event takes,
/// also on a busy machine.
pub const HANG_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(120);

/// The connect and response timeout of a client whose timeouts are not the subject of its test.
pub const LONG_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(20);
