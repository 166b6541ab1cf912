//! The nemesis: injects faults at random, several at once, and undoes them.

mod network;
mod server;

use std::{
    fs,
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

use redis::{Cmd, Connection, cmd};
use tairlock_offline::random::Random;
use tairlock_tests::deployment::Error;

use crate::{
    history::{Event, Journal, Nanos, now, span},
    plan::{Deployment, Round},
    processes::Processes,
    servers::{PASSWORD_FILE, Servers},
    worker::MAX_TTL,
};

/// The time after which a fault that could not be injected has cost the round enough to be printed.
const SLOW_INJECTION: Duration = Duration::from_secs(5);

/// The end of a fault.
enum Repair {
    ResumeProcess(usize),
    ResumeServer(usize),
    /// Starts a server that was killed.
    StartServer(usize),
    /// Sets an option of a server back, on a connection that was open before.
    Config(usize, Box<Connection>, &'static str, String),
    /// Ends all faults of a proxy.
    Heal(usize),
    /// A stray sentinel names the primary again.
    Sentinel,
    /// A clock that was set back has reached its old time. Fences would not increase after a restart before that.
    ClockCaughtUp,
}

type Inject = fn(&mut Nemesis) -> Result<(), Error>;

/// The faults of every deployment. A fault that is listed twice is twice as frequent.
const FAULTS: &[Inject] = &[
    Nemesis::pause_process,
    Nemesis::pause_process,
    Nemesis::kill_process,
    Nemesis::freeze_server,
    Nemesis::freeze_server,
    Nemesis::fill_memory,
    Nemesis::refuse_writes,
    Nemesis::refuse_clients,
    Nemesis::fill_tracking_table,
    Nemesis::kill_connections,
    Nemesis::rotate_password,
    Nemesis::flush_scripts,
    Nemesis::delete_key,
    Nemesis::overwrite_key,
    Nemesis::roll_value_back,
    Nemesis::roll_value_back,
    Nemesis::lose_message,
    Nemesis::lose_message,
    Nemesis::lose_message,
    Nemesis::lose_message,
    Nemesis::time_out_at_proxy,
    Nemesis::time_out_at_proxy,
    Nemesis::stray_sentinel,
    Nemesis::delay_replies,
    Nemesis::break_connections,
    Nemesis::kill_server,
    Nemesis::fail_over,
    Nemesis::switch_over,
    Nemesis::move_slot,
    Nemesis::step_clock,
    Nemesis::repeat_messages,
];

/// The faults that lose no data, on one server and in a cluster.
const LOSSLESS_FAULTS: &[Inject] = &[
    Nemesis::pause_process,
    Nemesis::kill_process,
    |nemesis| if nemesis.has_failover() { nemesis.move_slot() } else { nemesis.freeze_server() },
    Nemesis::fill_memory,
    Nemesis::refuse_writes,
    Nemesis::kill_connections,
    Nemesis::flush_scripts,
    Nemesis::lose_message,
    Nemesis::lose_message,
    Nemesis::lose_message,
    Nemesis::lose_message,
    Nemesis::time_out_at_proxy,
    Nemesis::time_out_at_proxy,
    Nemesis::stray_sentinel,
    Nemesis::delay_replies,
    Nemesis::break_connections,
];

/// Injects faults into the servers and processes of a round.
pub(crate) struct Nemesis {
    pub(crate) servers: Servers,
    pub(crate) processes: Processes,
    journal: Journal,
    password_file: PathBuf,
    random: Random,
    repairs: Vec<(Nanos, Repair)>,
    /// How often a replica had become a primary, and when that was counted.
    promotions: (usize, Nanos),
}

impl Nemesis {
    pub(crate) fn new(
        round: &Round,
        servers: Servers,
        processes: Processes,
        journal: Journal,
        folder: &Path,
    ) -> Self {
        let password_file = folder.join(PASSWORD_FILE);
        let promotions = (servers.promotions(), now());
        let random = Random::new(round.seed);
        Self { servers, processes, journal, password_file, random, repairs: Vec::new(), promotions }
    }

    /// Injects faults for `trouble`, and undoes them.
    pub(crate) fn run(&mut self, trouble: Duration) -> Result<(), Error> {
        self.run_with(FAULTS, 250, trouble)
    }

    /// As [`run`](Self::run), with the faults that lose no data. Most of them stop all writes, so they are less frequent.
    pub(crate) fn run_lossless(&mut self, trouble: Duration) -> Result<(), Error> {
        self.run_with(LOSSLESS_FAULTS, 1_000, trouble)
    }

    /// `max_gap` is the longest time between two faults, in milliseconds.
    #[expect(clippy::print_stderr, reason = "it explains why a round stood still")]
    fn run_with(
        &mut self,
        faults: &[Inject],
        max_gap: u64,
        trouble: Duration,
    ) -> Result<(), Error> {
        let end = now() + span(trouble);
        while now() < end {
            self.repair_due(now())?;
            let inject = self.random.pick(faults);
            let began = Instant::now();
            // A server may close the connection that a fault is injected on.
            if let Err(error) = inject(self) {
                if began.elapsed() > SLOW_INJECTION {
                    eprintln!("a fault was not injected, after {:.0?}: {error}", began.elapsed());
                }
                self.record("not injected", error.to_string());
            }
            self.record_promotions()?;
            // The time between two faults is what the seed varies.
            thread::park_timeout(self.random.ms(0, max_gap));
        }
        self.heal()
    }

    /// Ends all faults, and waits until the servers are one deployment again.
    fn heal(&mut self) -> Result<(), Error> {
        self.repair_due(Nanos::MAX)?;
        // A replica's link that a silent network has met stays dead until `repl-timeout`.
        for server in self.servers.servers() {
            cmd("CLIENT").arg(("KILL", "TYPE", "master")).exec(&mut server.cli())?;
        }
        self.servers.await_whole()?;
        self.record_promotions()
    }

    fn repair_due(&mut self, due: Nanos) -> Result<(), Error> {
        while let Some(at) = self.repairs.iter().position(|(at, _)| *at <= due) {
            match self.repairs.swap_remove(at).1 {
                Repair::ResumeProcess(number) => self.processes.resume(number),
                Repair::ResumeServer(at) => self.servers.servers()[at].resume(),
                Repair::StartServer(at) => self.servers.server_mut(at).restart()?,
                Repair::Config(at, mut connection, name, value) => {
                    let mut command = cmd("CONFIG");
                    if command.arg("SET").arg(name).arg(value).exec(&mut connection).is_err() {
                        self.reconfigure(at, name, &command)?;
                    }
                    self.remove_saved_option(at, name)?;
                }
                Repair::Heal(at) => self.servers.proxies()[at].heal(),
                Repair::Sentinel => self.servers.set_stray_sentinel(false),
                Repair::ClockCaughtUp => {}
            }
        }
        Ok(())
    }

    /// Sets an option back after a sentinel has changed the server's role, which closes all its connections.
    fn reconfigure(&mut self, at: usize, name: &str, command: &Cmd) -> Result<(), Error> {
        if command.exec(&mut self.servers.servers()[at].cli()).is_err() {
            // The server admits no further client.
            let since = now();
            self.servers.server_mut(at).kill();
            self.remove_saved_option(at, name)?;
            self.servers.server_mut(at).restart_empty()?;
            self.record("server killed", format!("server {at}"));
            self.servers.await_whole()?;
            self.record_data_loss(since, None, false);
        }
        Ok(())
    }

    /// Sentinels have a server save its options, so a restart would bring a fault back for good.
    fn remove_saved_option(&self, at: usize, name: &str) -> Result<(), Error> {
        let file = self.servers.servers()[at].config_file();
        let saved = fs::read_to_string(&file)?;
        let is_other = |line: &&str| line.split(' ').next() != Some(name);
        let kept: String = saved.split_inclusive('\n').filter(is_other).collect();
        if kept != saved {
            fs::write(file, kept)?;
        }
        Ok(())
    }

    fn repair_after(&mut self, duration: Duration, repair: Repair) {
        self.repairs.push((now() + span(duration), repair));
    }

    fn record(&self, kind: &str, detail: impl Into<String>) {
        self.journal.record(0, Event::fault(kind, detail));
    }

    fn record_data_loss(&self, since: Nanos, key: Option<&str>, replicas_have_it: bool) {
        let key = key.map(str::to_owned);
        self.journal.record(0, Event::DataLoss { since, key, replicas_have_it });
    }

    /// A server that did not respond in time may have been replaced by its replica.
    fn record_promotions(&mut self) -> Result<(), Error> {
        let (known, since) = self.promotions;
        let count = self.servers.promotions();
        if count > known {
            self.repair_due(Nanos::MAX)?;
            self.servers.await_whole()?;
            self.record("replica promoted", (count - known).to_string());
            self.record_data_loss(since, None, true);
        }
        self.promotions = (self.servers.promotions(), now());
        Ok(())
    }

    fn pick_process(&mut self) -> usize {
        let numbers = self.processes.numbers();
        self.random.pick(&numbers)
    }

    fn pause_process(&mut self) -> Result<(), Error> {
        let number = self.pick_process();
        // Often longer than the leases.
        let duration = self.random.ms(50, 2_500);
        self.record("process stopped", format!("{number} for {duration:?}"));
        self.processes.pause(number);
        self.repair_after(duration, Repair::ResumeProcess(number));
        Ok(())
    }

    fn kill_process(&mut self) -> Result<(), Error> {
        let number = self.pick_process();
        self.record("process killed", number.to_string());
        self.processes.kill(number);
        Ok(())
    }

    /// Whether the servers replace a primary that does not respond.
    fn has_failover(&self) -> bool {
        matches!(self.servers.deployment, Deployment::Cluster | Deployment::Sentinels)
    }

    /// The time after which no lease is left from before.
    const fn longest_lease() -> Duration {
        MAX_TTL.saturating_add(Duration::from_millis(500))
    }
}
