//! Work that runs once, through either driver.

use std::time::Duration;

use tairlock::{Error, OnceAttempt};

use crate::HANG_TIMEOUT;

/// The body of work that runs once.
pub type OnceBody<'a> = &'a mut dyn FnMut(OnceAttempt) -> Result<Vec<u8>, Error>;

/// The key of an unknown run, and the time until its record expires.
pub type ListedRun = (Vec<u8>, Option<Duration>);

/// The options of work that runs once.
#[derive(Clone, Debug)]
pub struct OnceOptions {
    /// The key, without the client's prefix.
    pub key: Vec<u8>,
    /// See the driver's `Once`.
    pub keep: Duration,
    /// See the driver's `Once`.
    pub wait: Duration,
    /// See the driver's `Once`.
    pub rerun_unknown: bool,
    /// The TTL of the lock, unless it is the client's.
    pub ttl: Option<Duration>,
}

impl OnceOptions {
    /// Work whose result stays for an hour, and whose callers wait for it.
    #[must_use]
    pub fn new(key: impl AsRef<[u8]>) -> Self {
        let (key, keep) = (key.as_ref().to_vec(), Duration::from_secs(3_600));
        Self { key, keep, wait: HANG_TIMEOUT, rerun_unknown: false, ttl: None }
    }
}

/// The methods of `TestClient` for such work. `$run` turns a call into its result, and `$output` a result into what a body returns.
macro_rules! methods {
    (|$this:ident| $client:expr, |$call:ident| $run:expr, |$result:ident| $output:expr) => {
        fn once(
            &self,
            options: &super::OnceOptions,
            body: super::OnceBody<'_>,
        ) -> Result<Option<Vec<u8>>, Error> {
            let $this = self;
            let once = $client.once_with(&options.key, Codec::BYTES).keep(options.keep);
            let once = once.on_error(tairlock::OnError::Retry);
            let once = once.wait(options.wait).rerun_unknown(options.rerun_unknown);
            let once = options.ttl.into_iter().fold(once, |once, ttl| once.ttl(ttl));
            let body = |attempt| {
                let $result = body(attempt);
                $output
            };
            if options.wait.is_zero() {
                let $call = once.try_run(body);
                return $run;
            }
            let $call = once.run(body);
            $run.map(Some)
        }

        fn unknown_runs(&self, pattern: &[u8]) -> Result<Vec<super::ListedRun>, Error> {
            let $this = self;
            let (mut runs, mut all) =
                ($client.unknown_runs_with(pattern, Codec::BYTES), Vec::new());
            loop {
                let $call = runs.next_page();
                let Some(page) = $run? else { break };
                page.unreadable().first().cloned().map_or(Ok(()), Err)?;
                all.extend(page.iter().map(|run| (run.key().to_vec(), run.remaining())));
            }
            all.sort();
            all.dedup_by(|later, earlier| later.0 == earlier.0);
            Ok(all)
        }

        fn forget(&self, options: &super::OnceOptions) -> Result<bool, Error> {
            let $this = self;
            let once = $client.once_with(&options.key, Codec::BYTES).wait(options.wait);
            let $call = once.forget();
            $run
        }
    };
}
pub(super) use methods;
