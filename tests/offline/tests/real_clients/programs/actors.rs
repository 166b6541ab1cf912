//! The tasks of a program: customers who retry, reconcilers, and the writers of a register.

use std::time::Duration;

use tairlock::{Client, Error, OnceStatus, Values};
use tairlock_offline::world::{now, random, sleep, timeout};

use super::{
    bodies::Caller,
    ledger::{Answer, RegisterCall, Shared},
    program::{Order, Register, Write},
};
use crate::ms;

/// No request takes effect this long after its caller has gone.
pub(super) const SETTLED: Duration = ms(20_000);
/// Customers and reconcilers stop at this time.
const CLOSING: Duration = ms(70_000);

/// Asks for `order` on any machine, until it has a result.
pub(super) async fn customer(order: Order, machines: Vec<Caller>) {
    for retry in 0.. {
        let machine = &machines[random(|it| it.below(machines.len()))];
        if now() > CLOSING
            || matches!(timeout(order.patience, machine.ask(&order.work)).await, Some(Ok(_)))
        {
            return;
        }
        sleep(random(|it| it.ms(0, if retry < 3 { 300 } else { 8_000 }))).await;
    }
}

/// Settles unknown outcomes as the manual does. The ledger is its bank.
pub(super) async fn reconciler(client: Client, ledger: Shared) {
    while now() < CLOSING {
        sleep(random(|it| it.ms(0, 5_000))).await;
        let begun = ledger.with(|it| {
            let begun = it.works.iter().filter(|(_, work)| work.bodies_begun > 0);
            begun.map(|(id, _)| *id).collect::<Vec<_>>()
        });
        for id in begun {
            let once = client.once::<u32>(id.to_string());
            let Ok(OnceStatus::Unknown { run, .. }) = once.status().await else { continue };
            // The manual asks to make sure that the run has stopped, and that its requests have arrived.
            while ledger.with(|it| it.work(id).bodies_ended < it.work(id).bodies_begun) {
                sleep(ms(500)).await;
            }
            sleep(SETTLED).await;
            let is_done = ledger.with(|it| {
                it.work(id).is_reconciled = true;
                it.calls.iter().any(|call| call.work == id && call.effects > 0)
            });
            // The bank's answer takes its time.
            sleep(random(|it| it.ms(0, 10_000))).await;
            _ = if is_done {
                once.resolve_run(&run, &0).await
            } else {
                once.forget_run(&run).await
            };
        }
    }
}

/// One machine's writes of the register.
pub(super) struct Writer {
    pub(super) name: String,
    pub(super) client: Client,
    pub(super) ledger: Shared,
    pub(super) register: Register,
}

impl Writer {
    pub(super) async fn run(self, writes: Vec<(Duration, Write)>) {
        for (pause, write) in writes {
            sleep(pause).await;
            _ = self.write(write).await;
        }
    }

    async fn write(&self, write: Write) -> Result<(), Error> {
        let (client, plain) = (&self.client, self.client.versioned::<bool>("register"));
        let (value, creator) = match self.register {
            Register::Clock => (plain.clone(), plain),
            Register::Fixed(first) => {
                (plain.clone().initial_version(first), plain.initial_version(first))
            }
            Register::Foreign => (plain.clone(), plain.initial_version(1)),
        };
        let toggle = |bit: &mut bool| {
            *bit = !*bit;
            Ok::<_, Error>(())
        };
        match (write, value.read().await?) {
            (Write::Overwrite(bit), _) => self.book(write, creator.overwrite(&bit)).await,
            (Write::Fenced, _) => {
                self.book(write, client.fenced("register:fenced").set(&1, 1)).await
            }
            (Write::Resize(to), _) => {
                self.book(write, client.semaphore("register:permits", 1).resize(to)).await
            }
            (_, None) => self.book(write, creator.create(&false)).await,
            (Write::Toggle, _) => self.book(write, value.update(toggle)).await,
            (Write::ToggleAmongOthers, _) => {
                let both = Values::new((value, client.versioned::<u32>("missing").optional()));
                self.book(write, both.update(|(bit, _)| toggle(bit))).await
            }
            (Write::CompareAndSet, Some(read)) => {
                self.book(write, value.compare_and_set(&read.value, read.version)).await
            }
            (Write::Recreate, Some(read)) => {
                self.book(write, value.remove(read.version)).await?;
                self.book(write, creator.create(&false)).await
            }
        }
    }

    async fn book<T>(
        &self,
        write: Write,
        call: impl Future<Output = Result<T, Error>>,
    ) -> Result<(), Error> {
        // Calls of one machine must begin at different times.
        sleep(Duration::from_micros(1)).await;
        let (machine, what, began) = (self.name.clone(), format!("{write:?}"), now());
        let (ended, answer, effects) = (Duration::MAX, Answer::Open, Vec::new());
        let at = self.ledger.with(|it| {
            it.writes.push(RegisterCall { machine, what, began, ended, answer, effects });
            it.writes.len() - 1
        });
        let result = call.await.map(drop);
        let answer = match (write, &result) {
            // A semaphore is no value, so its error says by itself whether it is ambiguous.
            (Write::Resize(_), Err(Error::Backend { error, .. })) if error.is_ambiguous() => {
                Answer::Open
            }
            _ => Answer::of(&result),
        };
        self.ledger.with(|it| (it.writes[at].ended, it.writes[at].answer) = (now(), answer));
        result
    }
}
