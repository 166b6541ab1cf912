//! Tests of the fixtures: each server has the version it is named after, each fault has its documented effect.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use redis::{Connection, ErrorKind, RedisResult, Value, cmd};
use rustix::process::{Pid, test_kill_process};
use tairlock_tests::binaries::Binary;
use tairlock_tests::proxy::Fault;
use tairlock_tests::{Proxy, Server, real_time::wait_until};

const SOON: Duration = Duration::from_secs(10);
const SHORT: Duration = Duration::from_millis(200);

fn info(server: &Server, field: &str) -> Result<String> {
    let text: String = cmd("INFO").arg("server").query(&mut server.cli())?;
    let line = text.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
    Ok(line.unwrap_or_default().to_owned())
}

fn knows(server: &Server, command: &str) -> Result<bool> {
    let info: Vec<Value> = cmd("COMMAND").arg("INFO").arg(command).query(&mut server.cli())?;
    Ok(info != [Value::Nil])
}

fn alive(pid: u32) -> bool {
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw).expect("a process ID");
    test_kill_process(pid).is_ok()
}

#[test]
fn redis_6_2_has_its_version_and_commands() -> Result<()> {
    let server = Server::redis62().start()?;
    assert!(info(&server, "redis_version")?.starts_with("6.2."));
    assert_eq!(info(&server, "process_id")?, server.pid().to_string());
    assert!(!knows(&server, "FUNCTION")?);
    Ok(())
}

#[test]
fn redis_7_has_its_version_and_commands() -> Result<()> {
    let server = Server::redis7().start()?;
    assert!(info(&server, "redis_version")?.starts_with("7."));
    assert_eq!(info(&server, "process_id")?, server.pid().to_string());
    assert!(!knows(&server, "DELEX")? && !knows(&server, "DELIFEQ")?);
    Ok(())
}

#[test]
fn server_stops_although_it_is_writing_its_first_aof() -> Result<()> {
    let mut server = Server::redis7().config(["rdb-key-save-delay", "5000000"]).start()?;
    cmd("SET").arg("key").arg("value").exec(&mut server.cli())?;
    cmd("CONFIG").arg("SET").arg("appendonly").arg("yes").exec(&mut server.cli())?;
    server.restart()?;
    assert!(server.log().contains("Background AOF rewrite finished"), "{}", server.log());
    Ok(())
}

#[test]
fn redis_8_has_its_version_and_commands() -> Result<()> {
    let server = Server::redis8().start()?;
    assert!(info(&server, "redis_version")?.starts_with("8."));
    assert!(knows(&server, "DELEX")?);
    Ok(())
}

#[test]
fn valkey_9_has_its_version_and_commands() -> Result<()> {
    let server = Server::valkey9().start()?;
    assert!(info(&server, "valkey_version")?.starts_with("9."));
    assert!(knows(&server, "DELIFEQ")?);
    Ok(())
}

#[test]
fn tairstring_module_loads_into_each_series() -> Result<()> {
    let module = Binary::TairString.find()?;
    for builder in [Server::redis7(), Server::redis8(), Server::valkey9()] {
        let server = builder.module(&module).start()?;
        for command in ["CAS", "CAD", "EXSET", "EXGET", "EXCAS"] {
            assert!(knows(&server, command)?, "{command}");
        }
    }
    Ok(())
}

#[cfg(target_os = "linux")]
#[test]
fn dropped_server_stops() -> Result<()> {
    let server = Server::redis7().start()?;
    let (pid, addr) = (server.pid(), server.addr());
    let folder = fs::read_link(format!("/proc/{pid}/cwd"))?;
    assert!(alive(pid) && folder.exists());
    server.pause();
    drop(server);
    assert!(!alive(pid) && !folder.exists());
    assert!(TcpStream::connect(addr).is_err());
    Ok(())
}

/// A server in a `static` is never dropped, and a test process can be killed.
#[cfg(target_os = "linux")]
#[test]
fn server_ends_with_its_parent_process() -> Result<()> {
    const INNER: &str = "TAIRLOCK_TESTS_LEAVE_A_SERVER";
    if std::env::var_os(INNER).is_some() {
        let server = Server::redis7().start()?;
        fs::write(std::env::var_os(INNER).unwrap_or_default(), server.pid().to_string())?;
        std::process::abort();
    }
    let folder = tempfile::tempdir()?;
    let note = folder.path().join("pid");
    let name = "server_ends_with_its_parent_process";
    let inner = std::process::Command::new(std::env::current_exe()?)
        .args(["--exact", name])
        .env(INNER, &note)
        .output()?;
    assert!(!inner.status.success());
    let pid = fs::read_to_string(note)?.parse()?;
    wait_until("the server ends", || !alive(pid));
    Ok(())
}

#[test]
fn missing_server_fails_a_test_unless_it_is_listed_as_skipped() -> Result<()> {
    let (cache, test) = (tempfile::tempdir()?, "valkey_9_has_its_version_and_commands");
    let list = cache.path().join("skipped");
    let mut run = std::process::Command::new(std::env::current_exe()?);
    run.args(["--exact", test]).env("TAIRLOCK_CACHE", cache.path());
    run.env_remove("TAIRLOCK_VALKEY_SERVER").env_remove("TAIRLOCK_SKIPPED");
    assert!(!run.output()?.status.success());
    assert!(run.env("TAIRLOCK_SKIPPED", &list).output()?.status.success());
    // A server that the user has named is never skipped.
    assert!(
        !run.env("TAIRLOCK_VALKEY_SERVER", cache.path().join("typo")).output()?.status.success()
    );
    assert_eq!(fs::read_to_string(list)?, format!("Valkey 9: {test}\n"));
    Ok(())
}

#[test]
fn servers_have_separate_ports_and_folders() -> Result<()> {
    let servers = [Server::redis7().start()?, Server::redis7().start()?];
    assert_ne!(servers[0].port(), servers[1].port());
    cmd("SET").arg("k").arg("v").exec(&mut servers[0].cli())?;
    assert!(!cmd("EXISTS").arg("k").query::<bool>(&mut servers[1].cli())?);
    servers[0].flush();
    assert!(!cmd("EXISTS").arg("k").query::<bool>(&mut servers[0].cli())?);
    Ok(())
}

#[test]
fn restarted_server_keeps_its_port_but_no_data() -> Result<()> {
    let mut server = Server::redis7().start()?;
    let (port, pid) = (server.port(), server.pid());
    cmd("SET").arg("k").arg("v").exec(&mut server.cli())?;
    server.kill();
    assert!(TcpStream::connect(server.addr()).is_err());
    server.restart()?;
    assert_eq!(server.port(), port);
    assert_ne!(server.pid(), pid);
    assert!(!cmd("EXISTS").arg("k").query::<bool>(&mut server.cli())?);
    server.stop();
    assert!(server.log().contains("bye bye"), "{}", server.log());
    Ok(())
}

#[test]
fn aof_data_survives_a_crash() -> Result<()> {
    let config = ["appendonly", "yes"];
    let mut server = Server::redis7().config(config).config(["appendfsync", "always"]).start()?;
    cmd("SET").arg("k").arg("v").exec(&mut server.cli())?;
    server.kill();
    server.restart()?;
    assert!(cmd("EXISTS").arg("k").query::<bool>(&mut server.cli())?);
    Ok(())
}

#[test]
fn paused_server_replies_after_resume() -> Result<()> {
    let server = Server::redis7().start()?;
    let mut connection = server.cli();
    connection.set_read_timeout(Some(SHORT))?;
    server.pause();
    assert!(cmd("PING").exec(&mut connection).unwrap_err().is_timeout());
    server.resume();
    cmd("PING").exec(&mut server.cli())?;
    Ok(())
}

#[test]
fn connection_that_is_closed_during_its_login_is_opened_again() -> Result<()> {
    let server = Server::redis7().password("secret").start()?;
    let mut operator = server.cli();
    let kill = cmd("CLIENT").arg(&["KILL", "TYPE", "normal"]).take();
    let mut needs_two = || {
        thread::scope(|scope| {
            let caller = scope.spawn(|| server.cli());
            let mut closed = 0;
            while closed < 2 && !caller.is_finished() {
                closed += kill.query::<u32>(&mut operator).expect("CLIENT KILL");
            }
            drop(caller.join().expect("a connection"));
            // The connection of this call must not count for the next one.
            kill.exec(&mut operator).expect("CLIENT KILL");
            closed == 2
        })
    };
    // On one core, few kills fall within a login.
    wait_until("one call has needed two connections", || (0..100).any(|_| needs_two()));
    Ok(())
}

#[test]
fn builder_sets_passwords_users_sockets_and_limits() -> Result<()> {
    let server = Server::redis7()
        .password("secret")
        .user("alice on >pw ~a:* +@all")
        .unix_socket()
        .maxmemory("1kb")
        .start()?;
    let open = |url: String| -> RedisResult<Connection> {
        redis::Client::open(url)?.get_connection_with_timeout(SOON)
    };
    assert!(server.url().contains("secret"));
    cmd("PING").exec(&mut open(server.url())?)?;
    cmd("PING").exec(&mut open(server.unix_url())?)?;
    let alice = format!("redis://alice:pw@{}/", server.addr());
    let refused = cmd("GET").arg("b").exec(&mut open(alice)?).unwrap_err();
    assert_eq!(refused.code(), Some("NOPERM"), "{refused}");
    let full = cmd("SET").arg("k").arg("v").exec(&mut server.cli()).unwrap_err();
    assert_eq!(full.code(), Some("OOM"), "{full}");
    Ok(())
}

#[test]
fn builder_starts_replicas_clusters_and_sentinels() -> Result<()> {
    let primary = Server::valkey9().start()?;
    let replica = Server::valkey9().replica_of(&primary).start()?;
    let role: Vec<Value> = cmd("ROLE").query(&mut replica.cli())?;
    assert_eq!(role[0], Value::BulkString(b"slave".into()));
    let node = Server::redis8().cluster().start()?;
    let state: String = cmd("CLUSTER").arg("INFO").query(&mut node.cli())?;
    assert!(state.contains("cluster_state:"), "{state}");
    let port = primary.port().to_string();
    let sentinel = Server::redis7()
        .sentinel()
        .config(["sentinel", "monitor", "main", "127.0.0.1", &port, "1"])
        .start()?;
    let found: (String, String) =
        cmd("SENTINEL").arg("get-master-addr-by-name").arg("main").query(&mut sentinel.cli())?;
    assert_eq!(found.1, port);
    Ok(())
}

#[test]
fn failed_start_reports_the_server_log() {
    let error = Server::redis7().config(["maxmemory", "plenty"]).start().unwrap_err();
    assert!(matches!(error, tairlock_tests::server::Error::NotReady { .. }), "{error}");
}

// The proxy.

struct Rig {
    server: Server,
    proxy: Proxy,
}

impl Rig {
    fn new() -> Result<Self> {
        let server = Server::redis7().start()?;
        let proxy = Proxy::start(server.addr())?;
        Ok(Self { server, proxy })
    }

    /// A connection through the proxy that gives up soon, its greeting forgotten.
    fn client(&self) -> Result<Connection> {
        let client = redis::Client::open(self.proxy.url())?;
        let connection = client.get_connection_with_timeout(SOON)?;
        connection.set_read_timeout(Some(SHORT))?;
        self.proxy.clear();
        Ok(connection)
    }

    fn stored(&self, key: &str) -> Result<Option<String>> {
        Ok(cmd("GET").arg(key).query(&mut self.server.cli())?)
    }
}

fn set(connection: &mut Connection, key: &str) -> RedisResult<()> {
    cmd("SET").arg(key).arg("v").exec(connection)
}

#[test]
fn proxy_counts_commands_and_round_trips() -> Result<()> {
    let rig = Rig::new()?;
    let (mut one, mut two) = (rig.client()?, rig.client()?);
    set(&mut one, "a")?;
    redis::pipe().cmd("GET").arg("a").cmd("GET").arg("b").exec(&mut one)?;
    cmd("PING").exec(&mut two)?;
    assert_eq!(rig.proxy.texts(), ["SET a v", "GET a", "GET b", "PING"]);
    assert_eq!(rig.proxy.round_trips(), 3);
    let trips: Vec<_> = rig.proxy.commands().iter().map(|one| one.round_trip).collect();
    assert_eq!(trips, [1, 2, 2, 3]);
    assert_eq!(rig.proxy.count("get"), 2);
    assert_eq!((rig.proxy.connections(), rig.proxy.accepted()), (2, 2));
    drop(two);
    assert!(rig.proxy.wait_for_connections(1, SOON));
    Ok(())
}

#[test]
fn proxy_shows_the_routine_question_only_if_it_is_named() -> Result<()> {
    let rig = Rig::new()?;
    let mut client = rig.client()?;
    let mut ask_behind =
        |key: &str| redis::pipe().set(key, "v").cmd("INFO").arg("replication").exec(&mut client);
    ask_behind("tairlock:probe:1")?;
    rig.proxy.once("", Fault::Delay(Duration::ZERO));
    rig.proxy.once("", Fault::Unknown);
    ask_behind("a")?;
    assert!(cmd("INFO").arg("replication").exec(&mut client).is_err(), "the second fault");
    let expected = ["SET tairlock:probe:1 v", "INFO replication", "SET a v", "INFO replication"];
    assert_eq!(rig.proxy.texts(), expected);
    assert_eq!(["", "INFO replication"].map(|words| rig.proxy.count(words)), [4, 3]);
    Ok(())
}

#[test]
fn proxy_passes_split_and_large_commands() -> Result<()> {
    let rig = Rig::new()?;
    let mut socket = TcpStream::connect(rig.proxy.addr())?;
    socket.set_nodelay(true)?;
    for byte in b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$2\r\n\r\n\r\n*1\r\n$4\r\nPING\r\n" {
        socket.write_all(&[*byte])?;
    }
    let mut replies = [0; 12];
    socket.read_exact(&mut replies)?;
    assert_eq!(&replies, b"+OK\r\n+PONG\r\n");
    assert_eq!(rig.proxy.texts(), [r"SET k \r\n", "PING"]);

    let large = "x".repeat(3_000_000);
    let mut connection = rig.client()?;
    connection.set_read_timeout(Some(SOON))?;
    cmd("SET").arg("k").arg(&large).exec(&mut connection)?;
    assert!(cmd("GET").arg("k").query::<String>(&mut connection)? == large);
    Ok(())
}

#[test]
fn swallowed_reply_leaves_its_command_executed() -> Result<()> {
    let rig = Rig::new()?;
    let mut connection = rig.client()?;
    rig.proxy.once("SET", Fault::Swallow);
    cmd("PING").exec(&mut connection)?;
    assert!(set(&mut connection, "k").unwrap_err().is_timeout());
    assert!(rig.proxy.wait_for("SET", 1, SOON));
    assert_eq!(rig.stored("k")?.as_deref(), Some("v"));
    let mut other = rig.client()?;
    set(&mut other, "other")?;
    Ok(())
}

#[test]
fn swallow_and_cut_ends_the_connection() -> Result<()> {
    let rig = Rig::new()?;
    let mut connection = rig.client()?;
    rig.proxy.once("SET", Fault::SwallowAndCut);
    assert!(set(&mut connection, "k").unwrap_err().is_connection_dropped());
    assert_eq!(rig.stored("k")?.as_deref(), Some("v"));
    Ok(())
}

#[test]
fn lost_request_is_never_executed() -> Result<()> {
    let rig = Rig::new()?;
    let mut connection = rig.client()?;
    rig.proxy.once("SET", Fault::LoseRequest);
    assert!(set(&mut connection, "k").unwrap_err().is_connection_dropped());
    assert_eq!(rig.stored("k")?, None);
    assert!(!rig.proxy.commands()[0].forwarded);
    Ok(())
}

#[test]
fn cut_mid_frame_truncates_the_reply() -> Result<()> {
    let rig = Rig::new()?;
    rig.proxy.once("PING", Fault::CutMidFrame);
    let mut socket = TcpStream::connect(rig.proxy.addr())?;
    socket.write_all(b"PING\r\n")?;
    let mut all = Vec::new();
    socket.read_to_end(&mut all)?;
    assert_eq!(all, b"+PO");
    Ok(())
}

#[test]
fn proxy_delays_holds_and_replaces_replies() -> Result<()> {
    let rig = Rig::new()?;
    let mut connection = rig.client()?;
    connection.set_read_timeout(Some(SOON))?;
    let took = |connection: &mut Connection| -> Result<Duration> {
        let begin = Instant::now();
        cmd("PING").exec(connection)?;
        Ok(begin.elapsed())
    };
    rig.proxy.once("PING", Fault::Delay(SHORT));
    assert!(took(&mut connection)? >= SHORT);
    rig.proxy.delay(SHORT);
    let begin = Instant::now();
    redis::pipe().cmd("PING").cmd("PING").cmd("PING").exec(&mut connection)?;
    // Together, not one after the other.
    assert!((SHORT..3 * SHORT).contains(&begin.elapsed()), "{:?}", begin.elapsed());
    rig.proxy.heal();

    rig.proxy.hold();
    connection.set_read_timeout(Some(SHORT))?;
    assert!(set(&mut connection, "k").unwrap_err().is_timeout());
    assert_eq!(rig.stored("k")?.as_deref(), Some("v"));
    rig.proxy.release();

    let mut connection = rig.client()?;
    rig.proxy.once("SET", Fault::Replace(b"-READONLY no\r\n".into()));
    let error = set(&mut connection, "l").unwrap_err();
    assert_eq!(error.code(), Some("READONLY"), "{error}");
    assert_eq!(rig.stored("l")?.as_deref(), Some("v"));
    Ok(())
}

#[test]
fn proxy_denies_and_answers_commands() -> Result<()> {
    let rig = Rig::new()?;
    rig.proxy.deny("HELLO");
    rig.proxy.answer("WAIT", b":7\r\n");
    let mut connection = rig.client()?;
    let refused = cmd("HELLO").arg(3).exec(&mut connection).unwrap_err();
    assert!(refused.to_string().contains("unknown command 'HELLO'"), "{refused}");
    let (a, acks, b): (String, u8, String) = redis::pipe()
        .cmd("PING")
        .cmd("WAIT")
        .arg(1)
        .arg(0)
        .cmd("ECHO")
        .arg("b")
        .query(&mut connection)?;
    assert_eq!((a.as_str(), acks, b.as_str()), ("PONG", 7, "b"));
    assert_eq!(rig.proxy.commands().iter().filter(|one| !one.forwarded).count(), 2);
    rig.proxy.allow("WAIT");
    assert_eq!(cmd("WAIT").arg(0).arg(0).query::<u8>(&mut connection)?, 0);
    Ok(())
}

#[test]
fn black_hole_accepts_and_never_replies() -> Result<()> {
    let rig = Rig::new()?;
    let (mut spared, mut struck) = (rig.client()?, rig.client()?);
    rig.proxy.black_hole(true);
    assert!(set(&mut struck, "k").unwrap_err().is_timeout());
    let client = redis::Client::open(rig.proxy.url())?;
    assert!(client.get_connection_with_timeout(SHORT).is_err());
    assert_eq!(rig.stored("k")?, None);
    rig.proxy.heal();
    cmd("PING").exec(&mut spared)?;
    cmd("PING").exec(&mut rig.client()?)?;
    Ok(())
}

#[test]
fn proxy_cuts_refuses_and_half_closes_connections() -> Result<()> {
    let rig = Rig::new()?;
    let mut connection = rig.client()?;
    rig.proxy.cut();
    assert!(cmd("PING").exec(&mut connection).unwrap_err().is_connection_dropped());
    assert!(rig.proxy.wait_for_connections(0, SOON));

    rig.proxy.refuse(true);
    let client = redis::Client::open(rig.proxy.url())?;
    assert!(client.get_connection_with_timeout(SOON).is_err());
    rig.proxy.refuse(false);

    let mut socket = TcpStream::connect(rig.proxy.addr())?;
    assert!(rig.proxy.wait_for_connections(1, SOON));
    rig.proxy.half_close();
    assert_eq!(socket.read(&mut [0; 8])?, 0);
    socket.write_all(b"*3\r\n$3\r\nSET\r\n$1\r\nh\r\n$1\r\nv\r\n")?;
    assert!(rig.proxy.wait_for("SET", 1, SOON));
    // The proxy forwards it right after having recorded it; one more exchange with the server on that
    // connection can't be had, so another one is asked until the value is there.
    let until = Instant::now() + SOON;
    while rig.stored("h")?.is_none() {
        assert!(Instant::now() < until, "what is written after a half-close still arrives");
    }
    Ok(())
}

#[test]
fn resp3_pushes_pass_through() -> Result<()> {
    let rig = Rig::new()?;
    let url = format!("{}?protocol=resp3", rig.proxy.url());
    let mut connection = redis::Client::open(url)?.get_connection_with_timeout(SOON)?;
    connection.set_read_timeout(Some(SOON))?;
    let (pushes, inbox) = std::sync::mpsc::channel();
    connection.set_push_sender(pushes);
    cmd("CLIENT").arg("TRACKING").arg("ON").exec(&mut connection)?;
    cmd("PTTL").arg("k").exec(&mut connection)?;
    set(&mut rig.server.cli(), "k")?;
    cmd("PING").exec(&mut connection)?;
    let push = inbox.recv_timeout(SOON)?;
    assert_eq!(push.kind, redis::PushKind::Invalidate);
    assert!(rig.proxy.count("HELLO") >= 1);
    Ok(())
}

#[test]
fn retargeted_proxy_connects_to_the_new_server() -> Result<()> {
    let rig = Rig::new()?;
    let other = Server::redis7().start()?;
    rig.proxy.retarget(other.addr());
    set(&mut rig.client()?, "k")?;
    assert_eq!(rig.stored("k")?, None);
    assert!(cmd("EXISTS").arg("k").query::<bool>(&mut other.cli())?);
    Ok(())
}

#[test]
fn dead_upstream_closes_the_connection() -> Result<()> {
    let mut rig = Rig::new()?;
    rig.server.kill();
    let client = redis::Client::open(rig.proxy.url())?;
    let error = client.get_connection_with_timeout(SOON).err().expect("no server, no connection");
    assert_eq!(error.kind(), ErrorKind::Io, "{error}");
    Ok(())
}

#[test]
fn empty_restart_loads_no_snapshot() {
    let mut server = Server::redis62().start().expect("a server");
    let has_key = |server: &Server| -> bool {
        cmd("EXISTS").arg("k").query(&mut server.cli()).expect("EXISTS")
    };
    redis::pipe().set("k", 1).cmd("SAVE").exec(&mut server.cli()).expect("a snapshot");
    server.restart().expect("a restart");
    assert!(has_key(&server));
    server.restart_empty().expect("a restart");
    assert!(!has_key(&server));
}
