//! Runs the product's scripts on Lua 5.1, with the conversions of Redis.

use std::cell::Cell;

use mlua::{Function, Lua, LuaString, Result, Table, Value, Variadic};

use super::{
    resp::{Bytes, Resp},
    with,
};

thread_local! {
    static LUA: Lua = start().expect("Lua starts");
    /// The socket whose script runs.
    static CALLER: Cell<usize> = const { Cell::new(0) };
}

pub fn sha1(bytes: &[u8]) -> String {
    sha1_smol::Sha1::from(bytes).digest().to_string()
}

/// Compiles a script, and returns its hash.
pub fn load(text: &[u8]) -> Bytes {
    let hash = sha1(text);
    LUA.with(|lua| {
        lua.globals().get::<Function>("compile")?.call::<()>((&*hash, lua.create_string(text)?))
    })
    .expect("the script compiles");
    hash.into()
}

/// Runs a script that was loaded. An error of Lua itself is a fault of the product, and panics.
pub fn run(socket: usize, hash: &[u8], keys: &[Bytes], arguments: &[Bytes]) -> Resp {
    CALLER.set(socket);
    let reply = LUA.with(|lua| {
        let list = |items| to_lua(lua, Resp::list(items));
        let run: Function = lua.globals().get("run")?;
        from_lua(run.call((lua.create_string(hash)?, list(keys)?, list(arguments)?))?)
    });
    reply.expect("the script runs")
}

fn start() -> Result<Lua> {
    let lua = Lua::new();
    let pcall = lua.create_function(|lua, values: Variadic<Value>| {
        let words: Vec<Bytes> = values.iter().map(word).collect();
        match with(|it| it.command(CALLER.get(), &words)) {
            Resp::Error(line) if line.starts_with("ERR unknown command") => {
                to_lua(lua, Resp::error("ERR Unknown Redis command called from script"))
            }
            reply => to_lua(lua, reply),
        }
    })?;
    let sha1hex = lua.create_function(|_, text: LuaString| Ok(sha1(&text.as_bytes())))?;
    lua.load(include_str!("prelude.lua")).call::<()>((pcall, sha1hex))?;
    Ok(lua)
}

fn word(value: &Value) -> Bytes {
    match value {
        Value::String(text) => text.as_bytes().to_vec(),
        Value::Integer(number) => number.to_string().into(),
        Value::Number(number) => number.to_string().into(),
        other => panic!("a script has passed {other:?} to a command"),
    }
}

fn to_lua(lua: &Lua, reply: Resp) -> Result<Value> {
    Ok(match reply {
        Resp::Nil => Value::Boolean(false),
        Resp::Int(number) => Value::Number(number as f64),
        Resp::Bulk(bytes) => Value::String(lua.create_string(bytes)?),
        Resp::Status(text) => Value::Table(lua.create_table_from([("ok", text)])?),
        Resp::Error(text) => Value::Table(lua.create_table_from([("err", text)])?),
        Resp::List(items) => {
            let items: Result<Vec<_>> = items.into_iter().map(|it| to_lua(lua, it)).collect();
            Value::Table(lua.create_sequence_from(items?)?)
        }
    })
}

fn from_lua(value: Value) -> Result<Resp> {
    Ok(match value {
        Value::Boolean(true) => Resp::Int(1),
        Value::Integer(number) => Resp::Int(number),
        Value::Number(number) => Resp::Int(number as i64),
        Value::String(text) => Resp::Bulk(text.as_bytes().to_vec()),
        Value::Table(table) => from_table(&table)?,
        _ => Resp::Nil,
    })
}

fn from_table(table: &Table) -> Result<Resp> {
    Ok(match (table.raw_get("err")?, table.raw_get("ok")?) {
        (Some(line), _) => Resp::Error(line),
        (None, Some(text)) => Resp::Status(text),
        (None, None) => {
            Resp::List(table.sequence_values().map(|it| from_lua(it?)).collect::<Result<_>>()?)
        }
    })
}
