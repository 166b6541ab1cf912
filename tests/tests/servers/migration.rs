//! The recipes of `docs/guide/migration.md` that send commands of their own.

use redis::{Commands as _, Connection, ConnectionLike, RedisResult, Value};
use tairlock_sync::{BackendErrorKind, Client, Error, Key, optimistic_retry, run_once};
use tairlock_tests::{LONG_TIMEOUT, Server, binaries::Binary};

#[optimistic_retry]
fn double(redis: &mut impl ConnectionLike, key: &str) -> anyhow::Result<()> {
    redis::cmd("WATCH").arg(key).exec(redis)?;
    let seen: u64 = redis.get(key)?;
    let written: Option<()> = redis::pipe().atomic().set(key, seen * 2).query(redis)?;
    let key = Key::new(key.as_bytes())?;
    Ok(written.ok_or(Error::Conflict { key, expected: None, found: None })?)
}

/// A connection whose first transaction is overtaken by another client's write.
struct Overtaken {
    own: Connection,
    rival: Option<Connection>,
}

impl ConnectionLike for Overtaken {
    fn req_packed_command(&mut self, command: &[u8]) -> RedisResult<Value> {
        self.own.req_packed_command(command)
    }

    fn req_packed_commands(
        &mut self,
        commands: &[u8],
        offset: usize,
        count: usize,
    ) -> RedisResult<Vec<Value>> {
        if let Some(mut rival) = self.rival.take() {
            rival.set::<_, _, ()>("plain", 7)?;
        }
        self.own.req_packed_commands(commands, offset, count)
    }

    fn get_db(&self) -> i64 {
        self.own.get_db()
    }

    fn check_connection(&mut self) -> bool {
        self.own.check_connection()
    }

    fn is_open(&self) -> bool {
        self.own.is_open()
    }
}

#[test]
fn watch_loop_is_retried_after_another_write() -> anyhow::Result<()> {
    let server = Server::redis7().start().expect("a server");
    let client = redis::Client::open(server.url())?;
    let mut redis =
        Overtaken { own: client.get_connection()?, rival: Some(client.get_connection()?) };
    redis.set::<_, _, ()>("plain", 1)?;
    double(&mut redis, "plain")?;
    assert_eq!(redis.get::<_, u64>("plain")?, 14);
    Ok(())
}

#[test]
fn stale_exset_is_retried() -> anyhow::Result<()> {
    #[optimistic_retry]
    fn double(redis: &mut Connection, rival: &mut Option<Connection>) -> anyhow::Result<()> {
        let (seen, version): (u64, u64) = redis::cmd("EXGET").arg("n").query(redis)?;
        if let Some(mut rival) = rival.take() {
            redis::cmd("EXSET").arg(("n", 7)).exec(&mut rival)?;
        }
        match redis::cmd("EXSET").arg(("n", seen * 2, "VER", version)).exec(redis) {
            Err(error) if error.to_string().contains("update version is stale") => {
                Err(Error::Conflict { key: Key::new(&b"n"[..])?, expected: None, found: None })?
            }
            written => Ok(written?),
        }
    }

    let module = Binary::TairString.find().expect("the module");
    let server = Server::redis7().module(module).start().expect("a server");
    let client = redis::Client::open(server.url())?;
    let mut redis = client.get_connection()?;
    redis::cmd("EXSET").arg(("n", 1)).exec(&mut redis)?;
    double(&mut redis, &mut Some(client.get_connection()?))?;
    assert_eq!(redis::cmd("EXGET").arg("n").query::<(u64, u64)>(&mut redis)?.0, 14);
    Ok(())
}

fn connect(server: &Server) -> Result<Client, Error> {
    let builder = Client::builder().url(server.url());
    builder.connect_timeout(LONG_TIMEOUT).response_timeout(LONG_TIMEOUT).build()
}

#[test]
fn old_marker_and_new_record_do_the_work_once() -> anyhow::Result<()> {
    fn old(redis: &mut Connection, id: u8) -> anyhow::Result<()> {
        if redis.set_nx(format!("sent:{id}"), 1)? {
            redis.rpush::<_, _, ()>("mails", id)?;
        }
        Ok(())
    }

    #[run_once(key = "mail:{id}", keep = "24h", using = client, attempt = attempt)]
    fn new(client: &Client, redis: &mut Connection, id: u8) -> anyhow::Result<()> {
        attempt.mark_unknown();
        old(redis, id)
    }

    let server = Server::redis7().start().expect("a server");
    let redis = &mut redis::Client::open(server.url())?.get_connection()?;
    let client = connect(&server)?;

    // The work fails behind its marker, which must not make the retry count as done.
    redis.set::<_, _, ()>("mails", "no list")?;
    new(&client, redis, 1).unwrap_err();
    let retry = new(&client, redis, 1).unwrap_err().downcast()?;
    assert!(matches!(retry, Error::OutcomeUnknown { .. }), "{retry}");
    redis.del::<_, ()>(&["mails", "sent:1"])?;
    for run in client.unknown_runs::<()>("mail:*").next_page()?.expect("a page") {
        assert!(run.forget()?);
    }

    new(&client, redis, 1)?;
    old(redis, 1)?;
    old(redis, 2)?;
    new(&client, redis, 2)?;
    redis.del::<_, ()>("sent:2")?;
    new(&client, redis, 2)?;
    assert_eq!(redis.lrange::<_, Vec<u32>>("mails", 0, -1)?, [1, 2]);
    Ok(())
}

#[test]
fn plain_string_is_refused_and_a_token_can_be_compared() -> anyhow::Result<()> {
    let server = Server::redis7().start().expect("a server");
    let mut redis = redis::Client::open(server.url())?.get_connection()?;
    let client = connect(&server)?;

    redis.set::<_, _, ()>("plain", 1)?;
    let refusal = client.versioned::<u64>("plain").read().unwrap_err();
    assert_eq!(refusal.backend_error().expect("a reply").kind(), BackendErrorKind::WrongType);

    let guard = client.lock("order").ttl(LONG_TIMEOUT * 3).acquire()?;
    assert_eq!(redis.get::<_, Vec<u8>>("order")?, guard.lease().token().as_bytes());
    Ok(())
}
