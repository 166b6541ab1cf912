//! The promises of waiting, in real time: async and blocking, with and without hints, near the server and far from it.
#![expect(clippy::disallowed_methods, reason = "sections and idle waits are spans of time")]

use std::{
    sync::{
        Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use tairlock::{Error, Key, ReleaseOutcome, Token, WaitMode};
use tairlock_core::{
    Permits, Ttl,
    op::{MIN_OFFER, Op, Response},
    options::DEFAULT_WAIT,
};
use tairlock_tests::{
    HANG_TIMEOUT, Proxy, Server,
    driver::{self, Config, Driver, ElectionOptions, LockOptions, Part, TestClient, TestGuard},
    exchange::send,
    real_time,
    test_server::Endpoint,
};

use crate::{client_at, take};

const HOUR: Duration = Duration::from_secs(3_600);

/// The timeout of connections and replies. A hundred clients begin at once.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The labels of the clients that take turns.
const NAMES: [&str; 3] = ["z", "a", "m"];

/// The sections in milliseconds, each with the number of turns that a test takes.
const SECTIONS: [(u64, usize); 4] = [(0, 12), (1, 12), (150, 6), (2_000, 3)];

/// The circumstances of the clients of a case.
struct Setting<'a> {
    driver: &'a dyn Driver,
    polls: bool,
    round_trip: Duration,
    /// One server, or the members of a quorum.
    servers: &'a [Server],
    /// The prefix of its keys, and the name of its thread.
    name: String,
    proxies: Mutex<Vec<Proxy>>,
}

/// Runs `case` with each of `variants` in each setting, all at the same time.
fn in_each_setting<T: Copy + Send + std::fmt::Debug>(
    servers: usize,
    variants: &[T],
    case: impl Fn(&Setting<'_>, T) + Sync,
) {
    let servers = Vec::from_iter((0..servers).map(|_| start()));
    let drivers = driver::all();
    thread::scope(|scope| {
        // The other executors run the same async driver as the first.
        for driver in [&*drivers[0], &*drivers[drivers.len() - 1]] {
            for (polls, ms) in [(false, 0), (true, 0), (false, 30), (true, 30)] {
                for &variant in variants {
                    let name = format!("{}, polls: {polls}, {ms} ms, {variant:?}:", driver.name());
                    let (round_trip, proxies) = (Duration::from_millis(ms), Mutex::default());
                    let thread = thread::Builder::new().name(name.clone());
                    let setting =
                        Setting { driver, polls, round_trip, servers: &servers, name, proxies };
                    let case = &case;
                    thread.spawn_scoped(scope, move || case(&setting, variant)).expect("a thread");
                }
            }
        }
    });
}

impl Setting<'_> {
    fn proxy(&self, server: &Server) -> Proxy {
        let proxy = Proxy::start(server.addr()).expect("a proxy");
        proxy.delay(self.round_trip);
        proxy
    }

    fn url(&self, server: &Server) -> String {
        if self.round_trip.is_zero() {
            return server.url();
        }
        let proxy = self.proxy(server);
        let url = proxy.url();
        self.proxies.lock().expect("no panic").push(proxy);
        url
    }

    fn client(&self, label: &'static str) -> Box<dyn TestClient> {
        self.client_of(
            label,
            match self.servers {
                [server] => Endpoint::Url(self.url(server)),
                members => Endpoint::Quorum(members.iter().map(|it| self.url(it)).collect()),
            },
        )
    }

    /// A client next to the server, whatever the setting.
    fn observer(&self) -> Box<dyn TestClient> {
        self.client_of("observer", Endpoint::Url(self.servers[0].url()))
    }

    fn client_of(&self, label: &'static str, endpoint: Endpoint) -> Box<dyn TestClient> {
        self.driver.connect(&self.config(label, endpoint)).expect("a client")
    }

    fn config(&self, label: &'static str, endpoint: Endpoint) -> Config {
        Config {
            prefix: self.name.clone().into(),
            label: Some(label),
            polls: self.polls,
            connect: Some(TIMEOUT),
            response: Some(TIMEOUT),
            ..Config::at(endpoint)
        }
    }

    const fn wait_mode(&self) -> WaitMode {
        wait_mode(self.polls)
    }
}

const fn wait_mode(polls: bool) -> WaitMode {
    if polls { WaitMode::Poll } else { WaitMode::Push }
}

/// Polls at a rate that dozens of threads can afford.
#[track_caller]
fn wait_until(what: &str, mut is_so: impl FnMut() -> bool) {
    real_time::wait_until(what, || {
        let is_so = is_so();
        thread::sleep(Duration::from_millis(if is_so { 0 } else { 40 }));
        is_so
    });
}

fn start() -> Server {
    Server::redis7().start().expect("a server")
}

/// A lock whose lease and wait outlast every test.
fn lasting(part: Part) -> LockOptions {
    LockOptions { ttl: HOUR, wait: HANG_TIMEOUT * 2, ..LockOptions::new("k").part(part) }
}

#[track_caller]
fn release(guard: Box<dyn TestGuard>) {
    assert_eq!(guard.release().expect("release"), ReleaseOutcome::Released);
}

/// Returns the labels of the live waiters, in their order.
fn queue(observer: &dyn TestClient) -> Vec<String> {
    let status = observer.status(b"k").expect("a status");
    status.waiters().iter().map(|it| it.label().unwrap_or_default().to_owned()).collect()
}

fn await_waiter(observer: &dyn TestClient, label: &str) {
    wait_until("a waiter in the queue", || queue(observer).iter().any(|it| it == label));
}

/// Returns how often the server has executed a command, in scripts too.
fn calls(server: &Server, command: &str) -> u64 {
    let stats: String =
        redis::cmd("INFO").arg("commandstats").query(&mut server.cli()).expect("INFO");
    let calls = stats.split_once(&format!("cmdstat_{command}:calls=")).map(|(_, rest)| rest);
    calls.and_then(|rest| rest.split(',').next()?.parse().ok()).unwrap_or_default()
}

/// A hold of the lock.
#[derive(Debug)]
struct Turn {
    holder: &'static str,
    /// The time since the end of the last turn.
    pause: Duration,
    /// The waiters at its end.
    queue: Vec<String>,
}

/// Lets a client for each of [`NAMES`] hold the lock `k` in a loop. `hold` runs a section under the lock.
///
/// Those who wait at the end of a turn must have the next turns, in their order. The first client finds the lock free, so nothing
/// has told it of the others.
fn assert_turns<C: Sync>(
    setting: &Setting<'_>,
    (section, wanted): (u64, usize),
    clients: [C; 3],
    hold: impl Fn(&C, &dyn Fn()) + Sync,
) {
    let observer = &*setting.observer();
    let (turns, last_end) = (Mutex::new(Vec::new()), Mutex::new(Instant::now()));
    let (contended, is_held, began) = (AtomicUsize::new(0), AtomicBool::new(false), Instant::now());
    let goes_on = || contended.load(Ordering::SeqCst) < wanted;
    let take_turn = |holder| {
        let pause = last_end.lock().expect("no panic").elapsed();
        if !is_held.swap(true, Ordering::SeqCst) {
            await_waiter(observer, NAMES[2]);
        }
        if goes_on() {
            thread::sleep(Duration::from_millis(section));
        }
        *last_end.lock().expect("no panic") = Instant::now();
        let queue = queue(observer);
        contended.fetch_add(usize::from(!queue.is_empty()), Ordering::SeqCst);
        turns.lock().expect("no panic").push(Turn { holder, pause, queue });
    };
    thread::scope(|scope| {
        for (name, client) in NAMES.into_iter().zip(&clients) {
            let (hold, take_turn) = (&hold, &take_turn);
            scope.spawn(move || {
                while goes_on() {
                    assert!(began.elapsed() < HANG_TIMEOUT, "the clients never meet");
                    hold(client, &|| take_turn(name));
                }
            });
            if name == NAMES[0] {
                wait_until("the first turn", || is_held.load(Ordering::SeqCst));
            } else if name == NAMES[1] {
                await_waiter(observer, name);
            }
        }
    });
    let turns = turns.into_inner().expect("no panic");
    let mut lapses = 0;
    for (at, turn) in turns.iter().enumerate() {
        let next = &turns[at + 1..][..turn.queue.len()];
        let mut places = next.iter().zip(&turn.queue);
        if let Some((early, _)) = places.find(|(it, waiter)| it.holder != *waiter) {
            // On a busy machine, a waiter may miss its offer. It is passed then, and later returns to its place ahead of the others.
            let so_far = turns[..=at].iter().rev();
            let mut waited = so_far.take_while(|it| it.holder != early.holder).chain(next);
            assert!(waited.any(|it| it.pause >= MIN_OFFER), "after turn {at}: {turns:?}");
            lapses += 1;
        }
    }
    assert!(lapses * 2 <= turns.len(), "{turns:?}");
}

fn assert_turns_at_lock(setting: &Setting<'_>, (part, section): (Part, (u64, usize))) {
    assert_turns(setting, section, NAMES.map(|name| setting.client(name)), |client, section| {
        let guard = take(&**client, &lasting(part));
        section();
        release(guard);
    });
}

#[test]
fn clients_in_a_loop_take_turns() {
    let mut variants = SECTIONS.map(|section| (Part::Whole, section)).to_vec();
    variants.push((Part::Write, SECTIONS[1]));
    in_each_setting(1, &variants, assert_turns_at_lock);
}

#[test]
fn callers_of_the_attribute_take_turns() {
    #[tairlock_sync::distributed_lock(key = "k", wait = 240, using = client)]
    fn job(client: &tairlock_sync::Client, section: &dyn Fn()) -> Result<(), Error> {
        section();
        Ok(())
    }

    in_each_setting(1, &[SECTIONS[2]], |setting, section| {
        if setting.driver.name() != "blocking" {
            return;
        }
        let clients = NAMES.map(|name| {
            let builder = tairlock_sync::Client::builder().url(setting.url(&setting.servers[0]));
            let builder = builder
                .prefix(&setting.name)
                .label(name)
                .connect_timeout(TIMEOUT)
                .response_timeout(TIMEOUT);
            builder.wait_mode(setting.wait_mode()).build().expect("a client")
        });
        assert_turns(setting, section, clients, |client, body| job(client, body).expect("a turn"));
    });
}

/// A term of more than a second, after which a client has forgotten that it met others.
#[test]
fn leader_that_resigns_goes_to_the_back() {
    in_each_setting(1, &[(0, 6), (1_100, 2)], |setting, term| {
        assert_turns(setting, term, NAMES.map(|name| setting.client(name)), |client, lead| {
            let term = client.campaign(&ElectionOptions::new("k")).expect("elected");
            lead();
            assert_eq!(term.resign().expect("release"), ReleaseOutcome::Released);
        });
    });
}

/// Queues a caller behind the waiter `absent`, lets that one `vanish`, and releases `guard`.
fn assert_next_is_served(
    setting: &Setting<'_>,
    part: Part,
    guard: Box<dyn TestGuard>,
    vanish: impl FnOnce(&dyn Fn() -> bool),
) {
    let (observer, next) = (setting.observer(), setting.client("next"));
    thread::scope(|scope| {
        let served = scope.spawn(|| {
            await_waiter(&*observer, "absent");
            take(&*next, &lasting(part))
        });
        vanish(&|| queue(&*observer) == ["absent", "next"]);
        release(guard);
        let released = Instant::now();
        let guard = served.join().expect("its turn");
        let took = released.elapsed();
        release(guard);
        assert!(took < HANG_TIMEOUT, "{took:?}");
    });
}

#[derive(Clone, Copy, Debug)]
enum Absence {
    Killed,
    Silent,
}

#[test]
fn waiter_that_is_gone_does_not_block_the_next() {
    let absences = [Absence::Killed, Absence::Silent];
    let variants = [Part::Whole, Part::Write].map(|part| absences.map(|absence| (part, absence)));
    in_each_setting(1, variants.as_flattened(), |setting, (part, absence)| {
        let (holder, proxy) = (setting.client("holder"), setting.proxy(&setting.servers[0]));
        // After a lost reply, `close` takes as long as the timeout of a reply.
        let config =
            Config { response: None, ..setting.config("absent", Endpoint::Url(proxy.url())) };
        let absent = setting.driver.connect(&config).expect("a client");
        let guard = take(&*holder, &lasting(part));
        thread::scope(|scope| {
            scope.spawn(|| drop(absent.acquire(&lasting(part))));
            assert_next_is_served(setting, part, guard, |both_wait| {
                wait_until("two waiters", both_wait);
                match absence {
                    Absence::Killed => {
                        proxy.refuse(true);
                        proxy.cut();
                    }
                    Absence::Silent => proxy.black_hole(true),
                }
            });
            proxy.heal();
            proxy.cut();
            absent.close();
        });
    });
}

#[test]
fn lease_without_renewal_has_its_whole_ttl_after_a_wait() {
    const TTL: Duration = Duration::from_secs(5);
    in_each_setting(1, &[Part::Whole, Part::Write], |setting, part| {
        let (observer, waiter) = (setting.observer(), setting.client("waiter"));
        let guard = take(&*observer, &lasting(part));
        let fixed = LockOptions { ttl: TTL, ..lasting(part).fixed() };
        thread::scope(|scope| {
            let served = scope.spawn(|| take(&*waiter, &fixed));
            await_waiter(&*observer, "waiter");
            // Shortly before the next refresh of its entry.
            thread::sleep(Duration::from_millis(800));
            let released = Instant::now();
            release(guard);
            let guard = served.join().expect("its turn");
            let holder = observer.inspect(b"k").expect("inspect").expect("it is held");
            for left in [guard.lease().remaining(), holder.remaining().expect("a TTL")] {
                // A lease ends before its key, and the claim may have been under way at the release.
                let whole = left + released.elapsed() + Duration::from_millis(300);
                assert!(whole >= TTL, "{left:?}");
            }
        });
    });
}

#[test]
fn threads_stay_one_entry_when_a_caller_times_out() {
    in_each_setting(1, &[12], |setting, threads| {
        let (observer, client) = (setting.observer(), setting.client("waiter"));
        let guard = take(&*observer, &lasting(Part::Whole));
        thread::scope(|scope| {
            for _ in 0..threads {
                scope.spawn(|| release(take(&*client, &lasting(Part::Whole))));
            }
            await_waiter(&*observer, "waiter");
            for _ in 0..2 {
                let error = client.acquire(&lasting(Part::Whole).wait(200)).err();
                assert!(error.as_ref().is_some_and(Error::is_busy), "{error:?}");
            }
            assert_one_entry(&*observer);
            release(guard);
        });
    });
}

/// Waits for more than a refresh. On a busy machine, a caller may pass one that is overdue, so there may be two for a moment.
fn assert_one_entry(observer: &dyn TestClient) {
    thread::sleep(Duration::from_millis(1_200));
    wait_until("one entry", || observer.waiters(b"k").expect("a count") == 1);
}

#[test]
fn worker_in_a_loop_lets_a_caller_into_a_quorum() {
    let variants = [(1, 0), (1, 150), (2, 1), (2, 2_000)];
    in_each_setting(3, &variants, |setting, (tasks, section)| {
        let (worker, caller) = (setting.client("worker"), setting.client("caller"));
        let (has_begun, is_over) = (AtomicBool::new(false), AtomicBool::new(false));
        let outcome = thread::scope(|scope| {
            for _ in 0..tasks {
                scope.spawn(|| {
                    while !is_over.load(Ordering::SeqCst) {
                        let guard = take(&*worker, &lasting(Part::Whole));
                        has_begun.store(true, Ordering::SeqCst);
                        if !is_over.load(Ordering::SeqCst) {
                            thread::sleep(Duration::from_millis(section));
                        }
                        release(guard);
                    }
                });
            }
            wait_until("the first job", || has_begun.load(Ordering::SeqCst));
            let guard =
                caller.acquire(&LockOptions { wait: 2 * DEFAULT_WAIT, ..lasting(Part::Whole) });
            is_over.store(true, Ordering::SeqCst);
            guard.map(release)
        });
        outcome.expect("its turn");
    });
}

/// Offers, and leases that end by `min_hold`, both bring the time forward at which a script looks for ended leases.
#[test]
fn scripts_seldom_read_ten_thousand_holders() {
    const HOLDERS: u32 = 10_000;
    const ALL: u32 = 2 * HOLDERS;
    let (server, driver) = (start(), driver::BlockingDriver);
    let (key, ttl) = (Key::new("k").expect("a key"), Ttl::new(HOUR).expect("a TTL"));
    let acquire = |number: u32| {
        let token = Token::from_bytes(number.to_string());
        let token = token.for_permits(Some(Permits::of_semaphore(ALL, 1)));
        Op::Acquire { key: key.clone(), token, ttl }
    };
    // The first one loads the script for the others.
    assert_eq!(send(&mut server.cli(), &acquire(0)), Ok(Response::Granted));
    send(&mut server.cli(), &Op::AcquireBatch((1..HOLDERS).map(acquire).collect())).expect("all");
    let clients = [0, 1].map(|_| client_at(&driver, server.url()));
    let rest = lasting(Part::Permits { of: ALL, count: ALL - HOLDERS });

    let began = Instant::now();
    let mut guard = take(&*clients[0], &rest);
    for next in clients.iter().cycle().skip(1).take(50) {
        guard = thread::scope(|scope| {
            let served = scope.spawn(|| take(&**next, &rest));
            real_time::wait_until("a waiter", || next.waiters(b"k").expect("a count") == 1);
            release(guard);
            served.join().expect("its turn")
        });
    }
    release(guard);
    for _ in 0..100 {
        let quota = lasting(Part::Permits { of: ALL, count: 1 }).min_hold(20);
        _ = take(&*clients[0], &quota).release().expect("release");
        thread::sleep(Duration::from_millis(5));
    }
    // So many holders are read once in 2 s at most.
    let (readings, took) = (calls(&server, "hgetall"), began.elapsed());
    assert!(readings <= took.as_secs().div_ceil(2), "{readings} in {took:?}");
    assert!(clients[0].holders(&rest).expect("holders").len() >= HOLDERS as usize);
    assert!(calls(&server, "hgetall") > readings, "a reading is counted");
}

/// Cases that need futures.
#[cfg(feature = "tokio")]
mod tasks {
    use std::{pin::pin, sync::Arc};

    use futures_util::FutureExt as _;
    use tairlock::{Client, Lock};
    use tokio::{
        runtime::{Builder, Runtime},
        task::JoinHandle,
        time::timeout,
    };

    use super::*;

    const TASKS: usize = 1_000;

    fn runtime() -> Runtime {
        Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a runtime")
    }

    fn patient(lock: Lock) -> Lock {
        lock.ttl(HOUR).wait(HANG_TIMEOUT * 2)
    }

    #[test]
    fn waiter_that_is_not_polled_does_not_block_the_next() {
        let runtime = runtime();
        in_each_setting(1, &[Part::Whole, Part::Write], |setting, part| {
            let holder = setting.client("holder");
            let guard = take(&*holder, &lasting(part));
            let builder = Client::builder().url(setting.url(&setting.servers[0]));
            let builder = builder.prefix(&setting.name).label("absent").connect_timeout(TIMEOUT);
            let client = runtime.block_on(builder.wait_mode(setting.wait_mode()).build());
            let client = client.expect("a client");
            let lock = patient(match part {
                Part::Whole => client.lock("k"),
                _ => client.rw_lock("k").writer(),
            });
            let mut kept = pin!(lock.acquire());
            assert_next_is_served(setting, part, guard, |both_wait| {
                wait_until("two waiters", || {
                    let poll = async { timeout(Duration::from_millis(10), &mut kept).await };
                    assert!(runtime.block_on(poll).is_err(), "the lock is held");
                    both_wait()
                });
            });
        });
    }

    /// A client whose tasks wait for a lock that another one holds.
    struct Crowd {
        server: Server,
        runtime: Runtime,
        client: Client,
        holder: Box<dyn TestClient>,
    }

    /// Runs `case` with hints and without, while `TASKS` tasks wait for `lock`. Then all must be served in their order.
    fn with_crowd(part: Part, lock: fn(&Client) -> Lock, case: fn(&Crowd)) {
        let run = |polls| {
            let (server, runtime) = (start(), runtime());
            let holder = client_at(&driver::BlockingDriver, server.url());
            let guard = take(&*holder, &lasting(part));
            let builder = Client::builder().url(server.url()).wait_mode(wait_mode(polls));
            let builder = builder.connect_timeout(TIMEOUT).response_timeout(TIMEOUT);
            let client = runtime.block_on(builder.build()).expect("a client");
            let order = Arc::new(Mutex::new(Vec::new()));
            let spawn = |number: usize| -> JoinHandle<()> {
                let (lock, order) = (patient(lock(&client)), Arc::clone(&order));
                let mut task = Box::pin(async move {
                    let guard = lock.acquire().await.expect("its turn");
                    order.lock().expect("no panic").push(number);
                    assert_eq!(guard.release().await.expect("release"), ReleaseOutcome::Released);
                });
                // The first poll decides the order of arrival.
                assert!((&mut task).now_or_never().is_none());
                tokio::spawn(task)
            };
            let tasks: Vec<_> = runtime.block_on(async { (0..TASKS).map(spawn).collect() });
            let crowd = Crowd { server, runtime, client, holder };
            case(&crowd);
            release(guard);
            for task in tasks {
                crowd.runtime.block_on(task).expect("no panic");
            }
            // Callers of permits stand in no local line, so the server decides the order of their first requests.
            let order = order.lock().expect("no panic");
            assert!(part != Part::Whole || order.is_sorted(), "{order:?}");
        };
        thread::scope(|scope| {
            for polls in [false, true] {
                let thread = thread::Builder::new().name(format!("polls: {polls}"));
                thread.spawn_scoped(scope, move || run(polls)).expect("a thread");
            }
        });
    }

    #[test]
    fn thousand_tasks_stay_one_entry_when_a_caller_times_out() {
        with_crowd(
            Part::Whole,
            |client| client.lock("k"),
            |crowd| {
                let hurried = crowd.client.lock("k").wait(Duration::from_millis(200));
                for _ in 0..2 {
                    let error = crowd.runtime.block_on(hurried.acquire()).err();
                    assert!(error.as_ref().is_some_and(Error::is_busy), "{error:?}");
                }
                assert_one_entry(&*crowd.holder);
            },
        );
    }

    #[test]
    fn thousand_idle_waiters_for_permits_send_twenty_scripts_a_second() {
        let all = Part::Permits { of: 10, count: 10 };
        with_crowd(
            all,
            |client| client.semaphore("k", 10).permits(1),
            |Crowd { server, .. }| {
                let rate_during = |ms| {
                    let (began, before) = (Instant::now(), calls(server, "evalsha"));
                    thread::sleep(Duration::from_millis(ms));
                    u128::from(calls(server, "evalsha") - before) * 1_000
                        / began.elapsed().as_millis()
                };
                wait_until("all have entered", || calls(server, "zadd") >= TASKS as u64);
                // A stalled executor makes them all ask once, so a busy machine may need several spans.
                wait_until("at most 20 scripts a second", || rate_during(2_500) <= 20);
            },
        );
    }
}
