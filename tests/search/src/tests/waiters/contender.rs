//! [`Contender`]: a program that takes the lock of a load.

use std::{sync::Arc, time::Duration};

use futures_util::future::join_all;
use tairlock::{Client, Lock, testing::__simulated_client};
use tairlock_core::{
    Key, Token, Ttl,
    driver::{backend::Backend, quorum::QuorumBackend},
    op::{Op, Response},
    proto::Quorum,
};
use tairlock_offline::world::{now, random, sleep};

use crate::{
    client::{Host, Runtime, Setup},
    loads::link::Link,
    ms,
};

const KEY: &str = "busy";
pub const WAIT: Duration = ms(3_000);

pub enum Contender {
    Own(Box<Lock>),
    /// The plain Redlock loop, with the pauses of rslock.
    Foreign(Vec<Link>),
}

impl Contender {
    /// Returns a client of a quorum, or one with `fair(false)` if there is a single server.
    pub fn own(links: &[Link], wait: Duration) -> Self {
        let runtime = Runtime::Ticking { phase: random(|it| it.ms(0, 1)) };
        let host = Arc::new(Host::new(Setup::URL_ALONE, random(|it| it.next())).on(runtime));
        let member = |link: &Link| Arc::new(link.clone()) as Arc<dyn Backend>;
        let backend = match links {
            [link] => member(link),
            _ => {
                let members = links.iter().map(member).collect();
                let quorum = Quorum::new(links.len(), None).unwrap();
                Arc::new(QuorumBackend::new(members, quorum, host.clone()))
            }
        };
        let (client, _) = __simulated_client(Client::builder(), host, backend).unwrap();
        let lock = client.lock(KEY).wait(wait);
        Self::Own(Box::new(if links.len() == 1 { lock.fair(false) } else { lock }))
    }

    /// Runs `section` under the lock. Returns `false` if the wait has timed out.
    pub async fn run(&self, section: impl Future<Output = ()>) -> bool {
        match self {
            Self::Foreign(links) => redlock(links, section).await,
            Self::Own(lock) => match lock.acquire().await {
                Ok(_guard) => {
                    section.await;
                    true
                }
                Err(error) if error.is_busy() => false,
                Err(error) => panic!("{error}"),
            },
        }
    }
}

async fn redlock(links: &[Link], section: impl Future<Output = ()>) -> bool {
    let key = Key::new(KEY).unwrap();
    let token = Token::from_bytes(random(|it| it.next()).to_string());
    let release = Op::Release { key: key.clone(), token: token.clone() };
    let acquire = Op::Acquire { key, token, ttl: Ttl::new(ms(30_000)).unwrap() };
    let send = |op| join_all(links.iter().map(move |link| link.send(op)));
    let deadline = now() + WAIT;
    while now() < deadline {
        let replies = send(&acquire).await;
        let votes = replies.iter().filter(|it| matches!(it, Ok(Response::Granted))).count();
        if 2 * votes > links.len() {
            section.await;
            send(&release).await;
            return true;
        }
        send(&release).await;
        sleep(random(|it| it.ms(0, 200))).await;
    }
    false
}
