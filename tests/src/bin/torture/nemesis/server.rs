//! Faults of servers, and what other programs do to keys.

use std::{fs, thread, time::Duration};

use redis::{Value, cmd};
use tairlock_tests::deployment::Error;

use super::{Nemesis, Repair};
use crate::{
    history::{Event, now, span},
    plan::Deployment,
    servers::{PASSWORDS, USER},
    worker::SHARED_KEYS,
};

/// The time after which a server has noticed a step of its clock.
const CLOCK_LAG: Duration = Duration::from_millis(100);
/// The time in which clients leave a primary that the sentinels have replaced: the promised second, and one for a busy machine.
const FOLLOW_TIME: Duration = Duration::from_secs(2);

impl Nemesis {
    /// A server process is stopped for a while: connections stay open, and nothing is answered.
    pub(super) fn freeze_server(&mut self) -> Result<(), Error> {
        let Some(at) = self.pick_responsive_server() else { return Ok(()) };
        let duration = self.silence();
        self.record("server frozen", format!("server {at} for {duration:?}"));
        self.servers.servers()[at].pause();
        self.repair_after(duration, Repair::ResumeServer(at));
        Ok(())
    }

    /// A server crashes, and starts without data. In a quorum it stays away until no lease from before is left, which its
    /// promise requires. Others start at once.
    pub(super) fn kill_server(&mut self) -> Result<(), Error> {
        if self.has_failover() || self.random.chance(500) {
            return Ok(());
        }
        let Some(at) = self.pick_responsive_server() else { return Ok(()) };
        let since = now();
        self.record("server killed", format!("server {at}"));
        self.servers.server_mut(at).kill();
        if self.servers.deployment == Deployment::Quorum {
            self.repair_after(Self::longest_lease(), Repair::StartServer(at));
            return Ok(());
        }
        self.servers.server_mut(at).restart_empty()?;
        // A replica that restarts has lost nothing that its primary has.
        if at == 0 {
            self.record_data_loss(since, None, false);
        }
        self.servers.await_whole()
    }

    /// The clients' password is replaced, and the servers close the connections that logged in with the old one.
    pub(super) fn rotate_password(&mut self) -> Result<(), Error> {
        if self.pick_responsive_server().is_none() {
            return Ok(());
        }
        let old = fs::read_to_string(&self.password_file)?;
        let new = PASSWORDS[usize::from(old == PASSWORDS[0])];
        self.record("password rotated", format!("to {new}"));
        self.set_user_everywhere(&format!(">{new}"))?;
        let staged = self.password_file.with_extension("new");
        fs::write(&staged, new)?;
        fs::rename(staged, &self.password_file)?;
        self.set_user_everywhere(&format!("<{old}"))?;
        for server in self.servers.servers() {
            cmd("CLIENT").arg("KILL").arg("USER").arg(USER).exec(&mut server.cli())?;
        }
        Ok(())
    }

    fn set_user_everywhere(&self, rule: &str) -> Result<(), Error> {
        for server in self.servers.servers() {
            let mut connection = server.cli();
            cmd("ACL").arg("SETUSER").arg(USER).arg(rule).exec(&mut connection)?;
            // Sentinels have a server save its users, so a restart would bring an old password back.
            if self.servers.deployment == Deployment::Sentinels {
                cmd("CONFIG").arg("REWRITE").exec(&mut connection)?;
            }
        }
        Ok(())
    }

    /// The primary crashes, and its replica takes its place.
    pub(super) fn fail_over(&mut self) -> Result<(), Error> {
        let is_replicated =
            !matches!(self.servers.deployment, Deployment::Single | Deployment::Quorum);
        // It takes seconds, in which nothing else happens.
        if !is_replicated || self.random.chance(700) {
            return Ok(());
        }
        self.repair_due(u64::MAX)?;
        self.servers.await_whole()?;
        let (since, key) = (now(), self.random.pick(SHARED_KEYS));
        self.record("primary killed", format!("that of {key}"));
        let done = self.servers.fail_over(key);
        self.record_data_loss(since, None, true);
        done
    }

    /// Planned maintenance: a replica takes the place of a primary that stays up.
    pub(super) fn switch_over(&mut self) -> Result<(), Error> {
        if !self.has_failover() {
            return Ok(());
        }
        self.repair_due(u64::MAX)?;
        self.servers.await_whole()?;
        let (since, key) = (now(), self.random.pick(SHARED_KEYS));
        self.record("planned failover", format!("of the primary of {key}"));
        self.servers.switch_over(key)?;
        // A cluster pauses the primary until its replica has everything, so it may lose nothing.
        if self.servers.deployment == Deployment::Sentinels {
            thread::park_timeout(FOLLOW_TIME);
            self.record_data_loss(since, None, true);
            // What a client writes to the old primary from here on is lost too, and nothing excuses that.
            thread::park_timeout(FOLLOW_TIME / 2);
            self.servers.demote_replaced()?;
        } else {
            self.journal.record(0, Event::WritesPaused { since });
        }
        // This promotion is accounted for. A further one would be no planned one.
        self.promotions.0 += 1;
        self.servers.await_whole()
    }

    /// A slot moves to another node, with the keys in it.
    pub(super) fn move_slot(&mut self) -> Result<(), Error> {
        if self.servers.deployment != Deployment::Cluster {
            return Ok(());
        }
        self.repair_due(u64::MAX)?;
        let key = self.random.pick(SHARED_KEYS);
        self.record("slot moved", format!("that of {key}"));
        self.servers.move_slot_of(key, self.random.ms(0, 500)).map(drop)
    }

    /// A server's clock is set forward, which ends keys early, or back.
    pub(super) fn step_clock(&mut self) -> Result<(), Error> {
        let Some(at) = self.pick_responsive_server() else { return Ok(()) };
        if at >= self.servers.clocks.len() {
            return Ok(());
        }
        let is_forward = self.random.chance(500);
        let (since, step) = (now(), self.random.ms(1, if is_forward { 4_000 } else { 500 }));
        let nanos = span(step).cast_signed();
        self.servers.clocks[at].step(if is_forward { nanos } else { -nanos })?;
        if is_forward {
            self.record("clock set forward", format!("server {at} by {step:?}"));
            // Some servers read the time of day only now and then.
            thread::park_timeout(CLOCK_LAG);
            self.record_data_loss(since, None, false);
        } else {
            self.record("clock set back", format!("server {at} by {step:?}"));
            self.repair_after(step + CLOCK_LAG, Repair::ClockCaughtUp);
        }
        Ok(())
    }

    pub(super) fn flush_scripts(&mut self) -> Result<(), Error> {
        let Some(at) = self.pick_responsive_server() else { return Ok(()) };
        self.record("scripts flushed", format!("server {at}"));
        cmd("SCRIPT").arg("FLUSH").exec(&mut self.servers.servers()[at].cli())?;
        Ok(())
    }

    /// Another program deletes a key.
    pub(super) fn delete_key(&mut self) -> Result<(), Error> {
        let key = self.random.pick(SHARED_KEYS);
        self.change_key("key deleted", key, cmd("DEL").arg(key))
    }

    /// Another program writes a lock's key.
    pub(super) fn overwrite_key(&mut self) -> Result<(), Error> {
        let key = self.random.pick(&["lock:0", "lock:1"]);
        let ttl = self.random.between(10, 500);
        self.change_key(
            "key overwritten",
            key,
            cmd("SET").arg(key).arg("foreign").arg("PX").arg(ttl),
        )
    }

    /// Values lose their last writes, as in a failover. Their versions are issued again, while clients remember them.
    pub(super) fn roll_value_back(&mut self) -> Result<(), Error> {
        if self.pick_responsive_server().is_none() {
            return Ok(());
        }
        // Few lost writes make it likely that a client meets the version that it remembers.
        for key in ["value:0", "value:1"] {
            let dump = || self.servers.execute(key, cmd("DUMP").arg(key));
            let (older, until) = (dump()?, now() + span(Duration::from_millis(150)));
            while now() < until && dump()? == older {
                thread::park_timeout(Duration::from_millis(2));
            }
            if let (true, Value::BulkString(older)) = (now() < until, older) {
                let restore = cmd("RESTORE").arg(key).arg(0).arg(older).arg("REPLACE").take();
                self.change_key("value rolled back", key, &restore)?;
            }
        }
        Ok(())
    }

    fn change_key(&mut self, kind: &str, key: &str, command: &redis::Cmd) -> Result<(), Error> {
        if self.pick_responsive_server().is_none() {
            return Ok(());
        }
        let since = now();
        self.record(kind, key);
        let done = self.servers.execute(key, command);
        self.record_data_loss(since, Some(key), false);
        done.map(drop)
    }
}
