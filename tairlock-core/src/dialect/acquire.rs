//! Acquiring a lock by `SET … NX PX`. If the server combines NX and GET, the reply also contains the holder's token.

use super::{Command, Decoded, Encoding, OpParams, Probe, Reply, Support};
use crate::{Key, op::Response};

/// `SET k tok NX GET PX ms`: nil means granted, the caller's own token means already held, any other value is the
/// holder's token.
#[derive(Debug)]
pub(super) struct SetNxGet;

impl Encoding for SetNxGet {
    fn name(&self) -> &'static str {
        "SET NX GET"
    }

    fn encode(&self, params: &OpParams) -> Command {
        set(params).arg("NX").arg("GET").arg("PX").arg(params.ttl().as_millis())
    }

    fn decode(&self, params: &OpParams, reply: Reply) -> Decoded {
        match reply {
            Reply::Nil => Decoded::Response(Response::Granted),
            Reply::Bytes(holder) if holder == params.token().as_bytes() => {
                Decoded::Response(Response::AlreadyHeld)
            }
            Reply::Bytes(_) => Decoded::Response(Response::Busy),
            // A stored value `OK` is busy too: on the wire it does not always differ from a status.
            Reply::Ok => Decoded::Response(Response::Busy),
            other => Decoded::unexpected(other),
        }
    }

    fn probe(&self) -> Option<Probe> {
        Some(Probe { listed_as: None, command, interpret })
    }
}

/// Returns the probe: a `SET` whose TTL is not a number. The server parses the options first, and never writes.
fn command(key: &Key) -> Command {
    let command = Command::new("SET").arg(key).arg("probe");
    command.arg("NX").arg("GET").arg("PX").arg("none")
}

fn interpret(reply: &Reply) -> Support {
    match reply {
        Reply::Error(error) if error.to_string().contains("not an integer") => Support::Yes,
        Reply::Error(error) if error.to_string().contains("syntax error") => Support::No,
        _ => Support::Unknown,
    }
}

/// `SET k tok NX PX ms`, followed by a `GET` of the holder's token if the reply is nil.
pub(super) static SET_NX: SetNx = SetNx { holder: &Holder { next: Some(&LAST_SET_NX) } };
/// The second attempt. A proxy may send reads to a replica that lags, and then the two replies contradict each other again.
static LAST_SET_NX: SetNx = SetNx { holder: &Holder { next: None } };

#[derive(Debug)]
pub(super) struct SetNx {
    holder: &'static Holder,
}

impl Encoding for SetNx {
    fn name(&self) -> &'static str {
        "SET NX"
    }

    fn encode(&self, params: &OpParams) -> Command {
        set(params).arg("NX").arg("PX").arg(params.ttl().as_millis())
    }

    fn decode(&self, _params: &OpParams, reply: Reply) -> Decoded {
        match reply {
            Reply::Ok => Decoded::Response(Response::Granted),
            Reply::Nil => Decoded::FollowUp(self.holder),
            other => Decoded::unexpected(other),
        }
    }
}

/// `GET k` after a nil reply. The caller's own token means that an earlier command, whose reply was lost, acquired
/// the lock.
#[derive(Debug)]
struct Holder {
    /// The attempt that follows if no one holds the lock.
    next: Option<&'static SetNx>,
}

impl Encoding for Holder {
    fn name(&self) -> &'static str {
        "GET"
    }

    fn encode(&self, params: &OpParams) -> Command {
        Command::new("GET").arg(&params.key)
    }

    fn decode(&self, params: &OpParams, reply: Reply) -> Decoded {
        match reply {
            Reply::Bytes(holder) if holder == params.token().as_bytes() => {
                Decoded::Response(Response::AlreadyHeld)
            }
            Reply::Bytes(_) | Reply::Ok => Decoded::Response(Response::Busy),
            // The key has expired or was released in between. It may have been the caller's own, so "busy" could be wrong.
            Reply::Nil => match self.next {
                Some(next) => Decoded::FollowUp(next),
                None => Decoded::Response(Response::Busy),
            },
            other => Decoded::unexpected(other),
        }
    }
}

fn set(params: &OpParams) -> Command {
    Command::new("SET").arg(&params.key).arg(params.token())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Token, Ttl,
        dialect::{OpArgs, OpKind},
    };

    #[test]
    fn queued_command_is_no_holder() {
        let (key, token) = (Key::new("k").unwrap(), Token::from_bytes("t"));
        let params = OpParams { key, args: OpArgs::Lease(token, Ttl::DEFAULT) };
        for encoding in OpKind::ALL.into_iter().flat_map(OpKind::encodings) {
            // An encoding takes the arguments of its own kind only.
            if !["SET NX GET", "SET NX", "SET IFEQ GET", "DELIFEQ", "PTTL"]
                .contains(&encoding.name())
            {
                continue;
            }
            let decoded = encoding.decode(&params, Reply::Status("QUEUED".to_owned()));
            let Decoded::Error(error) = decoded else { panic!("{encoding:?}: {decoded:?}") };
            assert!(error.is_ambiguous() && error.to_string().contains("MULTI"), "{error}");
        }
    }

    #[test]
    fn status_reply_to_acquire_is_busy() {
        let (key, token) = (Key::new("k").unwrap(), Token::from_bytes("t"));
        let params = OpParams { key, args: OpArgs::Lease(token, Ttl::DEFAULT) };
        for encoding in [&SetNxGet as &dyn Encoding, SET_NX.holder] {
            let decoded = encoding.decode(&params, Reply::Ok);
            assert!(matches!(decoded, Decoded::Response(Response::Busy)));
        }
    }

    #[test]
    fn contradictory_replies_end_as_busy() {
        let (key, token) = (Key::new("k").unwrap(), Token::from_bytes("t"));
        let params = OpParams { key, args: OpArgs::Lease(token, Ttl::DEFAULT) };
        let (mut encoding, mut commands): (&dyn Encoding, _) = (&SET_NX, 1);
        while let Decoded::FollowUp(next) = encoding.decode(&params, Reply::Nil) {
            (encoding, commands) = (next, commands + 1);
        }
        assert_eq!(commands, 4);
    }
}
