//! Generated programs: bodies of locks, updates and `once`, nested and concurrent, under faults of the network.
//!
//! A ledger outside the store judges each. `TAIRLOCK_SEED=s` replays one, with everything that the server executes.

mod actors;
mod bodies;
mod ledger;
mod program;

use std::rc::Rc;

use futures_util::future::join_all;
use tairlock::OnceStatus;
use tairlock_core::op::{Op, Response};
use tairlock_offline::{
    seeds,
    world::{Faults, Machine, Reply, Server, observe, server, set_faults, simulate, sleep, spawn},
};

use self::{
    actors::{SETTLED, Writer, customer, reconciler},
    bodies::Caller,
    ledger::Shared,
    program::{MACHINES, Program},
};
use crate::ms;

/// Runs `program` on the schedule of `seed`, and returns the first rule that it breaks.
#[expect(clippy::print_stdout, reason = "a replayed seed shows its history")]
async fn run(program: Program, is_traced: bool) -> Result<(), String> {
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
    let faults = Faults::of(&program.faults, program.per_mille);
    set_faults(Faults { latency, longest: ms(1_500), may_double, ..faults });

    let name = |machine: usize| format!("machine {machine}");
    let machines: Vec<_> = (0..MACHINES)
        .map(|at| Machine::new(&name(at)).client)
        .map(|client| Caller {
            client,
            ledger: ledger.clone(),
            ttl,
            runs: Vec::new(),
            commits: Default::default(),
        })
        .collect();
    let mut start = |task: std::pin::Pin<Box<dyn Future<Output = ()>>>| tasks.push(spawn(task));
    for order in &program.orders {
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
    let idle = ledger.with(|it| {
        let idle = it.works.iter().filter(|(_, it)| it.bodies_begun == 0 && !it.has_late_begun);
        idle.map(|(id, _)| *id).collect::<Vec<_>>()
    });
    for id in idle {
        match machines[1].client.once::<u32>(id.to_string()).status().await {
            Ok(OnceStatus::Missing) => {}
            status => return Err(format!("work {id} never began, and is {status:?}")),
        }
    }
    Ok(())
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
    let is_record = op.key().is_some_and(|key| key.as_bytes().ends_with(b":tairlock:once"));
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
fn generated_programs_keep_the_ledger_clean() {
    let seeds = seeds::replayed().map_or(0..seeds::count() / 2, |seed| seed..seed + 1);
    let failed = |seed| {
        let run = run(Program::draw(seed), seeds::replayed().is_some());
        Some((seed, simulate(seed, run).err()?))
    };
    let failures: Vec<_> = seeds.filter_map(failed).collect();
    let Some((seed, violation)) = failures.first().cloned() else { return };
    let (smallest, its_violation) = shrink(Program::draw(seed), seed, violation);
    let all = failures.iter().map(|(seed, what)| format!("TAIRLOCK_SEED={seed}: {what}\n"));
    panic!(
        "{}the first shrinks to {smallest:?}\nin which {its_violation}",
        all.collect::<String>()
    );
}
