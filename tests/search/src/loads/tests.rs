//! The table is repeatable, and each of its limits can fail.

use super::{
    figures::Figures,
    load::{Load, Target},
    row::Row,
};

#[test]
fn seed_decides_a_row() {
    let line = |seeds| Row::measure("", &Load::random(4, 2_000), seeds).line(None);
    assert_eq!(line(0..1), line(0..1));
    assert_ne!(line(0..1), line(1..2));
}

#[test]
fn row_beyond_a_limit_is_rejected() {
    let load = Load::random(1, 100).target(Target::NearBare);
    let row = Row::measure("", &load, 0..1);
    let usual = row.figures;
    let with = |figures| Row { figures, bare: Some(usual), ..row.clone() };
    assert_eq!(with(usual).objections(&load, &usual), [""; 0]);
    for (worse, objection) in [
        (Row { bare: Some(Figures { p99: usual.p99 / 1.6, ..usual }), ..row.clone() }, "target"),
        (with(Figures { failed: 0.125, ..usual }), "fail"),
        (with(Figures { p50: usual.p50 * 1.3, ..usual }), "p50"),
        (with(Figures { p99: usual.p99 * 1.3, ..usual }), "p99 is"),
        (with(Figures { rate: usual.rate * 0.89, ..usual }), "rate"),
        (with(Figures { share: 0.49, ..usual }), "share"),
        (with(Figures { commands: usual.commands + 0.05, ..usual }), "commands"),
    ] {
        let found = worse.objections(&load, &usual);
        assert!(matches!(found[..], [it] if it.contains(objection)), "{objection}: {found:?}");
    }
}
