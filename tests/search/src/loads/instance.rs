//! [`Instance`]: one client of a load, and its calls.

use std::{cell::Cell, sync::Arc, time::Duration};

use tairlock::{
    Client, Error, Key, Lease, LockGuard, optimistic_retry, testing::__simulated_client,
};
use tairlock_core::{
    op::{Op, Response},
    value::{DEFAULT_ATTEMPTS, DEFAULT_TIMEOUT, ValueAction, ValueOp, ValueRequest, WriteId},
};
use tairlock_offline::world::{compute, now, random, sleep};

use super::{
    link::Link,
    load::{Load, Role, Subject},
};
use crate::client::{Host, Runtime, Setup};

pub struct Instance {
    pub client: Client,
    link: Link,
    number: usize,
    role: Role,
    guard: Option<LockGuard>,
    /// The number of bodies that have run.
    pub bodies: Cell<u64>,
}

impl Instance {
    pub async fn start(load: &Load, number: usize, link: Link) -> Self {
        let phase = random(|it| it.ms(0, 1));
        let runtime = if load.is_blocking { Runtime::Threads } else { Runtime::Ticking { phase } };
        let host = Host::new(Setup::URL_ALONE, random(|it| it.next())).on(runtime);
        let built = __simulated_client(Client::builder(), Arc::new(host), Arc::new(link.clone()));
        let (client, _) = built.expect("valid options");
        let role = load.roles[number];
        let mut guard = None;
        if role.subject == Subject::Guarded {
            let lock = client.lock(format!("{{stock}}:lock:{number}"));
            guard = Some(lock.acquire().await.expect("a free lock"));
        }
        Self { client, link, number, role, guard, bodies: Cell::new(0) }
    }

    /// Adds one to `value`, with a body that takes `time`. Returns whether that has succeeded.
    pub async fn call(&self, value: usize, time: Duration) -> bool {
        let result = match self.role.subject {
            Subject::Update => self.update(value, time).await,
            Subject::MultiKey => Box::pin(self.update_two(value, self.number, time)).await,
            Subject::Guarded => {
                let lease = self.guard.as_ref().expect("a lock").lease();
                Box::pin(self.update_guarded(value, lease, time)).await
            }
            Subject::Bare => return self.swap_in_a_loop(value, time).await,
        };
        assert!(matches!(result, Ok(()) | Err(Error::Exhausted { .. })), "{result:?}");
        result.is_ok()
    }

    async fn body(&self, count: &mut u64, time: Duration) -> Result<(), Error> {
        self.bodies.update(|it| it + 1);
        compute(self.link.processor_time / 5);
        sleep(time).await;
        *count += 1;
        Ok(())
    }

    #[optimistic_retry(
        key = "{{stock}}:{value}",
        max_attempts = self.role.max_attempts,
        timeout = self.role.timeout,
        using = self.client
    )]
    async fn update(
        &self,
        #[value] count: &mut u64,
        value: usize,
        time: Duration,
    ) -> Result<(), Error> {
        self.body(count, time).await
    }

    #[optimistic_retry(
        keys = ["{{stock}}:{value}", "{{stock}}:own:{number}"], default = 0, using = self.client
    )]
    async fn update_two(
        &self,
        #[value] count: &mut u64,
        #[value] own: &mut u64,
        value: usize,
        number: usize,
        time: Duration,
    ) -> Result<(), Error> {
        *own += 1;
        self.body(count, time).await
    }

    #[optimistic_retry(key = "{{stock}}:{value}", guard = lease, using = self.client)]
    async fn update_guarded(
        &self,
        #[value] count: &mut u64,
        value: usize,
        lease: &Lease,
        time: Duration,
    ) -> Result<(), Error> {
        self.body(count, time).await
    }

    async fn swap_in_a_loop(&self, value: usize, time: Duration) -> bool {
        let request = ValueRequest::new(Key::new(key_of(value)).expect("a key"));
        let deadline = now() + DEFAULT_TIMEOUT;
        let mut op = ValueOp { key: request.key.clone(), action: ValueAction::Read };
        let mut attempts = 0;
        while now() < deadline {
            let stored = match self.link.send(&Op::Value(op)).await {
                Ok(Response::Written(_)) => return true,
                Ok(Response::Current(stored)) => stored,
                other => panic!("{other:?}"),
            };
            if attempts == self.role.max_attempts && attempts < DEFAULT_ATTEMPTS {
                break;
            }
            attempts += 1;
            let mut count = serde_json::from_slice(&stored.value).expect("a number");
            self.body(&mut count, time).await.expect("a body that cannot fail");
            op = request.swap(count.to_string().as_bytes().into(), stored.version, WriteId(0));
        }
        false
    }
}

pub fn key_of(value: usize) -> String {
    format!("{{stock}}:{value}")
}
