//! Unfinished idempotent requests, as an operator finds and settles them.

use serde_json::{Value, json};
use tairlock_tests::server::Server;
use tairlock_tower::{
    __private::{Admission, Fingerprint},
    idempotency::Idempotency,
};

use crate::fixtures::{Cli, patient, server};

const RUN: &str = "0123456789abcdef";

fn store(server: &Server, key: &str, state: &str) {
    let record = format!("{{\"fingerprint\":\"f\",\"run\":\"{RUN}\",\"state\":\"{state}\"}}\n");
    let mut command = redis::cmd("HSET");
    command
        .arg(key)
        .arg(&["version", "1", "value", &record])
        .exec(&mut server.cli())
        .expect("HSET");
}

fn states(cli: &Cli, arguments: &[&str]) -> Value {
    let records = cli.output(&[arguments, &["--json"]].concat()).json();
    records.iter().map(|it| json!([it["key"], it["once"]["state"]])).collect()
}

#[test]
fn unfinished_requests_are_listed_and_found_by_scope_and_key() {
    let (server, cli) = server();
    for key in ["idempotency:a%3Ab:k", "idempotency:%_:old", "idempotency:plain"] {
        store(&server, &format!("shop:{key}"), "begun");
    }
    store(&server, "shop:idempotency:done", "not-kept");
    // A value of the program that only looks like a record.
    store(&server, "shop:payment:1", "begun");
    // A lock and a value of the program, under keys that look like those of records.
    let _lock = cli.hold(&["shop:idempotency:lock"]);
    let value = ["shop:idempotency:value", "version", "1", "value", "7"];
    redis::cmd("HSET").arg(&value).exec(&mut server.cli()).expect("HSET");
    let states = |arguments: &[&str]| states(&cli, &[arguments, &["--prefix", "shop:"]].concat());
    let [scoped, old, plain] =
        ["a%3Ab:k", "%_:old", "plain"].map(|key| json!([format!("idempotency:{key}"), "unknown"]));
    assert_eq!(states(&["ls", "--unknown"]), json!([old, scoped, plain]));
    assert_eq!(states(&["ls", "--unknown", "*:k"]), json!([scoped]));
    assert_eq!(states(&["ls", "--unknown", "payment:*"]), json!([]));
    assert_eq!(states(&["inspect", "--scope", "a:b", "k"]), json!([scoped]));
    assert_eq!(states(&["inspect", "idempotency:plain"]), json!([plain]));
    assert_eq!(states(&["inspect", "idempotency:none"]), json!([["idempotency:none", null]]));
    assert_eq!(
        states(&["inspect", "--request", "old", "done", "k"]),
        json!([old, ["idempotency:done", "done"], ["idempotency:k", null]])
    );
    assert_eq!(cli.output(&["inspect", "shop:idempotency:lock", "--json"]).json()[0]["held"], true);
}

#[test]
fn only_an_unfinished_request_is_settled() {
    let (server, cli) = server();
    store(&server, "idempotency:ada:paid", "begun");
    store(&server, "idempotency:ada:unpaid", "begun");
    let resolve = ["resolve", "--scope", "ada", "paid", "{}"];
    for (wrong, code, hint) in [
        (&[][..], 125, "--status 201"),
        (&["--status", "99"], 125, "200..600"),
        (&["--status", "201", "--header", "a b: c"], 125, "\"a b\" is not valid"),
        (&["--status", "201", "--run", "00000000000000a1"], 1, RUN),
    ] {
        let refused = cli.output(&[&resolve, wrong].concat());
        assert!(refused.code == Some(code) && refused.stderr.contains(hint), "{refused:?}");
    }
    let no_request = cli.output(&["resolve", "paid", "{}", "--status", "201"]);
    assert!(
        no_request.code == Some(125) && no_request.stderr.contains("--scope"),
        "{no_request:?}"
    );
    let right =
        [&resolve[..], &["--status", "201", "--header", "Location: /7", "--run", RUN]].concat();
    assert_eq!([cli.output(&right).code, cli.output(&right).code], [Some(0), Some(1)]);
    let stored: String = redis::cmd("HGET")
        .arg(&["idempotency:ada:paid", "value"])
        .query(&mut server.cli())
        .expect("HGET");
    let headers =
        r#""status":201,"headers":[["location","/7"],["content-type","application/json"]]}"#;
    assert!(stored.ends_with(&format!("{headers}\n{{}}")), "{stored}");

    let forgotten =
        cli.output(&["forget", "idempotency:ada:paid", "idempotency:ada:unpaid", "--json"]).json();
    assert_eq!([&forgotten[0]["forgotten"], &forgotten[1]["forgotten"]], [false, true]);
    let left = states(&cli, &["inspect", "--scope", "ada", "paid", "unpaid"]);
    assert_eq!(left, json!([["idempotency:ada:paid", "done"], ["idempotency:ada:unpaid", null]]));
}

#[test]
fn request_that_runs_or_is_settled_during_the_wait_is_left_alone() {
    let (server, cli) = server();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let _running = runtime.block_on(async {
        let client = patient(&server).build().await.expect("a client");
        let fingerprint = Fingerprint::new("POST", "/", None, b"");
        let admitted = Idempotency::new(client).admit("idempotency:a".into(), fingerprint).await;
        let Ok(Admission::Execute(execution)) = admitted else { panic!("the request is new") };
        execution.begin_or_abandon().await.expect("it is begun")
    });
    let busy = cli.output(&["forget", "idempotency:a"]);
    assert!(busy.code == Some(124) && busy.stderr.contains("is in progress"), "{busy:?}");
    assert_eq!(states(&cli, &["inspect", "idempotency:a"]), json!([["idempotency:a", "running"]]));

    // A success with one key hides no failure with another, of either kind and in either order.
    let _job = cli.hold(&["job", "--once", "--keep=1d", "--on-error=retry"]);
    for running in ["job", "idempotency:a"] {
        for other in ["free", "idempotency:b"] {
            for keys in [[running, other], [other, running]] {
                store(&server, "idempotency:b", "begun");
                let busy = cli.output(&[&["forget", "--wait", "0s"], &keys[..]].concat());
                assert_eq!(busy.code, Some(124), "{keys:?}: {busy:?}");
            }
        }
    }

    store(&server, "idempotency:b", "begun");
    let retry = cli.hold(&["idempotency:b:lock", "--timeout", "30s"]);
    let mut forget = cli.start(&["forget", "idempotency:b", "--wait", "1h", "--timeout", "30s"]);
    cli.await_waiter("idempotency:b:lock");
    redis::cmd("DEL").arg("idempotency:b").exec(&mut server.cli()).expect("DEL");
    retry.terminate();
    assert_eq!(forget.line(), "idempotency:b: not forgotten, has no record");
    assert!(forget.exited_successfully());
}

/// Without the service's prefix, the payments were listed and the requests were not.
#[test]
fn request_is_listed_with_its_origin_and_settled_without_the_prefix() {
    let (server, cli) = server();
    let key = "shop:idempotency:ada:k";
    store(&server, key, r#"begun","began":1790000000000,"holder":"web-1"#);
    let listed = &cli.output(&["ls", "--unknown", "--json"]).json()[0];
    let shown = [&listed["key"], &listed["once"]["holder"], &listed["once"]["since"]];
    assert_eq!(shown, [key, "web-1", "2026-09-21T14:13:20Z"]);
    assert_eq!(cli.output(&["forget", key, "--run", RUN]).code, Some(0));
    assert_eq!(states(&cli, &["ls", "--unknown"]), json!([]));
}

/// It was left out, and the command exited with 0.
#[test]
fn request_that_cannot_be_read_is_listed() {
    let (server, cli) = server();
    store(&server, "idempotency:k", "of a later release");
    assert_eq!(states(&cli, &["ls", "--unknown"]), json!([["idempotency:k", "unreadable"]]));
    assert!(cli.output(&["ls", "--unknown"]).stderr.contains("a record is unreadable"));
}

/// After a move to Tair, the list lacked the requests from before.
#[test]
fn hashes_and_tairstrings_are_listed_together() {
    let server = tairlock_tests::targets::tair(Server::redis7()).start().expect("a server");
    let send =
        |words: &[&str]| redis::Cmd::new().arg(words).exec(&mut server.cli()).expect("a write");
    store(&server, "idempotency:old", "begun");
    store(&server, "idempotency:old and done", "not-kept");
    send(&[
        "EXSET",
        "idempotency:new",
        "{\"fingerprint\":\"f\",\"run\":\"1\",\"state\":\"begun\"}\n",
    ]);
    send(&["HSET", "old:tairlock:once", "version", "1", "value", "begun 01\n"]);
    send(&["EXSET", "new:tairlock:once", "begun 02\n"]);
    send(&["EXSET", "new and done:tairlock:once", "done 03\n7"]);
    let all = ["idempotency:new", "idempotency:old", "new", "old"].map(|key| [key, "unknown"]);
    assert_eq!(states(&Cli::new(&server.url()), &["ls", "--unknown"]), json!(all));
}

#[test]
fn stored_responses_stay_on_the_server() {
    let (server, cli) = server();
    store(&server, "idempotency:k", "begun");
    let body = "x".repeat(100_000);
    let resolved = cli.output(&["resolve", "idempotency:k", &body, "--raw", "--status", "201"]);
    assert_eq!(resolved.code, Some(0));
    assert_eq!(states(&cli, &["ls", "--unknown"]), json!([]));
    let info: redis::InfoDict = redis::cmd("INFO").query(&mut server.cli()).expect("INFO");
    assert!(info.get::<usize>("total_net_output_bytes").expect("a count") < body.len());
    let shown = cli.output(&["inspect", "idempotency:k"]).stdout;
    assert!(shown.contains(&format!("result: {}… (100000 bytes)\n", &body[..200])), "{shown}");
}
