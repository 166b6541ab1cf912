//! Native compare-and-delete of Redis (from 8.4) and Valkey (from 9.0), and Valkey's compare-and-set.

use super::{
    Command, Decoded, Encoding, NOBODY, OpParams, Probe, Reply, probe::int_means_supported, script,
};
use crate::{Key, error::backend::BackendErrorKind, op::Response};

/// The renewal where no script runs. A `DELIFEQ` that deletes nothing proves that the server is Valkey, and [`SetIfEq`] follows.
///
/// Redis must never get `SET IFEQ`. While it resizes its key table, the command can store the value and the TTL in another key, and
/// still report success. That destroys the other key's data, and the lock expires under a holder that relies on the renewal.
#[derive(Debug)]
pub(super) struct ValkeyRenewal;

impl Encoding for ValkeyRenewal {
    fn name(&self) -> &'static str {
        SetIfEq.name()
    }

    fn encode(&self, params: &OpParams) -> Command {
        Command::new("DELIFEQ").arg(&params.key).arg(NOBODY)
    }

    fn decode(&self, _params: &OpParams, reply: Reply) -> Decoded {
        match reply {
            Reply::Int(_) => Decoded::FollowUp(&SetIfEq),
            other => Decoded::unexpected(other),
        }
    }
}

/// `SET k tok IFEQ tok GET PX ms`: the reply is the previous value.
///
/// Nil means that the key is missing. Another value is the token of another holder.
#[derive(Debug)]
struct SetIfEq;

impl Encoding for SetIfEq {
    fn name(&self) -> &'static str {
        "SET IFEQ GET"
    }

    fn encode(&self, params: &OpParams) -> Command {
        let token = || params.token();
        let command = Command::new("SET").arg(&params.key).arg(token());
        command.arg("IFEQ").arg(token()).arg("GET").arg("PX").arg(params.ttl().as_millis())
    }

    fn decode(&self, params: &OpParams, reply: Reply) -> Decoded {
        match reply {
            Reply::Bytes(held) if held == params.token().as_bytes() => {
                Decoded::Response(Response::Renewed)
            }
            Reply::Bytes(_) | Reply::Ok => Decoded::Response(Response::HeldByOther),
            Reply::Nil => Decoded::Response(Response::KeyMissing),
            // SET needs memory even to write the same value; the script's PEXPIRE does not.
            Reply::Error(error) if error.kind() == BackendErrorKind::OutOfMemory => {
                Decoded::FollowUp(&script::RENEW)
            }
            other => Decoded::unexpected(other),
        }
    }
}

/// `DELIFEQ k tok` (Valkey).
#[derive(Debug)]
pub(super) struct DelIfEq;

impl Encoding for DelIfEq {
    fn name(&self) -> &'static str {
        "DELIFEQ"
    }

    fn encode(&self, params: &OpParams) -> Command {
        Command::new("DELIFEQ").arg(&params.key).arg(params.token())
    }

    fn decode(&self, _params: &OpParams, reply: Reply) -> Decoded {
        deleted(reply)
    }

    fn probe(&self) -> Option<Probe> {
        fn command(key: &Key) -> Command {
            Command::new("DELIFEQ").arg(key).arg("probe")
        }
        Some(Probe { listed_as: Some("delifeq"), command, interpret: int_means_supported })
    }
}

/// `DELEX k IFEQ tok` (Redis). Without the condition, `DELEX` would delete any value.
#[derive(Debug)]
pub(super) struct DelEx;

impl Encoding for DelEx {
    fn name(&self) -> &'static str {
        "DELEX IFEQ"
    }

    fn encode(&self, params: &OpParams) -> Command {
        Command::new("DELEX").arg(&params.key).arg("IFEQ").arg(params.token())
    }

    fn decode(&self, _params: &OpParams, reply: Reply) -> Decoded {
        deleted(reply)
    }

    fn probe(&self) -> Option<Probe> {
        fn command(key: &Key) -> Command {
            Command::new("DELEX").arg(key).arg("IFEQ").arg("probe")
        }
        Some(Probe { listed_as: Some("delex"), command, interpret: int_means_supported })
    }
}

fn deleted(reply: Reply) -> Decoded {
    match reply {
        Reply::Int(1) => Decoded::Response(Response::Released),
        // Both commands reply 0 for a missing key and for another token.
        Reply::Int(0) => Decoded::FollowUp(&Exists),
        other => Decoded::unexpected(other),
    }
}

/// `EXISTS k` after a reply of 0: distinguishes a missing key from another holder's token.
#[derive(Debug)]
struct Exists;

impl Encoding for Exists {
    fn name(&self) -> &'static str {
        "EXISTS"
    }

    fn encode(&self, params: &OpParams) -> Command {
        Command::new("EXISTS").arg(&params.key)
    }

    fn decode(&self, _params: &OpParams, reply: Reply) -> Decoded {
        match reply {
            Reply::Int(0) => Decoded::Response(Response::KeyMissing),
            Reply::Int(_) => Decoded::Response(Response::HeldByOther),
            other => Decoded::unexpected(other),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Token, Ttl, dialect::OpArgs};

    #[test]
    fn status_reply_to_renewal_is_another_holder() {
        let (key, token) = (Key::new("k").unwrap(), Token::from_bytes("t"));
        let params = OpParams { key, args: OpArgs::Lease(token, Ttl::DEFAULT) };
        let decoded = SetIfEq.decode(&params, Reply::Ok);
        assert!(matches!(decoded, Decoded::Response(Response::HeldByOther)));
    }
}
