//! Generated programs: bodies of locks, updates and `once`, nested and concurrent, also as
//! idempotent requests, under faults of the network and failovers.
//!
//! A ledger outside the store judges each. `TAIRLOCK_SEED=s` replays one, with everything that the server executes.

mod actors;
mod bodies;
mod ledger;
mod program;
mod requests;
mod run;

use std::rc::Rc;

use futures_util::future::join_all;
use tairlock::ClientBuilder;
use tairlock_core::op::{Op, Response};
use tairlock_offline::{
    seeds,
    world::{Faults, Machine, Reply, Server, observe, server, set_faults, simulate, sleep, spawn},
};

use self::{
    actors::{SETTLED, Status, Writer, customer, fail_over, reconciler},
    bodies::Caller,
    ledger::{Shared, work_of_record},
    program::{Form, MACHINES, Program},
};
use crate::ms;

/// The number of works whose body has begun, and of those whose outcome was or is unknown.
#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    begun: usize,
    unknown: usize,
    /// Those that neither a cancellation nor the end of their body explains.
    unknown_by_fault: usize,
}

/// Runs `program` on the schedule of `seed`, and returns the first rule that it breaks.
#[expect(clippy::print_stdout, reason = "a replayed seed shows its history")]
async fn run(program: Program, is_traced: bool) -> Result<Tally, String> {
    let (is_calm, has_replica) = (program.is_calm(), !program.failovers.is_empty());
    let Program { ttl, register, latency, .. } = program;
    let (ledger, mut tasks) = (Shared::default(), Vec::new());
    let observed = ledger.clone();
    observe(move |execution| {
        if is_traced {
            println!("{execution:?}");
        }
        observed.with(|it| it.observe(execution));
    });
    if !program.has_marks {
        server(0, |it| it.wrapper = Some(Rc::new(without_marks)));
    }
    if has_replica {
        server(0, Server::replicate);
    }
    let faults = Faults::of(&program.faults, program.per_mille);
    set_faults(Faults { latency, longest: ms(1_500), may_double, ..faults });

    let name = |machine: usize| format!("machine {machine}");
    // One machine states `confirm`, and the others have the default. Values without marks depend
    // most on the longer wait that only the default timeout has.
    let stated = if program.has_marks { Server::CONFIRM } else { tairlock::Confirm::replicas(1) };
    let options =
        |at, it: ClientBuilder| if has_replica && at == 1 { it.confirm(stated) } else { it };
    let machines: Vec<_> = (0..MACHINES)
        .map(|at| Machine::with(&name(at), |it| options(at, it)).client)
        .map(|client| Caller { client, ledger: ledger.clone(), ttl, runs: Vec::new() })
        .collect();
    let mut start = |task: std::pin::Pin<Box<dyn Future<Output = ()>>>| tasks.push(spawn(task));
    start(Box::pin(fail_over(program.failovers, ledger.clone())));
    for order in &program.orders {
        ledger.with(|it| {
            it.work(order.work.id).is_request = matches!(order.work.form, Form::Request)
        });
        (0..order.callers).for_each(|_| start(Box::pin(customer(order.clone(), machines.clone()))));
    }
    for (at, writes) in program.writers.into_iter().enumerate() {
        let (client, ledger) = (machines[at].client.clone(), ledger.clone());
        start(Box::pin(Writer { name: name(at), client, ledger, register }.run(writes)));
    }
    for machine in machines.iter().skip(1).filter(|_| program.has_reconcilers) {
        start(Box::pin(reconciler(machine.client.clone(), ledger.clone())));
    }
    if let Some((at, grace)) = program.shutdown {
        let client = machines[0].client.clone();
        start(Box::pin(async move {
            sleep(at).await;
            client.shutdown(grace).await;
        }));
    }
    join_all(tasks).await;
    set_faults(Faults::default());
    sleep(SETTLED).await;

    ledger.with(|it| it.judge())?;
    judge_records(&machines[1], is_calm).await
}

/// Checks that no work is blocked without a reason.
async fn judge_records(
    Caller { client, ledger, .. }: &Caller,
    is_calm: bool,
) -> Result<Tally, String> {
    let mut tally = Tally::default();
    for id in ledger.with(|it| it.works.keys().copied().collect::<Vec<_>>()) {
        let status = Status::of(client, ledger, id).await.map_err(|error| error.to_string())?;
        let work = ledger.with(|it| it.work(id).clone());
        if work.bodies_begun == 0 && !work.has_late_begun && !matches!(status, Status::Missing) {
            return Err(format!("work {id} never began, and is {status:?}"));
        }
        let was_unknown = status.is_unknown() || work.is_reconciled;
        let is_unexplained = was_unknown && !work.may_be_unknown;
        if is_unexplained && is_calm {
            return Err(format!("work {id} is unknown without a fault or a cancellation"));
        }
        tally.begun += usize::from(work.bodies_begun > 0);
        tally.unknown += usize::from(was_unknown);
        tally.unknown_by_fault += usize::from(is_unexplained);
    }
    Ok(tally)
}

/// Answers as a server with TairStrings does, which do not name the write that stored them.
fn without_marks(server: &mut Server, op: &Op) -> Reply {
    let mut response = server.apply(op)?;
    match &mut response {
        Response::Current(stored) => stored.write_id = None,
        Response::Values { found, .. } => {
            found.iter_mut().flatten().for_each(|it| it.write_id = None)
        }
        _ => {}
    }
    Ok(response)
}

/// No client can tell a write that the network has repeated from that of another client, so the manual forbids that to a network.
/// The records of `once` identify their writers, so they are doubled too.
fn may_double(op: &Op) -> bool {
    let is_write = match op {
        Op::Value(op) => op.action != tairlock_core::value::ValueAction::Read,
        Op::Transaction(transaction) => transaction.is_commit(),
        _ => matches!(op, Op::Fenced(..) | Op::Resize { .. }),
    };
    let is_record = op.key().is_some_and(|key| work_of_record(&key.to_string()).is_some());
    !is_write || is_record
}

/// Returns a program from which no part can be taken, and which still fails on the schedule of `seed` or of the next ones.
fn shrink(mut program: Program, seed: u64, mut violation: String) -> (Program, String) {
    let fails = |program: Program| {
        let mut seeds = (seed..).take(20);
        let violation = seeds.find_map(|seed| simulate(seed, run(program.clone(), false)).err())?;
        Some((program, violation))
    };
    while let Some(smaller) = program.smaller().into_iter().find_map(fails) {
        (program, violation) = smaller;
    }
    (program, violation)
}

#[test]
#[expect(clippy::print_stdout, reason = "a long run shows each failure at once, and its tally")]
fn generated_programs_keep_the_ledger_clean() {
    let seeds = seeds::replayed().map_or(0..seeds::count().div_ceil(2), |seed| seed..seed + 1);
    let (mut failures, mut total) = (Vec::new(), Tally::default());
    for seed in seeds {
        match simulate(seed, run(Program::draw(seed), seeds::replayed().is_some())) {
            Ok(tally) => {
                total.begun += tally.begun;
                total.unknown += tally.unknown;
                total.unknown_by_fault += tally.unknown_by_fault;
            }
            Err(violation) => {
                println!("TAIRLOCK_SEED={seed}: {violation}");
                failures.push((seed, violation));
            }
        }
    }
    println!("{total:?}");
    let Some((seed, violation)) = failures.first().cloned() else { return };
    let (smallest, its_violation) = shrink(Program::draw(seed), seed, violation);
    let count = failures.len();
    panic!("{count} programs fail; seed {seed} shrinks to {smallest:?}\nin which {its_violation}");
}
