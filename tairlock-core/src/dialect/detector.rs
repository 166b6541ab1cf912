//! [`Detector`]: the detection on all connections to one server, also behind a proxy that closes them.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU8, Ordering},
};

use super::{
    Batch, Capabilities, Detection, OpKind, Reply,
    detect::{check, ping, refusal_in},
};
use crate::{BackendError, CommandSet, Key};

/// The options of detection.
#[derive(Clone, Debug, Default)]
pub struct DetectionOptions {
    /// The prefix of the key that is probed, because a user may be confined to it.
    pub prefix: Arc<[u8]>,
    /// The commands in use.
    pub command_set: CommandSet,
}

/// The number of connections that the probes must end in a row before they are no longer sent. The first loss may be the
/// server's.
const MAX_PROBED: u8 = 2;
/// The same for the list of commands, after the probes.
const MAX_LISTED: u8 = MAX_PROBED + 2;

/// The detection on the connections to one server.
///
/// Some proxies close the connection at a command that they do not know. After two such losses, the client asks only for the
/// list of commands. If the proxy closes two more connections at that, the client uses commands that every server has.
#[derive(Debug)]
pub struct Detector {
    options: DetectionOptions,
    /// The number of connections that ended during detection.
    closed: AtomicU8,
    /// Whether the last connection stored values as TairStrings. The network closes connections too, and must not change that.
    has_tair_strings: AtomicBool,
}

/// The detection on one connection: one batch of commands, or `PING` and then another batch.
#[derive(Debug)]
pub struct ConnectionDetection<'a> {
    detector: &'a Detector,
    /// The value of `closed` when it began.
    closed: u8,
    /// The probes; `None` if the commands are known.
    probes: Option<(Detection, Batch)>,
    /// Whether `PING` is still to be sent. A connection that ends there was not ended by a probe.
    pings: bool,
    /// The server's error in reply to `PING`. If it then closes the connection, it has not admitted the client.
    refusal: Option<BackendError>,
}

impl Detector {
    /// The largest number of connections that the detection can cost behind such a proxy.
    #[cfg(test)]
    pub(crate) const MAX_CLOSED: u8 = MAX_LISTED;

    /// Creates the detector of a server that no connection was opened to yet.
    #[must_use]
    pub const fn new(options: DetectionOptions) -> Self {
        Self { options, closed: AtomicU8::new(0), has_tair_strings: AtomicBool::new(false) }
    }

    /// Returns whether the program has chosen the command set for proxies, which sends no `INFO`.
    #[must_use]
    pub const fn states_scripts(&self) -> bool {
        matches!(self.options.command_set, CommandSet::Scripts)
    }

    /// Returns the prefix of the key that is probed.
    #[must_use]
    pub fn prefix(&self) -> &[u8] {
        &self.options.prefix
    }

    /// Begins the detection on a new connection. `key` must not exist; `None` if there can be no such key.
    #[must_use]
    pub fn start(&self, key: Option<Key>) -> ConnectionDetection<'_> {
        let closed = self.closed.load(Ordering::Relaxed);
        let key = key.filter(|_| self.options.command_set == CommandSet::Detect);
        let probes = key.map(|key| match closed {
            ..MAX_PROBED => Detection::start(&key),
            _ => Detection::start_careful(
                &key,
                closed < MAX_LISTED,
                self.has_tair_strings.load(Ordering::Relaxed),
            ),
        });
        let pings = closed > 0 || probes.is_none();
        ConnectionDetection { detector: self, closed, probes, pings, refusal: None }
    }
}

impl ConnectionDetection<'_> {
    /// Returns the next commands to send.
    #[must_use]
    pub fn next_batch(&self) -> Batch {
        match &self.probes {
            Some((_, probes)) if !self.pings => probes.clone(),
            _ => ping(),
        }
    }

    /// Begins with `PING`, which shows whether the server has admitted the connection.
    pub const fn ping_first(&mut self) {
        self.pings = true;
    }

    /// Returns whether no batch will be one that [`is_probing`](Self::is_probing).
    #[must_use]
    pub const fn is_careful(&self) -> bool {
        self.probes.is_none() || self.closed >= MAX_PROBED
    }

    /// Returns whether the next batch has commands that a server may not know, so that further ones may join them.
    #[must_use]
    pub const fn is_probing(&self) -> bool {
        self.probes.is_some() && !self.pings && self.closed < MAX_PROBED
    }

    /// Processes the replies. Returns the capabilities of the server once they are known; `None` means that another batch
    /// must be sent.
    ///
    /// # Errors
    /// As [`Detection::finish`].
    pub fn on_replies(&mut self, replies: &[Reply]) -> Result<Option<Capabilities>, BackendError> {
        match &self.probes {
            None => {
                check(replies)?;
                Ok(Some(Capabilities::of(self.detector.options.command_set)))
            }
            Some(_) if self.pings => {
                check(replies)?;
                self.pings = false;
                if let [Reply::Error(error)] = replies {
                    self.refusal = refusal_in(error);
                }
                if self.refusal.is_none() {
                    // On a slow server, both round trips may exceed the connect timeout. Every later opening would then too.
                    self.forget_single_loss();
                }
                Ok(None)
            }
            Some((detection, _)) => {
                let capabilities = detection.finish(replies)?;
                let has_tair_strings = capabilities.index(OpKind::Value) == 0;
                self.detector.has_tair_strings.store(has_tair_strings, Ordering::Relaxed);
                self.forget_single_loss();
                Ok(Some(capabilities))
            }
        }
    }

    /// Returns the server's reason for closing the connection, if it gave one.
    #[must_use]
    pub const fn refusal(&self) -> Option<&BackendError> {
        self.refusal.as_ref()
    }

    /// Records that the connection was closed in place of a reply. Returns whether another connection may be spared that,
    /// so that the driver must open one at once.
    ///
    /// Only a connection that was admitted counts. Otherwise: a whitelist refuses four connections, the client takes Tair for a
    /// limited proxy, the operator admits it, and it stores hashes under the keys at which others expect TairStrings.
    #[must_use]
    pub fn on_closed(&self) -> bool {
        if self.pings || self.refusal.is_some() || self.closed == MAX_LISTED {
            return false;
        }
        // All connections that broke at the same time count as one.
        self.detector.closed.fetch_max(self.closed + 1, Ordering::Relaxed);
        true
    }

    /// Assumes that something else than a probe has ended the connection before this one, until this one ends too.
    fn forget_single_loss(&self) {
        let (closed, order) = (self.closed, Ordering::Relaxed);
        _ = self.detector.closed.compare_exchange(closed, closed - closed % 2, order, order);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::BackendErrorKind;

    /// Detects on new connections until one is left open by a proxy that closes those with a command of `fatal`. Returns the
    /// number of connections, and the encodings of renewal and release.
    fn detect(detector: &Detector, fatal: &[&str]) -> (usize, [&'static str; 2]) {
        for count in 1..=10 {
            let mut detection = detector.start(Some(Key::new("unused").unwrap()));
            let capabilities = loop {
                let batch = detection.next_batch();
                if batch.iter().any(|command| fatal.contains(&&*command.name())) {
                    assert!(detection.on_closed());
                    break None;
                }
                let unsupported =
                    BackendError::new(BackendErrorKind::Unsupported, "ERR syntax error");
                let replies = vec![Reply::Error(unsupported); batch.len()];
                if let Some(capabilities) = detection.on_replies(&replies).unwrap() {
                    break Some(capabilities);
                }
            };
            if let Some(capabilities) = capabilities {
                let encodings = [OpKind::Renew, OpKind::Release];
                return (count, encodings.map(|kind| capabilities.encoding(kind).name()));
            }
        }
        panic!("the same command ends every connection")
    }

    #[test]
    fn command_that_ends_connections_is_not_sent_again() {
        let detector = Detector::new(DetectionOptions::default());
        let scripts = ["EVALSHA", "EVALSHA"];
        assert_eq!(detect(&detector, &["CAS", "CAD", "DELIFEQ"]), (3, scripts));
        assert_eq!(detect(&detector, &["CAS", "CAD", "DELIFEQ"]), (1, scripts));
        assert_eq!(detect(&detector, &["CAS", "COMMAND"]), (3, scripts));
        assert_eq!(detect(&detector, &["CAS", "COMMAND"]), (1, scripts));
    }

    #[test]
    fn lost_connection_changes_no_later_detection() {
        let detector = Detector::new(DetectionOptions::default());
        let key = || Some(Key::new("unused").unwrap());
        let before = detector.start(key());
        assert!(before.on_closed(), "the server was restarted");
        assert_eq!(detect(&detector, &[]).0, 1);
        assert_eq!(detector.start(key()).next_batch(), before.next_batch());
    }

    /// No connection to a slow server opened any more, because each began with a further round trip.
    #[test]
    fn opening_that_runs_out_of_time_is_followed_by_a_short_one() {
        let detector = Detector::new(DetectionOptions::default());
        let start = || detector.start(Some(Key::new("unused").unwrap()));
        let probes = start().next_batch();
        assert!(start().on_closed());
        assert!(start().on_replies(&[Reply::Status("PONG".into())]).unwrap().is_none());
        assert_eq!(start().next_batch(), probes);
    }

    #[test]
    fn server_at_its_limit_of_clients_is_no_closing_proxy() {
        let detector = Detector::new(DetectionOptions::default());
        let start = || detector.start(Some(Key::new("unused").unwrap()));
        assert!(start().on_closed());
        let full = BackendError::from_server("ERR", "max number of clients reached");
        let mut next = start();
        assert!(next.on_replies(&[Reply::Error(full)]).is_err());
        assert!(!next.on_closed());
    }

    #[test]
    fn refusal_in_unknown_words_is_no_closing_proxy() {
        let detector = Detector::new(DetectionOptions::default());
        let start = || detector.start(Some(Key::new("unused").unwrap()));
        assert!(start().on_closed());
        let refused = [Reply::Error(BackendError::from_server("ERR", "go away"))];
        for _ in 0..Detector::MAX_CLOSED {
            let mut next = start();
            assert!(next.on_replies(&refused).unwrap().is_none());
            assert!(!next.on_closed());
            assert_eq!(next.refusal().unwrap().to_string(), "ERR go away");
        }
        assert_eq!(detector.closed.load(Ordering::Relaxed), 1);
    }

    #[test]
    fn known_commands_are_not_probed() {
        for (command_set, expected) in [
            (CommandSet::Scripts, ["EVALSHA", "EVALSHA"]),
            (CommandSet::Redis, ["EVALSHA", "DELEX IFEQ"]),
            (CommandSet::Valkey, ["EVALSHA", "DELIFEQ"]),
            (CommandSet::Tair, ["CAS", "CAD"]),
        ] {
            let options = DetectionOptions { command_set, ..DetectionOptions::default() };
            let detector = Detector::new(options);
            assert_eq!(detect(&detector, &["COMMAND", "SET", "CAS"]), (1, expected));
        }
    }
}
