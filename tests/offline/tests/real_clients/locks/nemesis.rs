//! The faults of whole machines and servers.

use std::time::Duration;

use tairlock::Key;
use tairlock_core::memory::Store;
use tairlock_offline::world::{Machine, Server, now, random, server, sleep};

use super::{
    checker::check,
    profile::{Profile, QUORUM_TTL},
};
use crate::ms;

/// The time of the last fault. Afterwards everything works, and every run must finish.
pub(super) const FAULTS_END: Duration = ms(5_000);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Blow {
    /// The connections of a machine are closed.
    Cut,
    Partition,
    /// A process is stopped while its clock runs.
    Pause,
    /// The executor of a program is blocked.
    Stall,
    Kill,
    Close,
    /// A server restarts with its data.
    Crash,
    PauseServer,
    Refuse,
    FailOver,
    /// A server restarts without its data.
    Forget,
    /// The same, and it stays away until its keys would have expired.
    ForgetAndStayAway,
    /// The same, but fewer servers do so within a TTL than any two quorums have in common.
    ForgetSeldom,
    /// Another program deletes a lock.
    Delete,
    SetClock,
}

/// Deals the blows of `profile` until [`FAULTS_END`].
pub(super) async fn run(profile: Profile, machines: Vec<Machine>, keys: Vec<Key>) {
    let mut forgotten = vec![None; profile.servers()];
    loop {
        sleep(random(|it| it.ms(1, profile.every))).await;
        if profile.blows.is_empty() || now() >= FAULTS_END {
            return;
        }
        let (blow, at) = random(|it| (it.pick(profile.blows), it.below(machines.len())));
        let (machine, number) = (&machines[at], random(|it| it.below(profile.faulty_servers())));
        let longest = random(|it| it.pick(&[20, 200, 2_500]));
        let (until, downtime) = random(|it| (now() + it.ms(1, longest), it.ms(0, 400)));
        let prolong = |end: &mut Duration| *end = until.max(*end);
        let forget = |server: &mut Server, downtime| {
            server.crash(downtime);
            server.store = Store::new();
        };
        check(|it| {
            it.note(|| format!("{blow:?} of machine {at} or server {number}, until {until:?}"))
        });
        match blow {
            Blow::Cut => machine.disconnect(),
            Blow::Partition => prolong(&mut machine.condition().cut_off_until),
            Blow::Pause => prolong(&mut machine.condition().paused_until),
            Blow::Stall => prolong(&mut machine.condition().stalled_until),
            Blow::Kill | Blow::Close if random(|it| it.chance(600)) => {}
            Blow::Kill => {
                machine.condition().is_dead = true;
                // A server learns of the end of a process, but not of a machine.
                if random(|it| it.chance(500)) {
                    machine.disconnect();
                }
            }
            Blow::Close => {
                let client = machine.client.clone();
                machine.spawn(async move { _ = client.close().await });
            }
            Blow::Crash => server(number, |it| it.crash(downtime)),
            Blow::PauseServer => server(number, |it| prolong(&mut it.paused_until)),
            Blow::Refuse => {
                let code = random(|it| {
                    it.pick(&["LOADING", "BUSY", "READONLY", "OOM", "NOPERM", "UNHEARD"])
                });
                server(number, |it| it.refusing = (code, until));
            }
            Blow::FailOver => server(number, |it| it.fail_over(downtime)),
            Blow::Forget => server(number, |it| forget(it, downtime / 100)),
            Blow::ForgetAndStayAway => server(number, |it| forget(it, ms(QUORUM_TTL + 20))),
            Blow::ForgetSeldom => {
                let lately =
                    forgotten.iter().flatten().filter(|at| now() < **at + ms(QUORUM_TTL * 2));
                if lately.count() + 1 < 2 * profile.needed() - profile.servers() {
                    forgotten[number] = Some(now());
                    server(number, |it| forget(it, Duration::ZERO));
                }
            }
            Blow::Delete => {
                let key = &keys[random(|it| it.below(keys.len()))];
                server(number, |it| it.store.delete(key, it.clock.now()));
            }
            Blow::SetClock => {
                let step = random(|it| it.between(0, 6_000)) as i32 - 3_000;
                server(number, |it| it.clock.step_ms += step);
            }
        }
    }
}
