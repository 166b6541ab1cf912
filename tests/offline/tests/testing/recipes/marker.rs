//! The move from a `SET NX` marker to `#[run_once]`, from `docs/guide/migration.md`.

use std::{cell::RefCell, collections::BTreeSet};

use tairlock::run_once;

use super::{
    TIMEOUT,
    isolate::isolate,
    ordinary::{
        DOUBTS, HUNG_CONNECT, Harm, meet_events,
        outside::{self, send as send_mail},
    },
    refusal::is_refusal,
};

#[run_once(key = "mail:{id}", keep = "7d", attempt = attempt)]
async fn send_beside_old_instances(id: u64) -> anyhow::Result<()> {
    attempt.mark_unknown();
    if !isolate(TIMEOUT, set_marker_if_absent(id)).await? {
        return Ok(()); // An old instance has taken this mail.
    }
    let sent = isolate(TIMEOUT, send_mail(id)).await;
    if sent.as_ref().is_err_and(is_refusal) {
        isolate(TIMEOUT, delete_marker(id)).await?; // Otherwise the retry would skip the mail.
        attempt.clear_unknown();
    }
    sent
}

thread_local! {
    static MARKERS: RefCell<BTreeSet<u64>> = const { RefCell::new(BTreeSet::new()) };
}

async fn set_marker_if_absent(id: u64) -> anyhow::Result<bool> {
    Ok(MARKERS.with_borrow_mut(|markers| markers.insert(id)))
}

async fn delete_marker(id: u64) -> anyhow::Result<()> {
    MARKERS.with_borrow_mut(|markers| markers.remove(&id));
    Ok(())
}

#[test]
fn marker_meets_the_ordinary_events() {
    meet_events(&[(DOUBTS, Harm::Unknown, 1), (HUNG_CONNECT, Harm::Unknown, 1)], async |fleet| {
        MARKERS.take();
        let old_instance = async |id| {
            if set_marker_if_absent(id).await.unwrap() {
                outside::record(id);
            }
        };
        old_instance(fleet.jobs().end - 1).await;
        fleet.serve(async |_, id| send_beside_old_instances(id).await).await;
        for sent in outside::with_ledger(|ledger| ledger.effects.clone()) {
            old_instance(sent).await;
        }
    });
}
