//! [`Traffic`]: one steady customer on each route, who never retries. It shows when a service resumes.

use std::{
    io,
    net::{SocketAddr, TcpStream},
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread::Scope,
    time::{Duration, Instant},
};

use super::{
    customers::request,
    fleet::Fleet,
    log::Route,
    pause,
    servers::{Outcome, await_that},
};

/// The pause of a customer after a payment. After a bare update, it is four times as long.
const INTERVAL: Duration = Duration::from_millis(100);

/// Sends a payment to all instances at once, and a bare update to one. Returns the first instance's
/// response when all have answered.
fn pay(instances: &[SocketAddr], payment: u64) -> io::Result<String> {
    let count = if Route::of(payment).runs_once() { instances.len() } else { 1 };
    let streams = instances[..count].iter().map(|it| request(TcpStream::connect(it)?, payment));
    let streams = streams.collect::<io::Result<Vec<_>>>()?;
    let responses = streams.into_iter().map(io::read_to_string);
    Ok(responses.collect::<io::Result<Vec<_>>>()?.swap_remove(0))
}

#[derive(Default)]
pub(super) struct Traffic {
    /// The requests that have succeeded, in the order of their times.
    served: Mutex<Vec<(Route, Instant)>>,
    failures: Mutex<Vec<io::Result<String>>>,
}

impl Traffic {
    /// Sends requests to `fleet` until the round `is_over`.
    pub(super) fn spawn<'a>(
        &'a self,
        scope: &'a Scope<'a, '_>,
        fleet: &Fleet,
        is_over: &'a AtomicBool,
    ) {
        for (nth, first) in (0..).zip(Route::FIRSTS) {
            let (route, addresses) =
                (Route::of(first), fleet.addresses().lock().expect("no panic").clone());
            scope.spawn(move || {
                pause(INTERVAL * nth);
                for payment in (first..).step_by(Route::STEP).take_while(|_| !is_over.load(Relaxed))
                {
                    match pay(&addresses, payment) {
                        Ok(response) if response.starts_with("HTTP/1.1 200") => {
                            self.served.lock().expect("no panic").push((route, Instant::now()));
                        }
                        failure => self.failures.lock().expect("no panic").push(failure),
                    }
                    pause(if route.runs_once() { INTERVAL } else { INTERVAL * 4 });
                }
            });
        }
    }

    /// Waits until two requests have succeeded on each route `since` then, so that one has begun too.
    pub(super) fn await_service(&self, form: &str, since: Instant) -> Outcome {
        let serves = |first| {
            let served = self.served.lock().expect("no panic");
            served.iter().filter(|(it, at)| *it == Route::of(first) && *at > since).count() >= 2
        };
        await_that("payments succeed", || Route::FIRSTS.into_iter().all(serves)).map_err(|error| {
            let failures = self.failures.lock().expect("no panic");
            format!("{error} under `{form}`; the last failure was {:?}", failures.last()).into()
        })
    }

    /// Returns the first time `since` then at which a route has had two successes.
    ///
    /// One is no sign of service, because a payment that was under way also succeeds in a pause.
    pub(super) fn resumed_at(&self, since: Instant) -> Option<Instant> {
        let served = self.served.lock().expect("no panic");
        let second_success =
            |first| served.iter().filter(|(it, at)| *it == Route::of(first) && *at > since).nth(1);
        Route::FIRSTS.into_iter().filter_map(second_success).map(|it| it.1).min()
    }

    pub(super) fn failures(&self) -> usize {
        self.failures.lock().expect("no panic").len()
    }

    /// Returns the longest time `since` then in which no payment succeeded.
    pub(super) fn longest_pause(&self, since: Instant) -> Duration {
        let served = self.served.lock().expect("no panic");
        let paid: Vec<_> = served.iter().filter(|it| it.0.runs_once()).map(|it| it.1).collect();
        paid.windows(2).map(|pair| pair[1] - pair[0].max(since)).max().unwrap_or_default()
    }
}
