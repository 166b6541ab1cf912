//! Tests of the conclusions that detection draws from the list of commands and from probes.

use super::*;

const DENIED: &str = "NOPERM this user has no permissions to run the 'eval' command";
const OTHER_KEYS: &str = "NOPERM this user has no permissions to access one of the keys";

/// Finishes a detection. `reply` answers each command, by its words.
fn finish((detection, batch): (Detection, Batch), reply: impl Fn(&str) -> Reply) -> Capabilities {
    let replies: Vec<_> = batch.iter().map(|command| reply(&words(command))).collect();
    detection.finish(&replies).unwrap()
}

/// Returns the reply to `command`, which is `COMMAND INFO`, of a server that has the commands `known`.
fn list(command: &str, known: &[&str]) -> Vec<Reply> {
    let entry = |name| if known.contains(&name) { word(name, &[]) } else { Reply::Nil };
    command.split(' ').skip(2).map(entry).collect()
}

fn release(capabilities: &Capabilities) -> &'static str {
    capabilities.encoding(OpKind::Release).name()
}

#[test]
fn list_decides_where_probes_are_refused_unless_it_is_incomplete() {
    for (omitted, expected) in [(0, "CAD"), (1, "DELIFEQ")] {
        let capabilities = finish(Detection::start(&key()), |command| {
            if !command.starts_with("COMMAND") {
                return error(OTHER_KEYS);
            }
            let mut entries = list(command, &["cad", "evalsha"]);
            entries.truncate(entries.len() - omitted);
            Reply::Array(entries)
        });
        assert_eq!(release(&capabilities), expected);
    }
}

#[test]
fn undecided_probe_rules_out_nothing() {
    let capabilities = finish(Detection::start(&key()), |_| error("LOADING wait"));
    // Only the acquire and the hints need proof of their best encoding.
    let expected = OpKind::ALL.map(|kind| usize::from(kind == OpKind::Acquire || kind.has_hints()));
    assert_eq!(OpKind::ALL.map(|kind| capabilities.index(kind)), expected);
    assert!(OpKind::ALL.into_iter().all(|kind| !capabilities.is_unsupported(kind)));
}

#[test]
fn passing_error_makes_a_proxy_only_until_a_clear_reply() {
    let unknown = || error("ERR unknown command 'CLIENT'");
    for passing in ["ERR purple teapot", "ERR DISABLE You can't write or read", "BUSY a script"] {
        for (clear, is_proxy) in [(Reply::Int(7), false), (error(DENIED), false), (unknown(), true)]
        {
            let found = finish(Detection::start(&key()), |_| error(passing));
            found.resolve_proxy_doubt(&error(passing));
            assert!(found.is_proxy() && found.is_proxy_in_doubt(), "{passing}");
            found.resolve_proxy_doubt(&clear);
            assert_eq!((found.is_proxy(), found.is_proxy_in_doubt()), (is_proxy, false));
        }
    }
    assert!(!finish(Detection::start(&key()), |_| unknown()).is_proxy_in_doubt());
}

#[test]
fn nil_counts_as_a_grant_only_if_a_busy_key_gets_another_reply() {
    let refused = |line| [error(line), error(line)];
    for (replies, expected) in [
        ([Reply::Nil, bytes("first")], "SET NX GET"),
        ([Reply::Nil, Reply::Nil], "SET NX"),
        ([Reply::Ok, Reply::Nil], "SET NX"),
        (refused("ERR syntax error"), "SET NX"),
        (refused(OTHER_KEYS), "SET NX"),
        (refused("MOVED 866 127.0.0.1:7001"), "SET NX GET"),
    ] {
        let capabilities = finish(Detection::start(&key()), |command| {
            replies[usize::from(command.contains("second"))].clone()
        });
        assert_eq!(capabilities.encoding(OpKind::Acquire).name(), expected, "{replies:?}");
    }
    assert_eq!(Capabilities::of(CommandSet::Detect).encoding(OpKind::Acquire).name(), "SET NX");
}

#[test]
fn careful_detection_keeps_the_last_encoding_of_each_kind() {
    let capabilities =
        finish(Detection::start_careful(&key(), false, false), |_| error("LOADING wait"));
    assert_eq!(release(&capabilities), "EVALSHA");
    assert!(OpKind::ALL.into_iter().all(|kind| !capabilities.is_unsupported(kind)));
}

#[test]
fn only_a_user_without_scripts_cannot_release() {
    let scripts = [
        (DENIED, Some(BackendErrorKind::Permission)),
        (OTHER_KEYS, None),
        ("ERR no permissions to run now", None),
        ("ERR unknown command 'EVAL'", Some(BackendErrorKind::Unsupported)),
    ];
    for (reply, refusal) in scripts {
        let capabilities = finish(Detection::start(&key()), |command| {
            error(if command.starts_with("EVAL") { reply } else { "ERR unknown command" })
        });
        assert_eq!(capabilities.release_refusal().map(|error| error.kind()), refusal, "{reply}");
    }
}

#[test]
fn connection_without_a_login_or_in_a_transaction_is_refused() {
    let (detection, _) = Detection::start(&key());
    fails(detection.finish(&[error("NOAUTH required")]), BackendErrorKind::Auth, "password");
    let queued = [Reply::Status("QUEUED".into())];
    fails(detection.finish(&queued), BackendErrorKind::UnexpectedReply, "MULTI");
}

#[test]
fn detector_gives_up_after_four_connections_and_keeps_its_prefix() {
    let options = DetectionOptions { prefix: b"app:".as_slice().into(), ..Default::default() };
    let detector = Detector::new(options);
    let is_retried = || {
        let mut detection = detector.start(Some(key()));
        if detection.next_batch() == ping() {
            assert!(detection.on_replies(&[Reply::Ok]).unwrap().is_none());
        }
        detection.on_closed()
    };
    assert_eq!([(); 5].map(|()| is_retried()), [true, true, true, true, false]);
    assert_eq!(detector.prefix(), b"app:");
}

#[test]
fn closed_connections_do_not_change_the_form_of_values() {
    for (reply, form) in [(Reply::Int(0), "EXCAS"), (error("ERR unknown command"), "EVALSHA")] {
        let detector = Detector::new(DetectionOptions::default());
        // Returns the encodings of values and releases, unless the connection is closed at the probes.
        let connect = |reply: Option<&Reply>| {
            let mut detection = detector.start(Some(key()));
            if detection.next_batch() == ping() {
                detection.on_replies(&[Reply::Ok]).unwrap();
            }
            let Some(reply) = reply else {
                assert!(detection.on_closed());
                return None;
            };
            let replies = vec![reply.clone(); detection.next_batch().len()];
            let found = detection.on_replies(&replies).unwrap().unwrap();
            Some((found.encoding(OpKind::Value).name(), release(&found)))
        };
        assert_eq!(connect(Some(&reply)).unwrap().0, form);
        (0..Detector::MAX_CLOSED).for_each(|_| _ = connect(None));
        assert_eq!(connect(Some(&Reply::Int(0))), Some((form, "EVALSHA")));
    }
}

#[test]
fn server_of_another_kind_or_state_is_named() {
    let node = crate::proto::Address::new("a", 1);
    let slots = parse_cluster_slots(Some(error("ERR unknown command 'CLUSTER'")), &node);
    fails(slots, BackendErrorKind::Unsupported, "not a cluster node");
    fails(parse_master_addr(Some(error("NOAUTH required"))), BackendErrorKind::Auth, "NOAUTH");
    assert_eq!(role().iter().map(words).collect::<Vec<_>>(), ["ROLE"]);
    fails(parse_role(Some(&error("LOADING wait"))), BackendErrorKind::NotReady, "LOADING");
}

#[test]
fn refused_subscription_or_tracking_is_noticed() {
    let (confirmed, denied) = (word("subscribe", &[]), error("NOPERM no channel"));
    assert!(is_subscribed(Some(&confirmed)) && !is_subscribed(Some(&denied)));
    assert_eq!(check_subscribed(Some(&confirmed)), Ok(()));
    fails(check_subscribed(Some(&denied)), BackendErrorKind::Permission, "no channel");
    fails(check_tracking(Some(&error("ERR disabled"))), BackendErrorKind::Server, "disabled");
}
