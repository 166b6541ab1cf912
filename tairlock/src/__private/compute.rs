//! The body of an update, polled in the scope of its update.

use std::{
    future::Future,
    pin::Pin,
    task::{Context, Poll},
};

use pin_project_lite::pin_project;
use tairlock_core::scope::nested_update::Body;

use super::retry::{RetryLoop, UpdateLoop};
use crate::{Client, ValueSet, value::several::SeveralLoop};

impl<T> UpdateLoop<'_, T> {
    /// Runs `body`, in which an update of the same value fails at once.
    pub fn compute<F: Future>(&self, body: F) -> Compute<F> {
        Compute { scope: self.body(), body }
    }
}

impl<S: ValueSet<Client>> SeveralLoop<'_, S> {
    /// Runs `body`, in which an update of one of the values fails at once.
    pub fn compute<F: Future>(&self, body: F) -> Compute<F> {
        Compute { scope: self.body(), body }
    }
}

impl RetryLoop {
    /// Runs `body`, and watches its writes.
    pub fn compute<F: Future>(&self, body: F) -> Compute<F> {
        Compute { scope: self.body(), body }
    }
}

pin_project! {
    /// The future of a body.
    #[derive(Debug)]
    pub struct Compute<F> {
        scope: Body,
        #[pin]
        body: F,
    }
}

impl<F: Future> Future for Compute<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        this.scope.run(|| this.body.poll(cx))
    }
}
