//! One process of a service, with its own client.

use std::cell::RefCell;

use tairlock::{
    Client, default_client,
    testing::{TestStore, with_default},
};
use tokio::sync::watch;

#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub(super) enum Stage {
    Serving,
    Stopping,
    Exited,
}

#[derive(Clone)]
pub(crate) struct Instance {
    pub(crate) client: Client,
    pub(super) name: String,
    pub(super) stage: watch::Sender<Stage>,
}

thread_local! {
    static STARTED: RefCell<Vec<Instance>> = const { RefCell::new(Vec::new()) };
}

impl Instance {
    pub(super) fn start(store: &TestStore) -> Self {
        let name = format!("instance-{:02}", STARTED.with_borrow(Vec::len));
        let stage = watch::Sender::new(Stage::Serving);
        let instance = Self { client: store.machine(&name), name, stage };
        STARTED.with_borrow_mut(|started| started.push(instance.clone()));
        instance
    }

    pub(super) async fn close_all() {
        for instance in STARTED.with_borrow(Vec::clone) {
            instance.client.close().await;
        }
        STARTED.take();
    }

    /// Finds the caller's instance by the default client, which `on_cancel = finish` passes on.
    pub(super) fn current() -> Self {
        let client = format!("{:?}", default_client().unwrap());
        let is_it = |instance: &&Self| client.contains(&instance.name);
        STARTED.with_borrow(|started| started.iter().find(is_it).expect(&client).clone())
    }

    pub(super) fn has_reached(&self, stage: Stage) -> bool {
        *self.stage.borrow() >= stage
    }

    pub(super) async fn reaches(&self, stage: Stage) {
        self.stage.subscribe().wait_for(|now| *now >= stage).await.unwrap();
    }

    pub(crate) async fn sigterm(&self) {
        self.reaches(Stage::Stopping).await;
    }

    /// Returns `None` if the process exits before `work` has ended.
    pub(crate) async fn run<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.reaches(Stage::Exited) => None,
            output = with_default(self.client.clone(), work) => Some(output),
        }
    }
}
