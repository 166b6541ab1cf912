//! Cases of elections.

use std::{
    thread,
    time::{Duration, SystemTime},
};

use tairlock::{ConfigError, Error, Leadership, LossReason, ReleaseOutcome};

use super::Context;
use crate::HANG_TIMEOUT;

pub(super) fn candidates_lead_one_after_the_other(context: Context<'_>) {
    let (first, second) = (context.client(), context.client());
    let options = context.election("e").payload("10.0.0.1:80");
    let later = context.election("e").payload("zwei é");
    assert!(second.leader(&options).expect("readable").is_none());
    let guard = first.campaign(&options).expect("the only candidate");
    for (client, is_own) in [(&first, true), (&second, false)] {
        let leader = client.leader(&options).expect("readable").expect("a leader");
        assert_eq!((leader.payload(), leader.label()), (Some("10.0.0.1:80"), None));
        assert_eq!((leader.term(), leader.is_own()), (Some(guard.term().number()), is_own));
        let since = leader.since().expect("the server's time");
        assert!(since <= SystemTime::now() + Duration::from_secs(1), "the clocks differ");
        assert!(since >= SystemTime::now() - HANG_TIMEOUT);
    }
    let busy = second.campaign(&later.clone().wait(Duration::ZERO)).map(drop).unwrap_err();
    assert!(busy.is_busy(), "{busy}");

    thread::scope(|scope| {
        let next = scope.spawn(|| second.campaign(&later).expect("elected"));
        let old = guard.term().number();
        assert_eq!(guard.resign().expect("release"), ReleaseOutcome::Released);
        let next = next.join().expect("no panic");
        assert!(next.term().number() > old, "the term's number increases");
        let leader = first.leader(&options).expect("readable").expect("a leader");
        assert_eq!((leader.payload(), leader.term()), (Some("zwei é"), Some(next.term().number())));
        let stored = context.test_server.get(&options.name).expect("the lock");
        assert_eq!(stored, next.term().lease().token().as_bytes(), "the token and nothing else");
        drop(next);
    });
}

pub(super) fn removed_leader_loses_its_term(context: Context<'_>) {
    let (first, second) = (context.client(), context.client());
    let options = context.election("e");
    let guard = first.campaign(&options).expect("the only candidate");
    let leader = second.leader(&options).expect("readable").expect("a leader");
    assert!(leader.payload().is_none() && leader.label().is_some(), "{leader:?}");
    thread::scope(|scope| {
        let next = scope.spawn(|| second.campaign(&options).expect("elected"));
        assert!(first.force_release(&options.name).expect("released").is_some());
        let lost = guard.term().wait_lost(HANG_TIMEOUT).expect("the term ends");
        assert!([LossReason::KeyMissing, LossReason::HeldByOther].contains(&lost), "{lost}");
        let next = next.join().expect("no panic");
        assert!(next.term().is_held() && next.term().number() > guard.term().number());
    });
}

/// The next leader that is reported, by its payload; `None` for a vacancy.
fn next(changes: &mut dyn Iterator<Item = Leadership>) -> Option<String> {
    match changes.next().expect("the client is open") {
        Leadership::Leader(leader) => Some(leader.payload().expect("a payload").to_owned()),
        Leadership::Vacant => None,
        other => panic!("the server is up: {other:?}"),
    }
}

pub(super) fn observers_see_each_leader(context: Context<'_>) {
    let (candidate, watching) = (context.client(), context.client());
    let named = |payload: &str| context.election("e").payload(payload);
    let mut changes = watching.observe(&context.election("e")).expect("an observer");
    assert_eq!(next(&mut changes), None, "the present result comes first");
    for payload in ["a", "b"] {
        let guard = candidate.campaign(&named(payload)).expect("elected");
        assert_eq!(next(&mut changes).as_deref(), Some(payload));
        let mut late = watching.observe(&context.election("e")).expect("an observer");
        assert_eq!(next(&mut late).as_deref(), Some(payload));
        assert_eq!(guard.resign().expect("release"), ReleaseOutcome::Released);
        assert_eq!(next(&mut changes), None);
    }
    watching.close();
    assert!(changes.next().is_none());
    assert!(changes.next().is_none(), "an ended observer can be asked again");
    assert!(matches!(watching.observe(&named("a")).map(drop), Err(Error::Closed)));
}

pub(super) fn invalid_payload_is_refused(context: Context<'_>) {
    let client = context.client();
    for payload in ["", "a\nb", &"p".repeat(121)] {
        let error = client.campaign(&context.election("e").payload(payload)).map(drop).unwrap_err();
        assert!(matches!(error, Error::Config(ConfigError::BadPayload { .. })), "{error}");
    }
    let longest = context.election("e").payload(&"p".repeat(120));
    assert!(client.campaign(&longest).expect("elected").term().is_held());
}
