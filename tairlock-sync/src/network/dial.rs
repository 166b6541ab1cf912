//! The opening of a blocking connection.

use std::{
    net::{IpAddr, ToSocketAddrs},
    time::Duration,
};

use redis::{Client, ConnectionAddr, ErrorKind, RedisResult};

use super::socket::{Socket, shielded};

/// Connects to the server of `client`, at `ip` if that is given, within `timeout` and the time to resolve its name.
pub(super) fn dial(client: &Client, ip: Option<IpAddr>, timeout: Duration) -> RedisResult<Socket> {
    let (info, timeout) = (client.get_connection_info(), timeout.max(Duration::from_millis(1)));
    if let (ConnectionAddr::TcpTls { host, port, .. }, Some(ip)) = (info.addr(), ip) {
        check_name(host, *port, ip)?;
    }
    Ok(Socket::new(shielded(|| client.get_connection_with_timeout(timeout))?))
}

/// Checks that a connection to `name` leads to `ip`. Another node would answer in place of the one that was announced.
fn check_name(name: &str, port: u16, ip: IpAddr) -> RedisResult<()> {
    let all = (name, port).to_socket_addrs()?.map(|address| address.ip());
    let mut comparable = all.filter(|other| other.is_ipv4() == ip.is_ipv4()).peekable();
    if comparable.peek().is_some() && comparable.all(|other| other == ip) {
        return Ok(());
    }
    let remedy = format!(
        "{name} does not resolve to {ip} alone; give that server a name of its own by `address_map`"
    );
    Err((ErrorKind::InvalidClientConfig, "blocking code connects to the `tls_name`", remedy).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tls_name_of_another_address_is_refused() {
        check_name("localhost", 1, [127, 0, 0, 1].into()).unwrap();
        let error = check_name("localhost", 1, [127, 0, 0, 2].into()).unwrap_err();
        assert!(error.to_string().contains("`address_map`"), "{error}");
    }
}
