//! Tests of the table in `docs/guide/idempotency.md` that says what becomes of a request and of its repetition.
//!
//! Each test plays an event, and writes the cells of its row from what it has observed.

use std::{sync::Arc, time::Duration};

use tairlock::{LossReason, testing::TestStore};
use tairlock_tower::{
    __private::{Admission, Fingerprint},
    Idempotency, OnIncomplete, RejectionHandler,
};

use crate::{
    disconnect::disconnect_during,
    fixtures::Probe,
    http_client::{Connection, Response, request, try_post},
    services::{FRAMEWORKS, Framework, Service},
    with_timeout,
};

/// How a handler ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Responds,
    Panics,
    /// The client disconnects. A time limit outside of the layer drops the same future.
    GivenUp,
    LosesLease,
    /// The process ends in the middle of the work.
    Dies,
}

/// The rows: what the handler does, the body that makes it do so, how it ends, and what the first request gets.
const ROWS: &[(&str, &str, End, &str)] = &[
    ("responds, with a status not named below", "ok", End::Responds, "its response"),
    (
        "loses its client, or meets a time limit outside of the layer",
        "ok",
        End::GivenUp,
        "no response",
    ),
    ("loses the lease of its record", "ok", End::LosesLease, "its response"),
    ("responds with a refusal, such as 401 or 404", "refuse", End::Responds, "its response"),
    ("responds with 408 or 5xx, and `Retry-After`", "later", End::Responds, "its response"),
    ("does either after it has updated a value", "debit, refuse", End::Responds, "its response"),
    ("responds with 423, or with any other 408 or 5xx", "fail", End::Responds, "its response"),
    ("returns an error of a lock or a value", "lost", End::Responds, "503 `lost`"),
    ("panics", "panic", End::Panics, "no response"),
    ("ends with its process", "ok", End::Dies, "no response"),
];

const HEADERS: [(&str, &str); 1] = [("idempotency-key", "a")];

/// The record of a request with the key `a` and without an account.
const RECORD: &str = "idempotency:guest:a";

#[tokio::test(flavor = "multi_thread")]
async fn documented_promises_are_kept() {
    let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/guide/idempotency.md");
    let page = std::fs::read_to_string(page).expect("the page");
    let (_, table) = page.split_once("\n| The handler… |").expect("the table");
    let documented: Vec<_> =
        table.lines().skip(2).take_while(|line| line.starts_with('|')).collect();
    let mut observed = Vec::new();
    for &(event, body, end, response) in ROWS {
        let [first, again] = with_timeout(idempotent(OnIncomplete::Reject, body, end)).await;
        let [_, rerun] = with_timeout(idempotent(OnIncomplete::Rerun, body, end)).await;
        assert_eq!(first, response, "{event}");
        observed.push(format!("| {event} | {again} | {rerun} |"));
    }
    assert_eq!(documented, observed, "\n{}\n", observed.join("\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn lock_is_released_however_a_handler_ends() {
    for (end, expected) in [
        (End::Responds, "the lock is free before the response"),
        (End::Panics, "the lock is released in the background"),
        (End::GivenUp, "the work is dropped; the lock is released in the background"),
        (End::LosesLease, "the work is dropped; 503 `lost`"),
    ] {
        assert_eq!(with_timeout(under_lock(end)).await, expected);
    }
}

/// Plays a handler under `#[distributed_lock]`, and says what became of its lock.
async fn under_lock(end: End) -> String {
    let store = TestStore::new();
    let probe = Probe::new(store.client());
    let service = Framework::Axum.serve(&probe).await;
    let path = if end == End::Panics { "/panic/1" } else { "/attribute/1" };
    let first =
        play(&probe, &service, end, path, "", || store.lose("item:1", LossReason::Expired)).await;
    let is_free = probe.is_unlocked("item:1").await;
    store.run(probe.wait_unlocked("item:1")).await;
    let work =
        if end != End::Panics && probe.completed() == 0 { "the work is dropped; " } else { "" };
    match first.as_ref().map(kind) {
        None => format!("{work}the lock is released in the background"),
        Some(Some(problem)) => format!("{work}{problem}"),
        Some(None) => {
            assert!(is_free);
            format!("{work}the lock is free before the response")
        }
    }
}

/// Plays a request with an `Idempotency-Key`, sends it again, and returns the cells of both.
async fn idempotent(on_incomplete: OnIncomplete, body: &'static str, end: End) -> [String; 2] {
    let mut cells = Vec::new();
    for framework in FRAMEWORKS {
        let store = TestStore::new();
        let idempotency = Idempotency::new(store.client()).on_incomplete(on_incomplete);
        let idempotency = idempotency.wait(Duration::from_secs(50));
        let probe = Probe::with(store.client(), idempotency, RejectionHandler::default());
        let service = framework.serve(&probe).await;
        let end_lease = || store.lose(format!("{RECORD}:lock"), LossReason::Expired);
        let first = play(&probe, &service, end, "/once", body, end_lease).await;
        let first = match &first {
            None => "no response".to_owned(),
            Some(response) => kind(response).unwrap_or_else(|| "its response".to_owned()),
        };
        let starts = probe.starts();
        let again = try_post(service.addr, "/once", &HEADERS, body).await.ok();
        let again = match &again {
            // A request that was given up may begin after its client has gone.
            _ if end != End::GivenUp && probe.starts() > starts => "it is executed".to_owned(),
            Some(again) if again.header("idempotency-replayed").is_some() => {
                "it is replayed".to_owned()
            }
            other => other.as_ref().and_then(kind).expect("a problem"),
        };
        cells.push([first, again]);
    }
    assert_eq!(cells[0], cells[1], "{FRAMEWORKS:?}");
    cells.swap_remove(0)
}

/// Sends a request whose handler ends like this, and returns its response. `end_lease` ends the lease of its lock.
async fn play(
    probe: &Arc<Probe>,
    service: &Service,
    end: End,
    path: &'static str,
    body: &'static str,
    end_lease: impl FnOnce(),
) -> Option<Response> {
    let addr = service.addr;
    match end {
        End::Responds | End::Panics => try_post(addr, path, &HEADERS, body).await.ok(),
        End::GivenUp => {
            probe.close_gate();
            let request = request("POST", path, &HEADERS, body);
            disconnect_during(probe, Connection::open_resetting(addr).await, request).await;
            if path != "/once" {
                probe.ended().await;
            }
            probe.open_gate();
            None
        }
        End::LosesLease => {
            probe.close_gate();
            let first = tokio::spawn(try_post(addr, path, &HEADERS, body));
            probe.started().await;
            end_lease();
            probe.open_gate();
            first.await.expect("no panic").ok()
        }
        End::Dies => {
            let fingerprint = Fingerprint::new("POST", path, None, body.as_bytes());
            let admitted = probe.idempotency.admit(RECORD.to_owned(), fingerprint).await;
            let Ok(Admission::Execute(mut execution)) = admitted else { panic!("{admitted:?}") };
            execution.begin().await.expect("in memory");
            std::mem::forget(execution);
            end_lease();
            None
        }
    }
}

/// The status and the kind of a problem, as the table has them.
fn kind(response: &Response) -> Option<String> {
    let (_, kind) = response.body.split_once("handlers.md#")?;
    let (kind, _) = kind.split_once('"')?;
    Some(format!("{} `{kind}`", response.status))
}
