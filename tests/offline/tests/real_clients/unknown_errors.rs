//! Error replies that tairlock does not know: calls outlast brief ones, and report lasting ones.

use std::time::Duration;

use tairlock::{BackendErrorKind, Error};
use tairlock_core::proto::Quorum;
use tairlock_offline::world::{Machine, Setup, now, server, simulate};

use crate::{jobs::Jobs as _, ms};

const WAIT: Duration = ms(3_600_000);

#[derive(Clone, Copy, Debug)]
enum Call {
    Lock,
    QuorumLock,
    Read,
    Update,
    Once,
    Campaign,
}

/// Returns the result of `call`, and the second in which it ends, if all servers answer in unknown words for `trouble`.
fn play(call: Call, trouble: Duration) -> (Result<(), Error>, u64) {
    simulate(0, async move {
        let quorum = Quorum::new(3, None).ok().filter(|_| matches!(call, Call::QuorumLock));
        let client = Machine::start("a", Setup { quorum, ..Setup::default() }, |it| it).client;
        (0..3).for_each(|number| server(number, |it| it.refusing = ("TEAPOT", trouble)));
        let value = client.versioned::<u64>("k").timeout(WAIT);
        let result = match call {
            Call::Lock | Call::QuorumLock => client.lock("k").wait(WAIT).acquire().await.map(drop),
            Call::Read => value.read().await.map(drop),
            Call::Update => {
                value
                    .update_or(0, |count| {
                        *count += 1;
                        Ok(())
                    })
                    .await
            }
            Call::Once => client.job("k").wait(WAIT).run(async |_| Ok(())).await,
            Call::Campaign => client.election("k").campaign().await.map(drop),
        };
        (result, now().as_secs())
    })
}

#[test]
fn call_outlasts_a_brief_error_and_reports_a_lasting_one() {
    for call in [Call::Lock, Call::QuorumLock, Call::Read, Call::Update, Call::Once] {
        let brief = play(call, ms(2_000));
        assert!(matches!(brief, (Ok(()), 2)), "{call:?}: {brief:?}");
        let (lasting, second) = play(call, WAIT);
        let error = lasting.expect_err("a lasting error");
        let kind = error.backend_error().expect("an error of the server").kind();
        assert_eq!((kind, second), (BackendErrorKind::Server, 10), "{call:?}: {error}");
        assert!(error.to_string().contains("TEAPOT") && !error.is_transient(), "{call:?}: {error}");
    }
}

#[test]
fn candidate_outlasts_a_lasting_error() {
    let ended = play(Call::Campaign, ms(60_000));
    assert!(matches!(ended, (Ok(()), 60)), "{ended:?}");
}
