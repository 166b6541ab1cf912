//! Every reply, byte for byte: the tables of `tables` in RESP2 and RESP3, on each server.

use tairlock_tests::{server::Builder, test_server::Protocol};

use crate::{start, table};

const TABLES: [(&str, &str); 5] = [
    ("cas.txt", include_str!("tables/cas.txt")),
    ("exset.txt", include_str!("tables/exset.txt")),
    ("excas.txt", include_str!("tables/excas.txt")),
    ("nesting.txt", include_str!("tables/nesting.txt")),
    ("server.txt", include_str!("tables/server.txt")),
];

on_each_server!(resp2, resp3);

fn resp2(kind: &Builder) -> Result<(), String> {
    run(kind, Protocol::Resp2)
}

fn resp3(kind: &Builder) -> Result<(), String> {
    run(kind, Protocol::Resp3)
}

fn run(kind: &Builder, protocol: Protocol) -> Result<(), String> {
    let server = start(kind, &[])?;
    let mut rows = 0;
    let mut failures = Vec::new();
    for (file, text) in TABLES {
        for case in table::parse(file, text) {
            rows += case.run(&server, protocol, &mut failures)?;
        }
    }
    assert!(failures.is_empty(), "{} of {rows} rows:\n{}", failures.len(), failures.join("\n"));
    Ok(())
}
