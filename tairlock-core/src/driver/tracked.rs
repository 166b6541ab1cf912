//! [`Tracked`]: a call or background task as an activity on the clock of its client.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use pin_project_lite::pin_project;

use crate::time::{Activity, Clock};

pin_project! {
    /// A future that is polled as an activity, so that a clock that a test moves waits for it.
    #[derive(Debug)]
    pub struct Tracked<F> {
        activity: Activity,
        #[pin]
        future: F,
    }
}

impl<F> Tracked<F> {
    /// Begins a call on `clock`.
    pub fn new(clock: &Clock, future: F) -> Self {
        Self { activity: clock.begin(), future }
    }

    /// Begins a background task on `clock`.
    pub fn background(clock: &Clock, future: F) -> Self {
        Self { activity: clock.begin_background(), future }
    }
}

impl<F: Future> Future for Tracked<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        this.activity.poll(cx, |cx| this.future.poll(cx))
    }
}
