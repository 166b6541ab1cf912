//! The loads. A name gives the number of clients, and their updates a second or their loops.

use std::time::Duration;

use super::load::{Arrivals, Load, Role, Subject, Target, us};
use crate::ms;

pub fn loads() -> Vec<(String, Load)> {
    let plain = plain_loads();
    let mut all: Vec<_> = plain.iter().map(|(name, it)| (name.to_string(), it.clone())).collect();
    let mut vary = |how: &str, names: &[&str], change: &dyn Fn(Load) -> Load| {
        for name in names {
            let (_, load) = plain.iter().find(|(it, _)| it == name).expect("a plain load");
            all.push((format!("{name}, {how}"), change(load.clone())));
        }
    };
    let everyday = ["4 at 500", "4 at 150, body 2 ms", "32 at 800", "4 at 2000", "4 loop"];
    let uneven = ["4 at 2000, one 2.2 ms away", "4 loop, one 5.2 ms away"];
    let both = [&everyday[..], &uneven].concat();
    vary("blocking", &both, &|it| Load { is_blocking: true, ..it });
    let with_attempts = |count| move |it: Load| Load { target: None, ..it.max_attempts(count) };
    vary("3 attempts", &["4 at 500"], &|it| it.max_attempts(3).target(Target::ReliableAsBare));
    vary("5 attempts", &["4 at 500"], &|it| it.max_attempts(5).target(Target::ReliableAsBare));
    vary("5 attempts", &everyday[1..], &with_attempts(5));
    vary("5 attempts", &uneven, &with_attempts(5));
    vary("10 attempts", &both, &with_attempts(10));
    vary("20 attempts", &["4 at 500"], &|it| it.max_attempts(20).target(Target::NearBare));
    vary("4 attempts", &["8 together", "32 together"], &with_attempts(4));
    vary("10 attempts", &["8 together"], &with_attempts(10));
    // About one run in ten has a failed call, so eight runs cannot show the spread.
    vary("10 attempts", &["32 together"], &|it| Load { repeats: 12, ..it.max_attempts(10) });
    let frugal = |role: &mut Role| role.max_attempts = 10;
    vary("one has 10 attempts", &both, &|it| Load { target: None, ..it.but_one(frugal) });
    vary("from 2 s on", &["4 at 500, burst", "32 at 300, burst"], &|it| Load {
        timed_from: ms(2_000),
        ..it.lasting(ms(5_000)).target(Target::AtMost(ms(7)))
    });
    vary("no claims", &both, &|it| Load { may_claim: false, target: None, ..it });
    let crowded = ["4 at 500", "32 at 800", "4 at 2000", "16 at 2000", "8 loop, think 2 ms"];
    vary("one processor", &crowded, &|it| Load { processor_time: us(100), target: None, ..it });
    let unshared = ["4 at 500", "32 at 800", "32 at 1200", "64 loop, think 2 ms"];
    vary("multi-key", &unshared, &|it| Load { target: None, ..it.subject(Subject::MultiKey) });
    vary("guarded", &unshared[..1], &|it| Load { target: None, ..it.subject(Subject::Guarded) });
    all
}

fn plain_loads() -> Vec<(&'static str, Load)> {
    let random = Load::random;
    let nonstop = |clients| Load::looping(clients, 1, Duration::ZERO);
    let away = |micros| move |role: &mut Role| role.round_trip = us(micros);
    let slow = |millis| move |role: &mut Role| role.body = ms(millis);
    let rare = |role: &mut Role| role.arrivals = Arrivals::Random(0.5);
    let foreign =
        |role: &mut Role| *role = nonstop(1).round_trip(us(200)).subject(Subject::Bare).roles[0];
    let multi_key =
        |role: &mut Role| *role = random(1, 3).body(ms(3)).subject(Subject::MultiKey).roles[0];
    let distant_multi_key = |role: &mut Role| {
        *role = random(1, 3).round_trip(us(5_200)).subject(Subject::MultiKey).roles[0];
    };
    let slow_multi_key =
        |role: &mut Role| *role = random(1, 1).body(ms(10)).subject(Subject::MultiKey).roles[0];
    let hurried = |role: &mut Role| {
        *role = Role { timeout: ms(75), ..random(1, 10).round_trip(us(2_200)).roles[0] }
    };
    let long = ms(20_000);
    vec![
        ("4 at 500", random(4, 500).target(Target::NearBare)),
        ("4 at 3000, Zipf", Load { values: 1_000, ..random(4, 3_000) }.target(Target::NearBare)),
        ("4 at 150, body 2 ms", random(4, 150).body(ms(2)).target(Target::NearBare)),
        ("32 at 800", random(32, 800).target(Target::AtMost(ms(20)))),
        ("4 at 2000", random(4, 2_000).target(Target::AtMost(ms(100)))),
        ("1 at 500", random(1, 500)),
        ("2 at 1000", random(2, 1_000)),
        ("2 at 6000", random(2, 6_000)),
        ("4 at 8000", random(4, 8_000)),
        ("16 at 2000", random(16, 2_000)),
        ("32 at 1200", random(32, 1_200)),
        ("32 at 4000", random(32, 4_000)),
        ("200 at 800", random(200, 800)),
        ("200 at 1500", random(200, 1_500)),
        ("4 at 300, body 2 ms", random(4, 300).body(ms(2))),
        ("4 at 8, body 50 ms", random(4, 8).body(ms(50))),
        ("4 at 2000, 0.2 ms away", random(4, 2_000).round_trip(us(200))),
        ("32 at 4000, 0.2 ms away", random(32, 4_000).round_trip(us(200))),
        ("4 at 200, 2 ms away", random(4, 200).round_trip(ms(2))),
        ("16 at 700, 2 ms away", random(16, 700).round_trip(ms(2))),
        ("4 at 12, 30 ms away", random(4, 12).round_trip(ms(30))),
        ("4 at 200, 30 ms away", random(4, 200).round_trip(ms(30)).lasting(long)),
        ("16 at 30, 30 ms away", random(16, 30).round_trip(ms(30))),
        ("4 at 2000, one 2.2 ms away", random(4, 2_000).but_one(away(2_200))),
        ("4 at 500, one 5.2 ms away", Load { repeats: 16, ..random(4, 500) }.but_one(away(5_200))),
        ("4 at 500, one 30 ms away", random(4, 500).but_one(away(30_000)).lasting(long)),
        (
            "4 at 500, one body 300 ms",
            random(4, 500).but_one(slow(300)).but_one(rare).lasting(long),
        ),
        (
            "3 at 120, one body 100 ms",
            random(3, 120).but_one(slow(100)).but_one(rare).lasting(long * 2),
        ),
        ("4 at 500, burst", Load { burst: 2_000, ..random(4, 500) }),
        ("32 at 300, burst", Load { burst: 1_000, ..random(32, 300) }),
        ("8 together", Load::together(8)),
        ("32 together", Load::together(32)),
        ("100 together", Load::together(100)),
        ("200 together", Load::together(200)),
        ("1 at 20, beside a bare loop", random(2, 40).but_one(foreign).lasting(ms(1_200))),
        ("4 at 1200, beside 3 multi-key", random(5, 1_500).but_one(multi_key).lasting(long / 2)),
        (
            "4 at 1200, beside 3 multi-key 5.2 ms away",
            random(5, 1_500).but_one(distant_multi_key).lasting(long / 2),
        ),
        (
            "4 at 480, beside 1 multi-key of 10 ms",
            random(5, 600).but_one(slow_multi_key).lasting(long),
        ),
        ("1 at 10, timeout 75 ms, beside a loop", nonstop(2).but_one(hurried)),
        ("1 loop", nonstop(1).round_trip(us(200))),
        ("2 loop", nonstop(2)),
        ("4 loop", nonstop(4)),
        ("8 loop, 8 tasks", Load::looping(8, 8, Duration::ZERO).round_trip(us(200))),
        ("64 loop", nonstop(64).round_trip(us(200))),
        ("200 loop", nonstop(200).round_trip(us(200))),
        ("8 loop, think 2 ms", Load::looping(8, 1, ms(2))),
        ("64 loop, think 2 ms", Load::looping(64, 1, ms(2))),
        // Exactly two updates fit into a slice, so half of the calls wait for theirs. A single call
        // decides whether the median is a round trip or that wait, and it is not judged.
        ("8 loop, 2 ms away", Load { p50_factor: f64::INFINITY, ..nonstop(8).round_trip(ms(2)) }),
        ("4 loop, 30 ms away", nonstop(4).round_trip(ms(30)).lasting(long)),
        ("4 loop, one 5.2 ms away", Load { repeats: 4, ..nonstop(4) }.but_one(away(5_200))),
        ("4 loop, one body 50 ms", nonstop(4).but_one(slow(50)).lasting(long / 2)),
        ("4 loop, one body 300 ms", nonstop(4).but_one(slow(300)).lasting(long)),
    ]
}
