//! The commands that read a primary's replication, and keep the [`Record`] of its replicas.

use std::time::Duration;

use super::{
    Batch, Command, Reply,
    lua::{Form, LuaScript, lua_script},
    replication::listed_replicas,
    server_id::field_of,
};
use crate::{
    BackendErrorKind, Confirm, Key,
    key::slot::{suffixed_barrier_key, tag_of_slot},
    proto::{
        Address,
        replica_set::{Absence, Counters, Link, Listing, Record},
    },
};

static SCRIPT: LuaScript = lua_script!("clock.lua", "replica_record.lua");

/// Stands for a part of the record that has no value.
const NONE: &str = "-";

/// A reply that proves nothing, because the server is a replica or has a passing error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Inconclusive;

/// Returns the command that asks for a [`Listing`] without counters.
#[must_use]
pub fn query_listing() -> Command {
    Command::new("INFO").arg("replication")
}

/// Returns a write for replicas to acknowledge, which needs only the permissions of the lock `key`.
#[must_use]
pub fn write_beside(key: &Key) -> Command {
    Command::new("SET").arg(&suffixed_barrier_key(key)).arg("").arg("PX").arg(1_u64)
}

/// Returns the commands that ask for a whole [`Listing`].
#[must_use]
pub fn query_counters() -> Batch {
    vec![Command::new("INFO"), Command::new("INFO").arg("commandstats")]
}

/// Parses the replies to [`query_listing`] or [`query_counters`]. Returns `None` if the server
/// hides its replicas.
///
/// # Errors
/// [`Inconclusive`].
pub fn parse_listing(replies: &[Reply]) -> Result<Option<Listing>, Inconclusive> {
    let info = match replies.first() {
        Some(Reply::Bytes(info)) => String::from_utf8_lossy(info),
        Some(Reply::Error(error)) if error.is_transient() => return Err(Inconclusive),
        _ => return Ok(None),
    };
    let field = |name| field_of(&info, name);
    if matches!(field("role"), Some("slave" | "replica")) {
        return Err(Inconclusive);
    }
    let lines: Vec<_> = listed_replicas(&info).collect();
    let has_backlog = field("repl_backlog_active").map(|it| it != "0");
    // Redis Enterprise lists a placeholder, and no backlog, whether it has a replica or not.
    let has_backlog = has_backlog.filter(|has_backlog| *has_backlog || lines.is_empty());
    let Some((term, has_backlog)) = field("master_replid").zip(has_backlog) else {
        return Ok(None);
    };
    let replicas = lines.iter().filter(|it| !it.is_backup() && !it.is_second_channel(&lines));
    let mut links: Vec<_> = replicas
        .map(|it| Link {
            address: address(&it.address),
            is_online: it.is_online,
            offset: it.offset,
        })
        .collect();
    links.sort_by_key(|it| std::cmp::Reverse(it.offset));
    let counters = replies.get(1).and_then(|commands| {
        let number = |name| field(name)?.parse::<u64>().ok();
        let syncs = number("sync_full")? + number("sync_partial_ok")?;
        Some(Counters {
            syncs,
            departures: syncs.saturating_sub(lines.len() as u64),
            accepted: number("total_connections_received")?,
            // A backup sends `SYNC`, and a replica `PSYNC`. A server that does not tell may have had one.
            has_had_replica: commands_of(commands).is_none_or(|it| it.contains("cmdstat_psync")),
            uptime: Duration::from_secs(number("uptime_in_seconds")?),
        })
    });
    let former_term = field("master_replid2").map(Box::from);
    Ok(Some(Listing { term: term.into(), former_term, has_backlog, links, counters }))
}

fn commands_of(reply: &Reply) -> Option<&str> {
    let Reply::Bytes(bytes) = reply else { return None };
    str::from_utf8(bytes).ok().filter(|it| it.contains("cmdstat_"))
}

/// The place of a [`Record`] on its primary.
#[derive(Debug)]
pub struct RecordPlace {
    key: Key,
    field: String,
}

/// The reply to a command of a [`RecordPlace`].
#[derive(Debug)]
pub struct StoredRecord {
    /// `None` if there is none, or none that can be read.
    pub record: Option<Record>,
    text: String,
    /// The server's time, in milliseconds.
    now: u64,
}

impl RecordPlace {
    /// Returns the place for clients with this `prefix` and `confirm`, in a shard's first `slot`.
    ///
    /// Each stated number and period has its own field. Otherwise a client with a short period
    /// would end the pause of one that needs a long period.
    #[must_use]
    pub fn new(prefix: &[u8], slot: Option<u16>, confirm: Confirm) -> Self {
        let key = match slot.map(tag_of_slot) {
            Some(tag) => [format!("{{{tag}}}:tairlock:replicas:").as_bytes(), prefix].concat(),
            None => [prefix, b"tairlock:replicas"].concat(),
        };
        let field = match confirm.stated().zip(confirm.grace()) {
            Some((count, period)) => format!("needed:{count}:{}", period.as_secs()),
            None => "needed".to_owned(),
        };
        Self { key: Key::internal(key), field }
    }

    /// Returns the command that reads the record. It carries its script, because the record
    /// matters most on a new primary, which lacks the script.
    #[must_use]
    pub fn read(&self) -> Command {
        SCRIPT.command(Form::Inline, &[&self.key]).arg(self.field.as_str())
    }

    /// Returns the command that stores `record`, unless another client has replaced `stored`.
    #[must_use]
    pub fn replace(&self, stored: &StoredRecord, record: &Record) -> Command {
        self.read().arg(stored.text.as_str()).arg(encode(record, stored.now).as_str())
    }
}

impl StoredRecord {
    /// Parses the reply. Returns `None` if the user may not keep the record on this server.
    ///
    /// # Errors
    /// [`Inconclusive`].
    pub fn parse(reply: Option<&Reply>) -> Result<Option<Self>, Inconclusive> {
        match reply {
            Some(Reply::Array(parts)) => Ok(Self::of_parts(parts)),
            // The slot of the record may move for hours, while others are served.
            Some(Reply::Error(it))
                if it.is_transient() && it.kind() != BackendErrorKind::Cluster =>
            {
                Err(Inconclusive)
            }
            _ => Ok(None),
        }
    }

    /// Returns whether this reply to [`RecordPlace::replace`] shows a later record than `earlier`.
    #[must_use]
    pub fn has_replaced(&self, earlier: &Self) -> bool {
        self.text != earlier.text
    }

    fn of_parts(parts: &[Reply]) -> Option<Self> {
        let [Reply::Bytes(now), Reply::Bytes(text)] = parts else { return None };
        let now = str::from_utf8(now).ok()?.parse().ok()?;
        let text = String::from_utf8_lossy(text).into_owned();
        Some(Self { record: decode(&text, now), text, now })
    }
}

/// Returns the text of `record` at the server's time `now`. `docs/design/formats.md` describes it.
fn encode(record: &Record, now: u64) -> String {
    let list = |addresses: &[Address]| {
        let each: Vec<_> = addresses.iter().map(|it| format!("{}:{}", it.host, it.port)).collect();
        if each.is_empty() { NONE.to_owned() } else { each.join(",") }
    };
    let term = record.term.as_deref().unwrap_or(NONE);
    let pair =
        |it: Option<(u64, u64)>| it.map_or_else(|| NONE.to_owned(), |(a, b)| format!("{a},{b}"));
    let Record { needed, members, laggards, departures, absence, .. } = record;
    let text =
        format!("{needed} {term} {} {} {}", list(members), list(laggards), pair(*departures));
    let Some(Absence { lasted, unwatched, best, counters }) = *absence else { return text + " -" };
    let seen = u128::from(now).saturating_sub(unwatched.as_millis());
    format!("{text} {} {seen} {best} {}", lasted.as_millis(), pair(counters))
}

fn decode(text: &str, now: u64) -> Option<Record> {
    let list = |word: &str| word.split(',').filter(|it| *it != NONE).map(address).collect();
    let pair =
        |word: &str| word.split_once(',').and_then(|(a, b)| a.parse().ok().zip(b.parse().ok()));
    let words: Vec<_> = text.split(' ').collect();
    let [needed, term, members, laggards, departures, ref period @ ..] = words[..] else {
        return None;
    };
    let absence = || {
        let [lasted, seen, best, counters, ..] = period else { return None };
        Some(Absence {
            lasted: Duration::from_millis(lasted.parse().ok()?),
            // A clock that was set back tells nothing about the period, which then begins again.
            unwatched: Duration::from_millis(now.checked_sub(seen.parse().ok()?)?),
            best: best.parse().ok()?,
            counters: pair(counters),
        })
    };
    Some(Record {
        needed: needed.parse().ok()?,
        term: Some(term).filter(|it| *it != NONE).map(Box::from),
        members: list(members),
        laggards: list(laggards),
        departures: pair(departures),
        absence: absence(),
    })
}

/// Parses `HOST:PORT`, in which an IPv6 address has no brackets.
fn address(text: &str) -> Address {
    let (host, port) = text.rsplit_once(':').unwrap_or((text, ""));
    Address::new(host, port.parse().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listing(info: &str) -> Result<Option<Listing>, Inconclusive> {
        parse_listing(&[Reply::Bytes(info.replace(' ', "\r\n").into())])
    }

    #[test]
    fn backups_and_second_channels_are_no_replicas() {
        let info = "role:master master_replid:a repl_backlog_active:1 \
            slave0:ip=h,port=0,state=wait_bgsave,offset=0 slave1:ip=::1,port=1,state=online,offset=3 \
            slave2:ip=h,port=2,state=online,offset=9 slave3:ip=h,port=2,state=send_bulk,offset=0,type=rdb-channel";
        let links = listing(info).unwrap().unwrap().links;
        let addresses: Vec<_> = links.into_iter().map(|it| it.address).collect();
        assert_eq!(addresses, [Address::new("h", 2), Address::new("::1", 1)]);
    }

    #[test]
    fn missing_list_is_no_proof_that_there_is_no_replica() {
        let placeholder = "role:master master_replid:a repl_backlog_active:0 \
                           slave0:ip=0.0.0.0,port=0,state=online,offset=0";
        for info in
            ["", "role:master", "role:master connected_slaves:0 master_replid:a", placeholder]
        {
            assert_eq!(listing(info), Ok(None), "{info}");
        }
        assert_eq!(listing("role:slave master_replid:a repl_backlog_active:0"), Err(Inconclusive));
    }

    #[test]
    fn record_is_read_as_it_was_written() {
        let absence = Absence {
            lasted: Duration::from_secs(12),
            unwatched: Duration::from_millis(500),
            best: 1,
            counters: Some((3, 77)),
        };
        let members = vec![Address::new("::1", 1), Address::new("h", 2)];
        let term = Some("a".into());
        let record = Record {
            needed: 2,
            term,
            members,
            laggards: Vec::new(),
            departures: None,
            absence: Some(absence),
        };
        let text = encode(&record, 9_500);
        assert_eq!(text, "2 a ::1:1,h:2 - - 12000 9000 1 3,77");
        assert_eq!(decode(&format!("{text} later=1"), 9_500), Some(record.clone()));
        assert_eq!(decode(&text, 8_999), Some(Record { absence: None, ..record }));
        assert_eq!(decode(&encode(&Record::default(), 0), 0), Some(Record::default()));
        assert_eq!(decode("", 0), None);
    }
}
