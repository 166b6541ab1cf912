//! Tests that written values survive AOF, rewritten AOF, RDB, DUMP and RESTORE.

use tairlock_tests::{Server, real_time::poll, server::Builder, test_server::Protocol};

use crate::{
    connection::{Call as _, Connection},
    start, state, words,
};

/// `always`, so that a killed server has lost nothing it had confirmed.
const AOF: &[[&str; 2]] =
    &[["appendonly", "yes"], ["appendfsync", "always"], ["aof-use-rdb-preamble", "no"]];

on_each_server!(
    aof,
    rewritten_aof,
    rewritten_aof_with_preamble,
    rdb,
    debug_reload,
    dump_and_restore,
    broken_dump,
);

/// Kills the server, starts it anew on the same files, and expects this state.
fn survives_a_crash(mut server: Server, state: &[String]) -> Result<(), String> {
    server.kill();
    server.restart().map_err(|error| error.to_string())?;
    state::expect(&server, state)
}

/// Writes all there is to write, and returns the state.
fn written(server: &Server) -> Result<Vec<String>, String> {
    state::write(server)?;
    let state = state::read(server)?;
    state::check_deadlines(&state)?;
    Ok(state)
}

fn aof(kind: &Builder) -> Result<(), String> {
    let server = start(kind, AOF)?;
    let before = written(&server)?;
    survives_a_crash(server, &before)
}

fn rewritten_aof(kind: &Builder) -> Result<(), String> {
    rewrite(start(kind, AOF)?)
}

fn rewritten_aof_with_preamble(kind: &Builder) -> Result<(), String> {
    rewrite(start(kind, &[AOF, &[["aof-use-rdb-preamble", "yes"]]].concat())?)
}

fn rewrite(server: Server) -> Result<(), String> {
    let before = written(&server)?;
    let bases = || base_files(&server);
    let old = bases();
    server.call("BGREWRITEAOF")?;
    poll(|| {
        let running = server.info("aof_rewrite_in_progress")? != "0";
        if running || bases() == old {
            return Err("the rewrite does not end".to_owned());
        }
        Ok(())
    })?;
    if server.info("aof_last_bgrewrite_status")? != "ok" {
        return Err("the rewrite failed".into());
    }
    // Written after it, so that the rewritten base and what follows must fit together.
    server.must("EXSET set b KEEPTTL", "+OK\r\n")?;
    server.must("EXSET set:wrapped c", "+OK\r\n")?;
    let after = state::read(&server)?;
    if after == before {
        return Err("nothing was written after the rewrite".into());
    }
    survives_a_crash(server, &after)
}

fn base_files(server: &Server) -> Vec<String> {
    let entries = std::fs::read_dir(server.config_file().with_file_name("appendonlydir"));
    let names = entries.into_iter().flatten().flatten();
    let mut bases: Vec<String> = names
        .map(|entry| entry.file_name().to_string_lossy().into_owned())
        .filter(|name| name.contains(".base."))
        .collect();
    bases.sort();
    bases
}

fn rdb(kind: &Builder) -> Result<(), String> {
    let server = start(kind, &[])?;
    let before = written(&server)?;
    server.must("SAVE", "+OK\r\n")?;
    survives_a_crash(server, &before)
}

fn debug_reload(kind: &Builder) -> Result<(), String> {
    let server = start(kind, &[])?;
    let before = written(&server)?;
    let digest = server.call("DEBUG DIGEST")?;
    server.must("DEBUG RELOAD", "+OK\r\n")?;
    if server.call("DEBUG DIGEST")? != digest {
        return Err("another digest after the reload".into());
    }
    state::expect(&server, &before)
}

fn dump_and_restore(kind: &Builder) -> Result<(), String> {
    let server = start(kind, &[])?;
    server.must("EXSET k \"a\\x00\\r\\n\" ABS 41 FLAGS 7", "+OK\r\n")?;
    restore(&server, &dump(&server, "k")?, "+OK\r\n")?;
    let copy = "*3\r\n$4\r\na\0\r\n\r\n:41\r\n:7\r\n";
    server.must("EXGET copy WITHFLAGS", copy)?;
    server.must("PEXPIRETIME copy", ":4102444800000\r\n")?;
    server.must("EXCAS copy b 41", "*3\r\n+OK\r\n+\r\n:42\r\n")
}

/// A value that the module cannot load is refused, and the server lives.
fn broken_dump(kind: &Builder) -> Result<(), String> {
    const REFUSED: &str = "-ERR Bad data format\r\n";
    let server = start(kind, &[])?;
    server.must("EXSET k aaaaaaaaaa", "+OK\r\n")?;
    server.must("DEBUG SET-SKIP-CHECKSUM-VALIDATION 1", "+OK\r\n")?;
    let whole = dump(&server, "k")?;

    // A value longer than all that follows.
    let mut short = whole.clone();
    let length =
        short.windows(2).position(|pair| pair == [10, b'a']).ok_or("no value in the payload")?;
    short[length] = 63;
    restore(&server, &short, REFUSED)?;

    // Another encoding than ours: after the object's type and the mark of a 64-bit number, the
    // type's name is packed with the encoding in its last byte.
    let mut foreign = whole.clone();
    foreign[9] ^= 3;
    restore(&server, &foreign, REFUSED)?;

    restore(&server, &whole, "+OK\r\n")
}

fn dump(server: &Server, key: &str) -> Result<Vec<u8>, String> {
    let reply = server.call(&format!("DUMP {key}"))?;
    let start = reply.iter().position(|byte| *byte == b'\n').unwrap_or(0) + 1;
    Ok(reply[start..reply.len() - 2].to_vec())
}

fn restore(server: &Server, payload: &[u8], reply: &str) -> Result<(), String> {
    let mut command = words::split("RESTORE copy 4102444800000");
    command.push(payload.to_vec());
    command.push(b"ABSTTL".to_vec());
    let got = Connection::open(server, Protocol::Resp2)
        .call(&command)
        .map_err(|error| error.to_string())?;
    if got == reply.as_bytes() { Ok(()) } else { Err(format!("RESTORE: {}", words::show(&got))) }
}
