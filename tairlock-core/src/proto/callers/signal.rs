//! [`Signal`]: the news for one caller or observer, and [`Wakeups`], which wakes their tasks when no mutex is held.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    task::Wake,
};

use event_listener::{Event, EventListener};

const HINT: u64 = 1;
const CHANGE: u64 = 2;

/// What has happened since a caller looked last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct News {
    /// The caller should ask now.
    pub(crate) is_hinted: bool,
    /// The key may have changed, and the server no longer tracks it.
    pub(crate) has_changed: bool,
}

#[derive(Debug)]
pub(super) struct Signal {
    /// The number of its caller or observer.
    number: u64,
    news: AtomicU64,
    event: Event,
}

impl Signal {
    pub(super) fn new(number: u64) -> Arc<Self> {
        Arc::new(Self { number, news: AtomicU64::new(0), event: Event::new() })
    }

    pub(super) const fn number(&self) -> u64 {
        self.number
    }

    /// Returns a listener for the next news.
    pub(super) fn listen(&self) -> EventListener {
        self.event.listen()
    }

    /// Returns a listener that also reports the news that have not been taken.
    pub(super) fn listen_since_taken(&self) -> EventListener {
        let listener = self.listen();
        if self.has_news() {
            self.event.notify(usize::MAX);
        }
        listener
    }

    pub(super) fn has_news(&self) -> bool {
        self.news.load(Ordering::SeqCst) != 0
    }

    pub(super) fn take_news(&self) -> News {
        let news = self.news.swap(0, Ordering::SeqCst);
        News { is_hinted: news & HINT != 0, has_changed: news & CHANGE != 0 }
    }
}

/// As a waker, it gives its caller a hint.
impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.news.fetch_or(HINT, Ordering::SeqCst);
        self.event.notify(usize::MAX);
    }
}

/// The signals with news. A waker is the program's code, and may use the client, so it must not run under a mutex.
#[derive(Debug, Default)]
pub(super) struct Wakeups(Vec<Arc<Signal>>);

impl Wakeups {
    pub(super) fn hint(&mut self, signal: &Arc<Signal>) {
        self.add(signal, HINT);
    }

    pub(super) fn change(&mut self, signal: &Arc<Signal>) {
        self.add(signal, CHANGE);
    }

    fn add(&mut self, signal: &Arc<Signal>, news: u64) {
        signal.news.fetch_or(news, Ordering::SeqCst);
        self.0.push(Arc::clone(signal));
    }

    #[inline]
    pub(super) fn wake(mut self) {
        if self.0.is_empty() {
            return;
        }
        // In the order of their arrival, because a run must replay.
        self.0.sort_unstable_by_key(|signal| signal.number);
        for signal in self.0 {
            signal.event.notify(usize::MAX);
        }
    }
}
