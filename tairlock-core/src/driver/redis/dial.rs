//! The way to a socket that is logged in and has its database, and the reason if there is none.

use std::{sync::Arc, time::Duration};

use redis::{Client, RedisError};

use super::{
    Dial, Wire,
    convert::{
        address, handshake_error, refuses_hello, resp2, speaks_resp3, without_database,
        without_lib_name,
    },
    endpoint::{Endpoint, Located},
    refusal::refusal,
};
use crate::{
    BackendError, BackendErrorKind,
    dialect::{self, Reply, detect::with_admission_hint},
    driver::{attempt::SharedAttempt, io::finished},
    process::start_thread,
    time::Timestamp,
};

/// Connects to a server, without HELLO if the server refuses it.
pub(super) async fn dial(
    endpoint: &Endpoint,
    located: &Located,
    is_background: bool,
    deadline: Timestamp,
) -> Result<Box<dyn Wire>, BackendError> {
    let client = &located.client;
    let dialing = async {
        let (client, ip) = &located.direct()?;
        let order = |client| {
            let timeout = deadline.since(endpoint.now());
            Dial { client, ip: *ip, is_background, on_push: None, timeout }
        };
        let client = &without_database(client)?;
        let (network, older) = (&endpoint.settings.network, resp2(client)?);
        let client = &without_lib_name(client)?;
        match network.dial(order(client)).await {
            Err(error) if speaks_resp3(client) && refuses_hello(&error) => {
                network.dial(order(&older)).await
            }
            dialed => dialed,
        }
    };
    let wire = dialing.await.map_err(|error| dial_error(&error, client))?;
    select_database(&*wire, client, deadline.since(endpoint.now())).await?;
    Ok(wire)
}

/// Selects the database of `client`. The handshake of redis-rs drops the code of an error there, so that a busy server would
/// look like a wrong setting.
pub(super) async fn select_database(
    wire: &dyn Wire,
    client: &Client,
    timeout: Duration,
) -> Result<(), BackendError> {
    let info = client.get_connection_info();
    let db = info.redis_settings().db();
    if db == 0 {
        return Ok(());
    }
    let Ok(db) = u64::try_from(db) else {
        let text = format!("there is no database {db}");
        return Err(
            BackendError::new(BackendErrorKind::Config, text).with_hint("name one from 0 up")
        );
    };
    let replies = wire.send(vec![dialect::select(db)], timeout).await;
    let selected = replies.and_then(|mut replies| match replies.pop() {
        Some(Reply::Error(error)) if error.kind() == BackendErrorKind::Unsupported => {
            Err(error.with_hint(&format!(
                "if the server is a sentinel, write `redis-sentinel://host:port/{db}#name` with the name of its primary; \
                 otherwise remove the database from the URL"
            )))
        }
        Some(Reply::Error(error)) => Err(with_admission_hint(error)),
        _ => Ok(()),
    });
    selected.map_err(|error| error.at_address(&address(info)))
}

pub(super) fn dial_error(error: &RedisError, client: &Client) -> BackendError {
    let converted = handshake_error(error, client);
    match error.is_timeout() {
        true => BackendError::new(BackendErrorKind::Timeout, "").followed_by(&converted),
        false => converted,
    }
}

/// Returns the server's own reason to refuse a connection if it gives one, otherwise `error`.
pub(super) async fn explain(
    endpoint: &Endpoint,
    located: &Located,
    error: BackendError,
) -> BackendError {
    let Ok((client, _)) = located.direct() else { return error };
    ask_on_thread(endpoint, client, refusal).await.flatten().unwrap_or(error)
}

/// Returns the result of `ask`, which opens a blocking connection; `None` if it could not run.
///
/// An async connection of redis-rs drops a reply that comes before its command, as a refusal does.
pub(super) async fn ask_on_thread<T: Clone + Send + Sync + 'static>(
    endpoint: &Endpoint,
    client: Client,
    ask: fn(&Client, Duration) -> T,
) -> Option<T> {
    let (outcome, lead) = Arc::<SharedAttempt<_>>::default().join();
    let timeout = endpoint.timeouts().connect / 2;
    let ask = move || _ = lead.map(|lead| lead.finish(Ok(ask(&client, timeout))));
    drop(start_thread("tairlock-connect", ask));
    finished(&outcome).await.ok()
}
