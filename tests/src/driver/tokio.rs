//! The async driver in a tokio runtime of several threads.

use std::{future::Future, thread, time::Duration};

use tairlock::Error;
use tokio::runtime::{Builder, Handle, Runtime};

use super::{
    Config, Driver, TestClient,
    asynchronous::{Executor, client},
};

/// The threads of the runtime.
const THREADS: usize = 2;

/// The async driver in a tokio runtime of several threads.
#[derive(Debug)]
pub struct TokioDriver(Runtime);

impl Default for TokioDriver {
    fn default() -> Self {
        let mut builder = Builder::new_multi_thread();
        Self(builder.worker_threads(THREADS).enable_all().build().expect("a runtime"))
    }
}

impl Driver for TokioDriver {
    fn name(&self) -> &'static str {
        "tokio"
    }

    fn connect(
        &self,
        config: &Config,
    ) -> Result<Box<dyn TestClient>, Error> {
        client(self.0.handle().clone(), config)
    }

    fn block_executor(&self, duration: Duration) {
        for _ in 0..THREADS {
            self.0.spawn(async move { thread::park_timeout(duration) });
        }
    }
}

impl Executor for Handle {
    fn block_on<F: Future>(&self, future: F) -> F::Output {
        Self::block_on(self, future)
    }
}
