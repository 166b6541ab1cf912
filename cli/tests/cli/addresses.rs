//! Addresses and variables as people write them.

use std::process::Command;

use tairlock_tests::{
    HANG_TIMEOUT, Proxy,
    deployment::Sentinels,
    proxy::Fault,
    real_time::wait_until,
    server::{Certificates, Server},
};

use crate::fixtures::{Cli, TAIRLOCK, server};

#[test]
fn typed_address_names_the_same_lock() {
    let server = Server::redis7().password("s3c retpw").start().expect("a server");
    let at = format!("127.0.0.1:{}", server.port());
    let holder = Cli::new(&format!("redis://:s3c%20retpw@{at}/3"));
    let holder = holder.start(&["run", "pay", "--", "sh", "-c", "echo ready; exec sleep 600"]);
    assert_eq!(holder.line(), "ready");
    let ignored = "tairlock: a part of the server's address is ignored: the option `timeout`\n";
    for (url, warning) in [
        (format!("\u{feff}\"REDIS://:s3c retpw@{at}/3\"\r\n"), ""),
        (format!("redis://:s3c retpw@{at}/3?db=3&timeout=5"), ignored),
    ] {
        let mut command = Command::new(TAIRLOCK);
        let empty = ["TAIRLOCK_CA", "TAIRLOCK_CERT", "TAIRLOCK_TIMEOUT", "TAIRLOCK_SENTINEL"];
        command.args(["inspect", "pay", "--json"]).envs(empty.map(|name| (name, "")));
        let inspected = Cli::new(&url).output_of(&mut command);
        assert_eq!(inspected.stderr, warning);
        assert!(inspected.json()[0]["holder"].is_string(), "{inspected:?}");
    }
}

#[test]
fn refused_address_has_its_remedy_and_no_password() {
    let certificates = Certificates::create().expect("certificates");
    let server = Server::redis7().tls(&certificates).start().expect("a server");
    let at = format!("127.0.0.1:{}", server.port());
    for (url, remedy) in [
        (format!("s3cret@{at}"), "write `redis://[user:password@]host[:port][/database]`"),
        (format!("redis://{at}?db=3"), "`redis://host/3` if they obey"),
        (format!("redis://{at}?keyPrefix=app:"), "`--prefix`"),
        (format!("redis://{at}#s3cret@{at}"), "percent-encode"),
        (format!("redis://{at},redis://:s3cret@{at}"), "`--quorum`"),
        (format!("redis://{at}/99"), "name a database that the server has"),
        (server.tls_url().replace("rediss", "redis"), "write `rediss://` if this port expects TLS"),
        (server.tls_url(), "by `--ca`"),
    ] {
        for arguments in [&["ls"][..], &["inspect", "pay"]] {
            let failed = Cli::new(&url).output(&[arguments, &["--timeout", "30s"]].concat());
            assert_eq!(failed.code, Some(125), "{url}: {failed:?}");
            assert!(failed.stderr.contains(remedy), "{url}: {failed:?}");
            assert!(!failed.stderr.contains("s3cret"), "{url}: {failed:?}");
        }
    }
    let misplaced = Cli::new(&server.url()).output(&["doctor", &format!("redis://:a s3cret@{at}")]);
    assert!(misplaced.stderr.contains(&format!("'redis://***@{at}'")), "{misplaced:?}");
}

#[test]
fn proxy_that_lacks_a_command_is_named() {
    let server = Server::redis7().start().expect("a server");
    let proxy = Proxy::start(server.addr()).expect("a proxy");
    proxy.always("SCAN", Fault::LoseRequest);
    let failed = Cli::new(&proxy.url()).output(&["ls", "--timeout", "30s"]);
    assert!(failed.stderr.contains("does not reply to SCAN"), "{failed:?}");
    assert!(failed.stderr.contains("name a server behind it"), "{failed:?}");

    // Silence is no sign of a proxy. A busy machine may time out before the scan.
    proxy.heal();
    proxy.always("SCAN", Fault::Swallow);
    wait_until("a scan that times out", || {
        let error = Cli::new(&proxy.url()).output(&["ls", "--timeout", "300ms"]).stderr;
        assert!(!error.contains("behind it"), "{error}");
        error.contains("does not reply to SCAN")
    });
}

#[test]
fn refused_command_is_reported_and_ends_only_what_depends_on_it() {
    let (server, direct) = server();
    let _holder = direct.hold(&["job", "--ttl", "10m"]);
    let reads = ["EVAL", "EVALSHA"];
    for (refused, reply, line, code, text) in [
        (&reads[..], "-LOADING wait", "ls --json", 125, "LOADING"),
        (&reads, "-ERR odd", "ls --json", 0, "odd"),
        (&["GETRANGE"], "-ERR odd", "bench --time 1ms", 125, "no server serves the key"),
    ] {
        let proxy = Proxy::start(server.addr()).expect("a proxy");
        refused.iter().for_each(|name| proxy.answer(name, format!("{reply}\r\n").as_bytes()));
        let ended = Cli::new(&proxy.url()).output(&line.split(' ').collect::<Vec<_>>());
        assert!(ended.code == Some(code) && ended.stderr.contains(text), "{line}: {ended:?}");
    }
}

#[test]
fn self_signed_certificate_has_a_remedy_that_works() {
    let certificates = Certificates::self_signed().expect("certificates");
    let server = Server::redis7().tls(&certificates).start().expect("a server");
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, certificates.authority()).expect("a file");
    let run = ["run", "job", "-n", "--timeout", "30s", "--ca", file.path().to_str().expect("text")];
    let refused = Cli::new(&server.tls_url()).output(&[&run[..], &["true"]].concat());
    assert!(refused.stderr.contains("end the URL with `#insecure`"), "{refused:?}");
    let insecure = Cli::new(&format!("{}#insecure", server.tls_url()));
    let ran = insecure.output(&[&run[..5], &["true"]].concat());
    assert_eq!(ran.code, Some(0), "{ran:?}");
    let both = insecure.output(&[&run[..], &["true"]].concat());
    assert!(both.stderr.contains("--ca would have no effect"), "{both:?}");
}

#[test]
fn plain_sentinel_leads_to_a_primary_with_tls() {
    let certificates = Certificates::create().expect("certificates");
    let primary = Server::redis7().tls(&certificates).start().expect("a server");
    let url = primary.tls_url();
    let port = url.trim_end_matches('/').rsplit(':').next().expect("a port");
    let sentinel =
        Server::redis7().sentinel().tls(&certificates).config(["tls-replication", "yes"]);
    let sentinel = sentinel.config(["sentinel", "monitor", "main", "127.0.0.1", port, "1"]);
    let sentinel = sentinel.start().expect("a sentinel");
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, certificates.authority()).expect("a file");
    let file = file.path().to_str().expect("text");
    let options = ["--sentinel", "rediss://main", "--ca", file, "--timeout", "30s"];
    let ran = Cli::new(&sentinel.url()).output(&[&options[..], &["run", "job", "true"]].concat());
    assert_eq!(ran.code, Some(0), "{ran:?}");
}

#[test]
fn listing_ignores_a_stray_sentinel() {
    let [primary, empty] = [(); 2].map(|()| Server::redis7().start().expect("a server"));
    let sentinels = [&empty, &primary, &primary].map(|watched| {
        let monitor =
            ["sentinel", "monitor", "main", "127.0.0.1", &watched.port().to_string(), "2"];
        Server::redis7().sentinel().config(monitor).start().expect("a sentinel")
    });
    let _holder = Cli::new(&primary.url()).hold(&["job", "--ttl", "10m", "--timeout", "30s"]);
    let proxies = sentinels.each_ref().map(|it| Proxy::start(it.addr()).expect("a proxy"));
    let hosts = proxies.each_ref().map(|proxy| proxy.addr().to_string()).join(",");
    let cli = Cli::new(&format!("redis-sentinel://{hosts}#main"));
    let listed = cli.output(&["ls", "--json"]);
    assert_eq!(listed.json().iter().map(|lock| &lock["key"]).collect::<Vec<_>>(), ["job"]);
    // Only the connection of the scan begins with a `PING`, so it alone misses the deciding vote.
    proxies[2].always("PING", Fault::LoseRequest);
    let tied = cli.output(&["ls"]);
    assert!(tied.code == Some(125) && tied.stderr.contains("the sentinels disagree"), "{tied:?}");
}

#[test]
fn run_reports_a_sentinel_that_disputes_its_primary() {
    let [primary, empty] = [(); 2].map(|()| Server::redis7().start().expect("a server"));
    let [right, stray] =
        [&primary, &empty].map(|it| Sentinels::lone(Server::redis7(), it).expect("a sentinel"));
    let service = Proxy::start(right.addr()).expect("a proxy");
    let cli = Cli::new(&format!("redis-sentinel://{}#main", service.addr()));
    let running = tempfile::NamedTempFile::new().expect("a file");
    let script = format!("while [ -e '{}' ]; do sleep 0.1; done", running.path().display());
    let run = std::thread::scope(|scope| {
        let run = scope.spawn(|| cli.output(&["run", "job", "--ttl", "10m", "-c", &script]));
        wait_until("a grant", || {
            redis::cmd("EXISTS").arg("job").query(&mut primary.cli()) == Ok(true)
        });
        service.retarget(stray.addr());
        service.cut();
        service.clear();
        assert!(service.wait_for("SENTINEL MASTER", 4, HANG_TIMEOUT));
        drop(running);
        run.join().expect("no panic")
    });
    let warning = format!("disputes the primary, and names {}", empty.addr());
    assert_eq!((run.code, run.stderr.matches(&warning).count()), (Some(0), 1), "{run:?}");
}

#[test]
fn quoted_prefix_is_refused_unless_the_flag_has_it() {
    let (server, cli) = server();
    let run = ["run", "job", "--once", "--keep=1d", "--on-error=retry", "true"];
    let mut command = Command::new(TAIRLOCK);
    cli.prepare(&mut command).args(run).env("TAIRLOCK_PREFIX", "\"shop:\"");
    let refused = command.output().expect("a process");
    let stderr = String::from_utf8_lossy(&refused.stderr);
    assert_eq!(refused.status.code(), Some(125), "{refused:?}");
    assert!(stderr.contains("TAIRLOCK_PREFIX has quotes around its value"), "{stderr}");
    assert!(stderr.contains("`--prefix`"), "{stderr}");
    let ran = cli.output(&[&["--prefix", "\"shop:\""], &run[..]].concat());
    assert_eq!(ran.code, Some(0), "{ran:?}");
    let record = redis::cmd("EXISTS").arg("\"shop:\"job:tairlock:once").query(&mut server.cli());
    assert_eq!(record, Ok(true));
}

#[test]
fn variable_sets_the_commands() {
    let server = Server::valkey9().start().expect("a server");
    let cli = Cli::new(&server.url());
    let run = |set: &str| {
        let mut command = Command::new(TAIRLOCK);
        cli.prepare(&mut command).env("TAIRLOCK_COMMAND_SET", set);
        command.args(["run", "job", "true"]).output().expect("a process")
    };
    for (set, is_native) in [("scripts", false), ("Valkey", true)] {
        assert!(run(set).status.success(), "{set}");
        let used: String =
            redis::cmd("INFO").arg("commandstats").query(&mut server.cli()).expect("INFO");
        assert_eq!(used.contains("cmdstat_delifeq"), is_native, "{set}");
    }
    let refused = run("lua");
    assert_eq!(refused.status.code(), Some(125));
    assert!(
        String::from_utf8_lossy(&refused.stderr)
            .contains("TAIRLOCK_COMMAND_SET is not a valid command set")
    );
}
