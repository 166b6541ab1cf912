//! The socket options that keep the kernel from sending a request that the client has given up.

use std::time::Duration;

use redis::{Client, RedisResult, io::tcp::TcpSettings};

/// The linger time of every socket. With it, a socket that is closed sends nothing more.
pub const LINGER: Duration = Duration::ZERO;

/// Returns `client` with sockets that give up the requests that their callers have given up.
/// `shared` is the response timeout, if several callers share each socket.
///
/// Without that: an outage swallows an acquire, the client times out, and after the outage it
/// acquires and releases the lock on a new connection. The kernel has kept retransmitting the first
/// acquire, which now takes the lock for a whole TTL.
pub(super) fn with_socket_options(
    client: &Client,
    shared: Option<Duration>,
) -> RedisResult<Client> {
    let info = client.get_connection_info().clone();
    // redis-rs does not show whether the user has set a linger time.
    let mut settings = info.tcp_settings().clone().set_linger_time(LINGER);
    // A blocking socket is closed at its timeout. A user timeout would only fail a large write that
    // waits for a paused server.
    if let Some(timeout) = shared {
        settings = with_user_timeout(settings, timeout);
    }
    Client::open(info.set_tcp_settings(settings))
}

/// Sets `TCP_USER_TIMEOUT`, unless the user has. It ends a shared async socket, which stays open
/// until a new one has replaced it. It cannot replace the linger time, because its timer starts
/// only at the first retransmission.
#[cfg(any(target_os = "android", target_os = "fuchsia", target_os = "linux"))]
fn with_user_timeout(settings: TcpSettings, timeout: Duration) -> TcpSettings {
    // The kernel refuses more milliseconds than an `i32` has.
    let longest = Duration::from_millis(i32::MAX.unsigned_abs().into());
    let timeout = settings.user_timeout().unwrap_or(timeout.min(longest));
    settings.set_user_timeout(timeout)
}

#[cfg(not(any(target_os = "android", target_os = "fuchsia", target_os = "linux")))]
const fn with_user_timeout(settings: TcpSettings, _timeout: Duration) -> TcpSettings {
    settings
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use redis::{IntoConnectionInfo as _, io::tcp::socket2::TcpKeepalive};

    use super::*;

    fn applied(settings: TcpSettings, timeout: Option<Duration>) -> TcpSettings {
        let info = "redis://host".into_connection_info().unwrap().set_tcp_settings(settings);
        let client = with_socket_options(&Client::open(info).unwrap(), timeout).unwrap();
        client.get_connection_info().tcp_settings().clone()
    }

    #[test]
    fn users_own_settings_are_kept() {
        let own = Duration::from_secs(7);
        let settings = TcpSettings::default().set_nodelay(true).set_keepalive(TcpKeepalive::new());
        let settings = applied(settings.set_user_timeout(own), Some(Duration::from_secs(1)));
        assert!(settings.nodelay() && settings.keepalive().is_some());
        assert_eq!(settings.user_timeout(), Some(own));
    }

    #[test]
    fn blocking_socket_gets_no_user_timeout() {
        assert_eq!(applied(TcpSettings::default(), None).user_timeout(), None);
    }

    #[test]
    fn user_timeout_is_the_response_timeout_as_far_as_the_kernel_takes_it() {
        for (timeout, millis) in [(Duration::from_millis(500), 500), (Duration::MAX, 0x7fff_ffff)] {
            let settings = applied(TcpSettings::default(), Some(timeout));
            assert_eq!(settings.user_timeout(), Some(Duration::from_millis(millis)));
        }
    }
}
