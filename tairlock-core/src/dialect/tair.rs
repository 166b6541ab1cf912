//! Compare-and-set and compare-and-delete of Tair and of Apache Kvrocks.
//!
//! The replies are 1 for done, 0 for another token, and −1 for a missing key.

use super::{
    Command, Decoded, Encoding, OpParams, Probe, Reply, probe::int_means_supported, script,
};
use crate::{Key, error::backend::BackendErrorKind, op::Response};

/// `CAS k tok tok PX ms`.
///
/// The command never has KEEPTTL, which loses the TTL on replicas. It always has PX, because the lock would otherwise
/// never expire.
#[derive(Debug)]
pub(super) struct Cas;

impl Encoding for Cas {
    fn name(&self) -> &'static str {
        "CAS"
    }

    fn encode(&self, params: &OpParams) -> Command {
        let token = || params.token();
        let command = Command::new("CAS").arg(&params.key).arg(token()).arg(token());
        command.arg("PX").arg(params.ttl().as_millis())
    }

    fn decode(&self, _params: &OpParams, reply: Reply) -> Decoded {
        compared(reply, Response::Renewed, &script::RENEW)
    }

    fn probe(&self) -> Option<Probe> {
        fn command(key: &Key) -> Command {
            Command::new("CAS").arg(key).arg("probe").arg("probe")
        }
        Some(Probe { listed_as: Some("cas"), command, interpret: int_means_supported })
    }
}

/// `CAD k tok`.
#[derive(Debug)]
pub(super) struct Cad;

impl Encoding for Cad {
    fn name(&self) -> &'static str {
        "CAD"
    }

    fn encode(&self, params: &OpParams) -> Command {
        Command::new("CAD").arg(&params.key).arg(params.token())
    }

    fn decode(&self, _params: &OpParams, reply: Reply) -> Decoded {
        compared(reply, Response::Released, &script::RELEASE)
    }

    fn probe(&self) -> Option<Probe> {
        fn command(key: &Key) -> Command {
            Command::new("CAD").arg(key).arg("probe")
        }
        Some(Probe { listed_as: Some("cad"), command, interpret: int_means_supported })
    }
}

/// Decodes the three replies. A full server rejects even CAD, so `script` follows, which needs no memory.
fn compared(reply: Reply, done: Response, script: &'static dyn Encoding) -> Decoded {
    match reply {
        Reply::Int(1) => Decoded::Response(done),
        Reply::Int(0) => Decoded::Response(Response::HeldByOther),
        Reply::Int(-1) => Decoded::Response(Response::KeyMissing),
        Reply::Error(error) if error.kind() == BackendErrorKind::OutOfMemory => {
            Decoded::FollowUp(script)
        }
        other => Decoded::unexpected(other),
    }
}
