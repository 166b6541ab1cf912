//! The async driver under smol.

use std::future::Future;

use tairlock::Error;

use super::{
    Config, Driver, TestClient,
    asynchronous::{Executor, client},
};

/// The async driver under smol.
#[derive(Clone, Copy, Debug, Default)]
pub struct SmolDriver;

impl Driver for SmolDriver {
    fn name(&self) -> &'static str {
        "smol"
    }

    fn connect(
        &self,
        config: &Config,
    ) -> Result<Box<dyn TestClient>, Error> {
        client(*self, config)
    }
}

impl Executor for SmolDriver {
    fn block_on<F: Future>(&self, future: F) -> F::Output {
        smol::block_on(future)
    }
}
