//! The async driver under async-std.

use std::future::Future;

use tairlock::Error;

use super::{
    Config, Driver, TestClient,
    asynchronous::{Executor, client},
};

/// The async driver under async-std.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct AsyncStdDriver;

impl Driver for AsyncStdDriver {
    fn name(&self) -> &'static str {
        "async-std"
    }

    fn connect(
        &self,
        config: &Config,
    ) -> Result<Box<dyn TestClient>, Error> {
        client(*self, config)
    }
}

impl Executor for AsyncStdDriver {
    fn block_on<F: Future>(&self, future: F) -> F::Output {
        async_std::task::block_on(future)
    }
}
