//! Cases of a versioned value's bytes, its expiry, and refused values.

use std::time::{Duration, Instant};

use tairlock::{After, BackendErrorKind, Error, Expiry, Snapshot};

use super::{take, ways::ValueContext};
use crate::driver::Value;

fn read_existing(value: &dyn Value) -> Snapshot<Vec<u8>> {
    value.read().expect("read").expect("a value is there")
}

pub(super) fn any_bytes_are_a_valid_value(context: ValueContext<'_>) {
    let client = context.client();
    let large: Vec<u8> = (0..100_000).map(|n: u32| (n % 251) as u8).collect();
    for (nth, bytes) in
        [&b""[..], b"\0", b"OK", b"\r\n$-1\r\n", b"\xff\xfe", &large].into_iter().enumerate()
    {
        let value = client.value(&context.value_options(&format!("k{nth}")));
        let version = value.create(b"before").expect("create");
        value
            .update(&mut |copy| {
                *copy = bytes.to_vec();
                Ok(())
            })
            .expect("update");
        let whole = Snapshot::new(bytes.to_vec(), version + 1);
        assert!(read_existing(&*value) == whole, "value {nth}");
        // A refusal carries it, too.
        value
            .update(&mut |copy| {
                assert!(copy == bytes, "value {nth}");
                copy.push(b'+');
                Ok(())
            })
            .expect("update");
        let conflict = value.compare_and_set(bytes, version).expect_err("stale");
        assert!(conflict.is_conflict(), "{conflict}");
        value.remove(version + 2).expect("remove");
    }
}

pub(super) fn undecodable_value_is_left_unchanged(context: ValueContext<'_>) {
    let client = context.client();
    let value = client.value(&context.value_options("k"));
    for bytes in [&b"\xff"[..], b"", b"{", b"null"] {
        value.overwrite(bytes).expect("overwrite");
        let before = read_existing(&*value);
        let readings = [
            value.read_json().map(drop),
            value.update_json(&mut |_| panic!("called on what cannot be read")),
        ];
        for error in readings.into_iter().map(|reading| reading.expect_err("not a number")) {
            assert!(matches!(error, Error::Decode { codec: "JSON", .. }), "{error:?}");
            assert!(error.to_string().contains(context.name), "names the key: {error}");
        }
        assert_eq!(read_existing(&*value), before, "left as it was");
    }
    value.overwrite(b"\xff").expect("overwrite");
    let error = value.read_text().expect_err("no text");
    assert!(matches!(error, Error::Decode { codec: "text", .. }), "{error:?}");
    assert!(error.to_string().contains(context.name), "names the key: {error}");

    // As another program may have written it.
    value.overwrite(b" 7\n").expect("overwrite");
    let before = read_existing(&*value);
    value.update_json(&mut |_| Ok(())).expect("update");
    assert_eq!(read_existing(&*value), before, "unchanged is not written");
    value
        .update_json(&mut |number| {
            *number += 1;
            Ok(())
        })
        .expect("update");
    assert_eq!(value.read_json().expect("read").expect("there").value, 8);
}

pub(super) fn foreign_type_is_named_in_the_error(context: ValueContext<'_>) {
    let client = context.client();
    context.test_server.steal(&context.key("string"), "something");
    context.test_server.put_foreign(&context.key("hash"));
    for kind in ["string", "hash"] {
        let value = client.value(&context.value_options(kind));
        let mut change = |bytes: &mut Vec<u8>| {
            bytes.push(b'!');
            Ok(())
        };
        for refused in [
            value.read().map(drop),
            value.update(&mut change),
            value.update_or(b"0", &mut change),
            value.create(b"0").map(drop),
            value.overwrite(b"0").map(drop),
            value.compare_and_set(b"0", 1).map(drop),
            value.remove(1),
        ] {
            let error = refused.expect_err("another kind");
            let fault = error.backend_error().unwrap_or_else(|| panic!("{error}"));
            assert_eq!(fault.kind(), BackendErrorKind::WrongType, "{error}");
            let reported = error.to_string();
            assert!(reported.contains(kind) && reported.contains("versioned value"), "{reported}");
            assert!(reported.contains(context.name), "names the key: {reported}");
        }
    }
    let left = context.test_server.get(&context.key("string"));
    assert_eq!(left.as_deref(), Some(&b"something"[..]));

    // And a value is no lock.
    client.value(&context.value_options("value")).create(b"0").expect("create");
    let error = client.try_acquire(&context.options("value")).map(drop).expect_err("no lock");
    assert_eq!(
        error.backend_error().expect("a fault").kind(),
        BackendErrorKind::WrongType,
        "{error}"
    );
    let held = take(&*client, &context.options("lock"));
    let error = client.value(&context.value_options("lock")).overwrite(b"0").expect_err("no value");
    assert_eq!(
        error.backend_error().expect("a fault").kind(),
        BackendErrorKind::WrongType,
        "{error}"
    );
    assert!(held.lease().is_held());
}

pub(super) fn write_sets_its_expiry(context: ValueContext<'_>) {
    let client = context.client();
    let ttl = || context.test_server.ttl(&context.key("k")).expect("it is there");
    let with = |expiry| client.value(&context.value_options("k").expire(expiry));
    let (stays, keeps) = (with(Expiry::Persist), with(Expiry::Kept));
    let minute = with(Expiry::After(Duration::from_secs(60)));
    let hour = Duration::from_secs(3600);
    let mut change = |bytes: &mut Vec<u8>| {
        bytes.push(b'+');
        Ok(())
    };

    let mut version = minute.create(b"").expect("create");
    assert!(ttl() <= Duration::from_secs(60) && ttl() > Duration::from_secs(30), "{:?}", ttl());
    for way in 0..3 {
        for (handle, range) in [
            (&stays, hour..Duration::MAX),
            (&keeps, hour..Duration::MAX),
            (&minute, Duration::from_secs(30)..Duration::from_secs(61)),
            (&keeps, Duration::from_secs(1)..Duration::from_secs(61)),
        ] {
            match way {
                0 => handle.update(&mut change).expect("update"),
                1 => _ = handle.compare_and_set(b"x", version).expect("swap"),
                _ => _ = handle.overwrite(b"y").expect("overwrite"),
            }
            version += 1;
            assert_eq!(read_existing(&**handle).version, version);
            let left = ttl();
            assert!(
                range.contains(&left) || (left == Duration::MAX && range.end == left),
                "{left:?}"
            );
        }
    }
    // Without `expire`, nothing may replace a value that expires.
    let unstated = client.value(&context.value_options("k"));
    for refused in [
        unstated.update(&mut change),
        unstated.compare_and_set(b"z", version).map(drop),
        unstated.overwrite(b"y").map(drop),
    ] {
        let error = refused.expect_err("it has an expiry").to_string();
        assert!(error.contains("`expire = keep` if it must still expire on time"), "{error}");
    }
    assert_eq!(read_existing(&*unstated).version, version);
    assert!(ttl() <= Duration::from_secs(60), "{:?}", ttl());
    assert!(unstated.compare_and_set(b"z", version - 1).expect_err("stale").is_conflict());
    stays.overwrite(b"y").expect("overwrite");
    assert_eq!(ttl(), Duration::MAX);
    unstated.overwrite(b"y").expect("it has no expiry");
    unstated.update(&mut change).expect("it has no expiry");
    let version = minute.overwrite(b"y").expect("overwrite");

    // A conflict is reported with an expiry as without one, also for a missing key.
    assert!(minute.compare_and_set(b"z", version - 1).expect_err("stale").is_conflict());
    assert!(keeps.compare_and_set(b"z", version - 1).expect_err("stale").is_conflict());
    context.test_server.delete(&context.key("k"));
    for handle in [&stays, &keeps, &minute] {
        let error = handle.compare_and_set(b"z", version).expect_err("gone");
        assert!(matches!(error, Error::Conflict { found: None, .. }), "{error}");
    }

    let short = with(Expiry::After(Duration::from_millis(30)));
    short.create(b"short").expect("create");
    let until = Instant::now() + Duration::from_secs(10);
    while short.read().expect("read").is_some() {
        assert!(Instant::now() < until, "it stays");
    }
    for refused in [Duration::ZERO, Duration::from_micros(999), Duration::MAX] {
        let error = with(Expiry::After(refused)).create(b"").expect_err("refused");
        assert!(matches!(error, Error::Config(_)), "{error}");
    }
}

pub(super) fn only_the_chosen_calls_set_an_expiry(context: ValueContext<'_>) {
    const HOUR: Duration = Duration::from_secs(3_600);
    let client = context.client();
    let with = |after| client.value(&context.value_options("k").expire_after(after));
    let (hourly, plain) = (with(After::Access(HOUR.into())), with(After::Access(Expiry::Kept)));
    let hours_left = || {
        let (stored, read) = (context.test_server.ttl(&context.key("k")), read_existing(&*plain));
        let stored = stored.filter(|it| *it != Duration::MAX);
        let hours = |left: Duration| left.div_duration_f64(HOUR).round() as u64;
        assert_eq!(read.remaining.map(hours), stored.map(hours));
        stored.map(hours)
    };
    for (expiry, set) in [(Expiry::After(HOUR * 9), Some(9)), (Expiry::Persist, None)] {
        // With each choice: whether an unchanged value gets the expiry, and whether a changed one does.
        for (after, is_set) in [
            (After::Creation(expiry), [false, false]),
            (After::Change(expiry), [false, true]),
            (After::Access(expiry), [true, true]),
        ] {
            let value = with(after);
            let write = |way, new: &[u8], version| {
                let mut change = |bytes: &mut Vec<u8>| {
                    new.clone_into(bytes);
                    Ok(())
                };
                match (way, version) {
                    (0, _) => value.update_or(new, &mut change),
                    (1, _) => value.overwrite(new).map(drop),
                    (_, Some(version)) => value.compare_and_set(new, version).map(drop),
                    (_, None) => value.create(new).map(drop),
                }
                .expect("a write");
            };
            for way in 0..3 {
                context.test_server.delete(&context.key("k"));
                write(way, b"new", None);
                assert_eq!(hours_left(), set, "{after:?}, way {way}");
                for (new, is_set) in [b"old", b"new"].into_iter().zip(is_set) {
                    write(way, new, Some(hourly.overwrite(b"old").expect("overwrite")));
                    let expected = if is_set { set } else { Some(1) };
                    assert_eq!(hours_left(), expected, "{after:?}, way {way}, {new:?}");
                }
            }
        }
    }
}

pub(super) fn unchanged_or_failed_update_writes_nothing(context: ValueContext<'_>) {
    let client = context.client();
    let value = client.value(&context.value_options("k"));
    let own = || Error::NoDefaultClient;
    let mut absent = |_: &mut Vec<u8>| panic!("called on nothing");
    assert!(matches!(value.update(&mut absent), Err(Error::NotFound { .. })));
    assert_eq!(value.read().expect("read"), None);
    assert!(value.update_or(b"0", &mut |_| Err(own())).is_err());
    assert_eq!(value.read().expect("read"), None);

    let version = value.create(b"0").expect("create");
    let error = value.create(b"1").expect_err("there");
    assert!(
        matches!(error, Error::Conflict { expected: None, found: Some(found), .. } if found == version)
    );
    value.update(&mut |_| Ok(())).expect("update");
    let failed = value.update(&mut |copy| {
        copy.push(b'!');
        Err(own())
    });
    assert!(matches!(failed, Err(Error::NoDefaultClient)), "{failed:?}");
    assert_eq!(read_existing(&*value), Snapshot::new(b"0".to_vec(), version));

    value
        .update_option(&mut |copy| {
            assert_eq!(copy.as_deref(), Some(&b"0"[..]));
            *copy = None;
            Ok(())
        })
        .expect("update");
    assert_eq!(value.read().expect("read"), None, "left nothing");
    value
        .update_option(&mut |copy| {
            assert!(copy.replace(b"1".to_vec()).is_none());
            Ok(())
        })
        .expect("update");
    assert_eq!(read_existing(&*value).value, b"1");
    assert!(read_existing(&*value).version > version);
}

pub(super) fn default_is_stored(context: ValueContext<'_>) {
    let value = context.client().value(&context.value_options("k"));
    for default in [b"111", b"222"] {
        let mut seen = Vec::new();
        let get = &mut |copy: &mut Vec<u8>| {
            seen.clone_from(copy);
            Ok(())
        };
        value.update_or(default, get).expect("update");
        assert_eq!(seen, b"111");
    }
    assert_eq!(read_existing(&*value).value, b"111");
}

/// Appends a byte to a value that has `len` of them, and asserts that the body sees no other length.
fn append_once(value: &dyn Value, len: usize) {
    let mut seen = Vec::new();
    let append = &mut |copy: &mut Vec<u8>| {
        seen.push(copy.len());
        copy.push(b'+');
        Ok(())
    };
    value.update_or(b"", append).expect("update");
    assert_eq!(seen, [len]);
}

pub(super) fn body_under_a_lock_sees_the_stored_value(context: ValueContext<'_>) {
    let clients = [context.client(), context.client()];
    let values = clients.each_ref().map(|client| client.value(&context.value_options("k")));
    for turn in 0..12 {
        let guard = take(&*clients[turn % 2], &context.options("lock"));
        append_once(&*values[turn % 2], turn);
        _ = guard.release().expect("release");
    }
}

pub(super) fn single_attempt_sees_the_stored_value(context: ValueContext<'_>) {
    let options = context.value_options("k").attempts(1);
    let values = [(); 2].map(|()| context.client().value(&options));
    (0..12).for_each(|turn| append_once(&*values[turn % 2], turn));
}

pub(super) fn closed_client_writes_nothing(context: ValueContext<'_>) {
    let client = context.client();
    let value = client.value(&context.value_options("k"));
    value.create(b"0").expect("create");
    assert!(client.close());
    assert!(matches!(value.read(), Err(Error::Closed)));
    assert!(matches!(value.update(&mut |_| Ok(())), Err(Error::Closed)));
    assert!(matches!(value.overwrite(b"1"), Err(Error::Closed)));
    assert_eq!(read_existing(&*context.client().value(&context.value_options("k"))).value, b"0");
}
