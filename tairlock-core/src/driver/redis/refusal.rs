//! The reason that a server gives when it refuses a connection.

use std::time::Duration;

use redis::{Client, RedisConnectionInfo, RedisResult, Value};

use super::convert::{address, connect_error, pipeline, server_error};
use crate::{
    BackendError,
    dialect::{self, Batch, detect::refusal_in},
};

/// Returns the reason for which the server of `client` refuses connections; `None` if it gives none within `timeout`.
///
/// A server at its limit of clients, or one that does not admit the client's address, sends an error in place of the first reply, and closes the connection. After a longer
/// batch that looks like a broken connection. This function blocks the thread.
#[must_use]
pub fn refusal(client: &Client, timeout: Duration) -> Option<BackendError> {
    match first_reply(client, &dialect::ping(), timeout) {
        Ok(reply) => reason_in(client, reply),
        // In TLS 1.3, a server rejects the client's certificate after the client has finished its handshake.
        Err(error) if error.to_string().contains("alert") => {
            Some(connect_error(&error, &address(client.get_connection_info())))
        }
        Err(_) => None,
    }
}

fn reason_in(client: &Client, reply: Value) -> Option<BackendError> {
    let Value::ServerError(error) = reply else { return None };
    Some(refusal_in(&server_error(&error))?.at_address(&address(client.get_connection_info())))
}

/// Returns the reply to `command`, the first of a new connection.
fn first_reply(client: &Client, command: &Batch, timeout: Duration) -> RedisResult<Value> {
    let info = client.get_connection_info().clone();
    let settings = RedisConnectionInfo::default().set_skip_set_lib_name();
    let client = Client::open(info.set_redis_settings(settings))?;
    let mut connection = client.get_connection_with_timeout(timeout)?;
    connection.set_read_timeout(Some(timeout))?;
    connection.set_write_timeout(Some(timeout))?;
    connection.send_packed_command(&pipeline(command).get_packed_pipeline())?;
    connection.recv_response()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dialect::detect::TOO_MANY_CLIENTS;

    #[test]
    fn every_error_but_that_of_a_login_is_a_refusal() {
        let client = Client::open("redis://a").unwrap();
        let reason = |reply: &[u8]| reason_in(&client, redis::parse_redis_value(reply).unwrap());
        let text = reason(b"-ERR max number of clients reached\r\n").unwrap().to_string();
        assert_eq!(text, format!("a:6379: ERR max number of clients reached; {TOO_MANY_CLIENTS}"));
        assert_eq!(reason(b"-ERR go away\r\n").unwrap().to_string(), "a:6379: ERR go away");
        assert_eq!(reason(b"-WRONGPASS invalid username-password pair\r\n"), None);
    }
}
