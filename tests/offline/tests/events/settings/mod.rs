//! Every setting of a client against every feature.
//!
//! `table.rs` states which pairs have an effect. A method of the builder without a column there, or
//! a call without a row, fails a test as soon as it is in the list of the public API.

mod calls;
mod table;

use std::{sync::OnceLock, time::Duration};

use calls::{asynchronous, blocking};
use table::{Feature, NO_FEATURES, OF_CONNECTIONS, ROWS, SETTINGS, Setting};
use tairlock::{
    BackendErrorKind, Confirm, Error, Operation,
    testing::{Entry, Fault, Outcome, TestStore},
};
use tairlock_core::{
    key::slot::fence_key,
    op::{Op, Response},
    time::Clock,
};

use crate::{
    body::Body,
    features::{Driver, request},
    jobs::Jobs as _,
    outcome::Caller,
};

const PREFIX: &str = "shop:";
const LABEL: &str = "till-7";
const TIMEOUT: Duration = Duration::from_millis(50);
const CLIENT_TTL: Duration = Duration::from_secs(130);
const RETENTION: Duration = Duration::from_secs(3_600);

/// Returns whether `feature` succeeds on a client that has `setting` if `is_set`.
async fn succeeds(
    store: &TestStore,
    (feature, driver): (Feature, Driver),
    setting: Setting,
    is_set: bool,
    begin: &(dyn Fn() + Sync),
) -> bool {
    let is_in_run = is_set && setting == Setting::ConfirmOfRun;
    let confirm = Confirm::replicas(1);
    if driver == Driver::Blocking {
        let store = tairlock_sync::testing::TestStore::of_server(store.server());
        let client = store.machine_with("a", |it| blocking::configure(it, setting, is_set));
        let call = || Ok::<_, Error>(blocking::call(feature, &client, begin).is_ok());
        let run = client.job("outer").confirm(confirm).ttl(RETENTION);
        return store.run(|| if is_in_run { run.run(|_| call()) } else { call() }).unwrap();
    }
    let client = store.machine_with("a", |it| asynchronous::configure(it, setting, is_set));
    let call = Box::pin(async {
        if feature != Feature::Request {
            return Ok::<_, Error>(asynchronous::call(feature, &client, begin).await.is_ok());
        }
        begin();
        let body =
            Body::new(Clock::of_test(store.server().virtual_clock().clone()), Duration::ZERO);
        Ok(request(client.clone(), body).await == Caller::Success)
    });
    let run = client.job("outer").confirm(confirm).ttl(RETENTION);
    if is_in_run { store.run(run.run(|_| call)).await } else { store.run(call).await }.unwrap()
}

/// Returns whether a call shows the effect of `setting`, which its client has if `is_set`.
async fn shows(call: (Feature, Driver), setting: Setting, is_set: bool) -> bool {
    let (store, earlier) = (TestStore::new(), OnceLock::new());
    store.replicate();
    let server = store.server();
    let begin = || {
        earlier.set(server.history().len()).unwrap();
        match setting {
            Setting::Prefix | Setting::FenceRetention => {}
            // The tokens stay, so that they can be inspected afterwards.
            Setting::Label | Setting::Ttl => server.inject(
                Fault::refused(BackendErrorKind::Permission).during(Operation::Release).always(),
            ),
            Setting::ResponseTimeout => server.inject(Fault::slow(TIMEOUT * 2)),
            Setting::Confirm
            | Setting::DefaultConfirm
            | Setting::SparedWrites
            | Setting::ConfirmOfRun => server.set_replicas(0),
        }
    };
    let has_succeeded = succeeds(&store, call, setting, is_set, &begin).await;
    let sent = store.history().split_off(*earlier.get().unwrap());
    let is_grant = |it: &&Entry| matches!(it.operation, Operation::Acquire | Operation::Resume);
    match (setting, sent.iter().find(is_grant)) {
        (Setting::Prefix, _) => {
            sent.iter().all(|it| it.key.as_bytes().starts_with(PREFIX.as_bytes()))
        }
        (Setting::ResponseTimeout, _) => {
            sent[0].outcome == Outcome::Failed(BackendErrorKind::Timeout)
        }
        (Setting::Label | Setting::FenceRetention | Setting::Ttl, None) => false,
        (Setting::Label, Some(grant)) => {
            let holder = store.client().inspect(grant.key.as_bytes()).await.unwrap();
            holder.is_some_and(|it| it.label() == Some(LABEL))
        }
        (Setting::Ttl, Some(grant)) => {
            let left = server.store().execute(&Op::QueryTtl { key: grant.key.clone() });
            let expected = CLIENT_TTL / 2..CLIENT_TTL * 2;
            matches!(left, Ok(Response::Ttl(Some(left))) if expected.contains(&left))
        }
        (Setting::FenceRetention, Some(grant)) => {
            let left = server.store().execute(&Op::QueryTtl { key: fence_key(&grant.key) });
            matches!(left, Ok(Response::Ttl(Some(left))) if left < RETENTION * 2)
        }
        (
            Setting::Confirm
            | Setting::DefaultConfirm
            | Setting::SparedWrites
            | Setting::ConfirmOfRun,
            _,
        ) => !has_succeeded || store.elapsed() >= Duration::from_secs(60),
    }
}

#[tokio::test]
async fn each_feature_obeys_the_settings_of_its_row() {
    let mut wrong = Vec::new();
    for &(feature, cells, _) in ROWS {
        for ((setting, _), obeys) in SETTINGS.into_iter().zip(cells) {
            let calls = [Driver::Async, Driver::Blocking].map(|driver| (feature, driver));
            // The idempotency layer is async only.
            for call in calls.into_iter().filter(|it| *it != (Feature::Request, Driver::Blocking)) {
                let (with, without) =
                    (shows(call, setting, true).await, shows(call, setting, false).await);
                if with != obeys || without {
                    wrong.push(format!("{call:?}: {with} with {setting:?}, {without} without"));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// Returns the setting or the call in a `line` of the public API, if the table lacks it.
fn undecided(line: &str) -> Option<String> {
    let (path, signature) = line.split_once(": pub ")?;
    let (krate, owner) = path.split_once("::")?;
    let method = signature.split_once("fn ")?.1.split(['(', '<']).next()?;
    let call = format!("{owner}::{method}");
    let names = |list: &str, name: &str| list.split(' ').any(|it| it == name);
    let is_decided = if owner == "ClientBuilder" {
        names(OF_CONNECTIONS, method) || SETTINGS.iter().any(|(_, name)| *name == method)
    } else if krate == "tairlock" && signature.starts_with("async") && !owner.contains("::") {
        names(NO_FEATURES, &call) || ROWS.iter().any(|(.., calls)| names(calls, &call))
    } else {
        true
    };
    (!is_decided).then_some(call)
}

#[test]
fn every_pair_of_setting_and_feature_is_decided() {
    let api = include_str!("../../../../api.txt");
    let missing = |api: &str| api.lines().filter_map(undecided).collect::<Vec<_>>();
    assert_eq!(missing(api), [""; 0], "give each a column or a row in `table.rs`");
    let planted = api.replace("fn pool_size(", "fn colour(").replace("fn overwrite(", "fn append(");
    assert_eq!(missing(&planted), ["Versioned::append", "ClientBuilder::colour"]);
}
