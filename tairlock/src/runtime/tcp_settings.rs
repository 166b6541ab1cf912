//! The user's TCP settings, for sockets that redis-rs does not open.

use redis::io::tcp::{TcpSettings, socket2::Socket};
use tairlock_core::driver::redis::LINGER;

/// Applies all settings. redis-rs does not expose the linger time, but the core always sets the same.
pub(crate) fn apply(settings: &TcpSettings, socket: &Socket) -> std::io::Result<()> {
    socket.set_tcp_nodelay(settings.nodelay())?;
    socket.set_linger(Some(LINGER))?;
    if let Some(keepalive) = settings.keepalive() {
        socket.set_tcp_keepalive(keepalive)?;
    }
    #[cfg(any(target_os = "android", target_os = "fuchsia", target_os = "linux"))]
    socket.set_tcp_user_timeout(settings.user_timeout())?;
    Ok(())
}

/// Returns whether [`apply`] covers everything that is set, including options of later versions of redis-rs.
#[cfg(feature = "tokio")]
pub(crate) fn can_apply(settings: &TcpSettings) -> bool {
    let mut known = TcpSettings::default().set_nodelay(settings.nodelay()).set_linger_time(LINGER);
    if let Some(keepalive) = settings.keepalive() {
        known = known.set_keepalive(keepalive.clone());
    }
    #[cfg(any(target_os = "android", target_os = "fuchsia", target_os = "linux"))]
    if let Some(timeout) = settings.user_timeout() {
        known = known.set_user_timeout(timeout);
    }
    // The type has no `PartialEq`.
    format!("{known:?}") == format!("{settings:?}")
}

#[cfg(test)]
#[cfg(feature = "tokio")]
mod tests {
    use std::time::Duration;

    use redis::io::tcp::socket2::{Domain, TcpKeepalive, Type};

    use super::*;

    #[test]
    fn settings_are_applied_or_left_to_redis_rs() {
        let settings = TcpSettings::default().set_nodelay(true).set_keepalive(TcpKeepalive::new());
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
        apply(&settings, &socket).expect("valid settings");
        assert!(socket.tcp_nodelay().expect("an option") && socket.keepalive().expect("an option"));
        assert_eq!(socket.linger().expect("an option"), Some(Duration::ZERO));
        assert!(can_apply(&settings.clone().set_linger_time(LINGER)));
        assert!(!can_apply(&settings.set_linger_time(Duration::from_secs(1))));
    }
}
