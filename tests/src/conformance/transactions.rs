//! Updates of several values, and writes that need their lock.

use std::{slice, thread, time::Duration};

use tairlock::{After, BackendErrorKind, ConfigError, Error, Expiry, Lease};

use super::{Context, elsewhere, take};
use crate::{
    driver::{Config, LockOptions, Part, TestClient, ValueOptions},
    test_server::Endpoint,
};

/// Returns this trial's key called `name`. All of them have one hash tag.
fn key(context: Context<'_>, name: &str) -> Vec<u8> {
    context.recorded(format!("{{{}}}:{name}", context.name).into())
}

fn values<const N: usize>(context: Context<'_>, names: [&str; N]) -> [ValueOptions; N] {
    names.map(|name| ValueOptions::new(key(context, name)))
}

/// Returns the texts of `all`, with `-` for a value that is missing.
fn read(client: &dyn TestClient, all: &[ValueOptions]) -> Vec<String> {
    let read = client.read_values(all).expect("a read").into_iter();
    read.map(|it| it.map_or("-".to_owned(), |it| String::from_utf8(it.value).expect("text")))
        .collect()
}

/// Makes `all` hold `texts`, with `-` for a value that is missing.
fn write(
    client: &dyn TestClient,
    all: &[ValueOptions],
    guard: Option<&Lease>,
    texts: &[&str],
) -> Result<(), Error> {
    client.update_values(all, guard, &mut |copies| {
        *copies = texts.iter().map(|&text| (text != "-").then(|| text.into())).collect();
        Ok(())
    })
}

pub(super) fn are_created_changed_and_removed_together(context: Context<'_>) {
    let (client, all) = (context.client(), values(context, ["a", "b", "c", "d", "e"]));
    let version = |at: usize| client.value(&all[at]).read().expect("read").expect("one").version;
    let long = "longer than its digest, which has forty digits";
    write(&*client, &all, None, &["OK", "", long, "-", "-"]).expect("created");
    assert_eq!(read(&*client, &all), ["OK", "", long, "-", "-"]);
    let before = [version(0), version(2)];
    write(&*client, &all, None, &["changed", "-", long, "new", "-"]).expect("changed");
    assert_eq!(read(&*client, &all), ["changed", "-", long, "new", "-"]);
    assert_eq!([version(0), version(2)], [before[0] + 1, before[1]]);
    assert!(version(3) > before[0], "a new version is the server's time");
    let failed = client.update_values(&all, None, &mut |copies| {
        copies.fill(None);
        Err(Error::NoDefaultClient)
    });
    assert!(matches!(failed, Err(Error::NoDefaultClient)), "{failed:?}");
    assert_eq!(read(&*client, &all), ["changed", "-", long, "new", "-"]);
}

pub(super) fn have_an_expiry_each(context: Context<'_>) {
    let (client, hour) = (context.client(), Duration::from_secs(3_600));
    let all = values(context, ["persist", "keep", "after"]);
    let expiring = all.clone().map(|value| value.expire(Expiry::After(hour)));
    write(&*client, &expiring, None, &["1"; 3]).expect("created");
    let one_unstated = [expiring[0].clone(), all[1].clone()];
    let error = write(&*client, &one_unstated, None, &["2"; 2]).expect_err("it has an expiry");
    assert!(error.to_string().contains("keep` has an expiry"), "{error}");
    assert_eq!(read(&*client, &all), ["1"; 3]);
    let expiries = [Expiry::Persist, Expiry::Kept, Expiry::After(hour * 9)];
    let all: Vec<_> = all.into_iter().zip(expiries).map(|(it, expiry)| it.expire(expiry)).collect();
    write(&*client, &all, None, &["2"; 3]).expect("changed");
    let ttl = |at: usize| context.test_server.ttl(&all[at].key).expect("a value");
    assert_eq!(ttl(0), Duration::MAX);
    assert!((hour / 2..hour * 2).contains(&ttl(1)), "{:?}", ttl(1));
    assert!((hour * 8..hour * 10).contains(&ttl(2)), "{:?}", ttl(2));

    let day = Expiry::After(hour * 24);
    let choices = [After::Creation(day), After::Change(day), After::Access(day)];
    let chosen =
        Vec::from_iter(all.iter().zip(choices).map(|(it, after)| it.clone().expire_after(after)));
    for (new, expected) in [("3", [false, false, true]), ("4", [false, true, true])] {
        write(&*client, &expiring, None, &["3"; 3]).expect("changed");
        write(&*client, &chosen, None, &[new; 3]).expect("changed");
        assert_eq!([0, 1, 2].map(|at| ttl(at) > hour * 2), expected, "{new}");
    }
}

/// Another client changes a value that the body only reads: its version, its bytes alone, and whether it exists.
pub(super) fn are_compared_although_left_alone(context: Context<'_>) {
    let (client, other) = (context.client(), context.client());
    let all = values(context, ["written", "read"]).map(|value| value.initial_version(1));
    write(&*client, &all, None, &["", "1"]).expect("created");
    let meanwhile: [&[&str]; 5] = [&["-", "2"], &["3", "2"], &["4"], &["-"], &["5"]];
    for texts in meanwhile {
        let mut runs = 0;
        let updated = client.update_values(&all, None, &mut |copies| {
            runs += 1;
            for text in texts.iter().filter(|_| runs == 1) {
                elsewhere(|| write(&*other, &all[1..], None, &[text])).expect("written");
            }
            let seen = copies[1].clone().unwrap_or(b"-".into());
            copies[0].as_mut().expect("it exists").extend(seen);
            Ok(())
        });
        updated.expect("updated");
        assert_eq!(runs, 2, "{texts:?}");
    }
    assert_eq!(read(&*client, &all), ["224-5", "5"]);
}

pub(super) fn keep_their_sum_at_every_read(context: Context<'_>) {
    let (clients, all) = ([context.client(), context.client()], values(context, ["a", "b", "c"]));
    write(&*clients[0], &all, None, &["0"; 3]).expect("created");
    let add = |copy: &mut Option<Vec<u8>>, amount: i64| {
        let text = str::from_utf8(copy.as_deref().expect("an account")).expect("text");
        *copy = Some((text.parse::<i64>().expect("a number") + amount).to_string().into());
    };
    let transfer = |client: &dyn TestClient, from: usize, amount: i64| {
        let both = [all[from].clone(), all[(from + 1) % 3].clone()];
        let updated = client.update_values(&both, None, &mut |copies| {
            add(&mut copies[0], -amount);
            add(&mut copies[1], amount);
            Ok(())
        });
        updated.expect("a transfer");
        let balances =
            read(client, &all).into_iter().map(|it| it.parse::<i64>().expect("a number"));
        assert_eq!(balances.sum::<i64>(), 0);
    };
    thread::scope(|scope| {
        for (from, amount) in [1, 10, 100].into_iter().enumerate() {
            let (client, transfer) = (&*clients[from % 2], &transfer);
            scope.spawn(move || (0..10).for_each(|_| transfer(client, from, amount)));
        }
    });
    assert_eq!(read(&*clients[0], &all), ["990", "-90", "-900"]);
}

pub(super) fn are_refused_with_the_cause(context: Context<'_>) {
    let client = context.client();
    let many: Vec<_> = (0..65).map(|n| ValueOptions::new(key(context, &n.to_string()))).collect();
    let refusal = |all: &[ValueOptions]| {
        client.update_values(all, None, &mut |_| panic!("the body runs")).expect_err("refused")
    };
    assert!(matches!(refusal(&[]), Error::Config(ConfigError::NoKeys)));
    assert!(matches!(refusal(&many), Error::Config(ConfigError::OverLimit { max: 64, .. })));
    let twice = refusal(&values(context, ["a", "b", "a"]));
    assert!(matches!(twice, Error::Config(ConfigError::DuplicateValue { .. })), "{twice}");
    if matches!(context.test_server.endpoint(), Endpoint::Cluster(_)) {
        let apart = refusal(&["{a}:1", "{b}:1"].map(ValueOptions::new));
        assert!(apart.to_string().contains("hash tag") && !apart.is_transient(), "{apart}");
    }
    let guard = take(&*client, &LockOptions::new(key(context, "lock")));
    write(&*client, &many[1..], Some(guard.lease()), &["1"; 64]).expect("as many as the limit");
    assert_eq!(read(&*client, &many[1..]), ["1"; 64]);
    let resized = write(&*client, &many[1..3], None, &["2"]);
    assert!(matches!(resized, Err(Error::Config(ConfigError::ListResized))), "{resized:?}");
    // The second key becomes something else between the read and the commit.
    let foreign = client.update_values(&many[1..3], None, &mut |copies| {
        context.test_server.steal(&many[2].key, "a string");
        copies.fill(Some(b"2".into()));
        Ok(())
    });
    let kind = foreign.as_ref().err().and_then(Error::backend_error).map(|error| error.kind());
    assert_eq!(kind, Some(BackendErrorKind::WrongType), "{foreign:?}");
    assert_eq!(read(&*client, &many[1..2]), ["1"]);
}

/// The holder is paused in the body, and loses its lock without learning of it.
fn late_write_is_refused(context: Context<'_>, part: Part) {
    let config = Config { polls: true, ..Config::default() };
    let (client, other) = (context.client_with(&config), context.client());
    let [value] = values(context, ["value"]);
    let value = slice::from_ref(&value);
    for (name, is_taken) in [("missing", false), ("taken", true)] {
        let lock = LockOptions::new(key(context, name)).ttl(600_000).part(part);
        let guard = take(&*client, &lock);
        write(&*client, value, Some(guard.lease()), &[name]).expect("the lock is held");
        let mut next = None;
        let late = client.update_values(value, Some(guard.lease()), &mut |copies| {
            context.test_server.delete(&lock.key);
            next = is_taken.then(|| elsewhere(|| take(&*other, &lock)));
            copies[0] = Some(b"late".into());
            Ok(())
        });
        let lost = context.stored(&lock.key);
        assert!(
            matches!(&late, Err(Error::Lost { key, .. }) if key.as_bytes() == lost),
            "{late:?}"
        );
        assert_eq!(read(&*client, value), [name]);
    }
}

pub(super) fn guarded_write_needs_its_lock(context: Context<'_>) {
    late_write_is_refused(context, Part::Whole);
    // The server keeps the token of this guard for a minute after its release.
    let (client, value) = (context.client(), values(context, ["value"]));
    let mut lock = LockOptions::new(key(context, "retained"));
    lock.min_hold = Some(Duration::from_secs(60));
    let mut guard = Some(take(&*client, &lock));
    let lease = guard.as_ref().expect("a guard").lease().clone();
    let late = client.update_values(&value, Some(&lease), &mut |copies| {
        let guard = guard.take().expect("one run");
        assert!(elsewhere(|| guard.release()).expect("released").was_held());
        copies[0] = None;
        Ok(())
    });
    assert!(late.expect_err("the guard has ended").is_lost());
    assert_eq!(read(&*client, &value), ["taken"]);
}

pub(super) fn guarded_write_needs_a_writer(context: Context<'_>) {
    late_write_is_refused(context, Part::Write);
    let (client, value) = (context.client(), values(context, ["value"]));
    let take = |name, part| take(&*client, &LockOptions::new(key(context, name)).part(part));
    let downgraded = take("downgraded", Part::Write).downgrade().expect("a reader");
    let permits = take("permits", Part::Permits { of: 1, count: 1 });
    for guard in [take("reader", Part::Read), downgraded, permits] {
        let refused = write(&*client, &value, Some(guard.lease()), &["shared"]);
        assert!(
            matches!(refused, Err(Error::Config(ConfigError::UnfitGuard { .. }))),
            "{refused:?}"
        );
    }
}
