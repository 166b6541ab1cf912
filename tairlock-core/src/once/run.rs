//! [`OnceRun`]: the description of a run in its record.

use std::{
    fmt,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};

/// A space would end a word, and a line feed would begin the result.
const RESERVED: &AsciiSet = &CONTROLS.add(b' ').add(b'%');

/// The run that wrote a record of `once`. In a record of release 0.1.2, every part but the [`id`](Self::id) is `None`.
///
/// Two values are equal if those parts are. Compare the ids to tell runs apart.
#[derive(Clone, Default, Eq)]
pub struct OnceRun {
    /// A random number that no other run has.
    pub(crate) id: Option<u64>,
    /// Whether `status` has found the run in progress.
    pub(crate) was_running: bool,
    pub(crate) name: Option<String>,
    pub(crate) holder: Option<String>,
    /// The [id](crate::Holder::id) of the run's lease, which tells the run from later holders of the lock.
    pub(crate) lease_id: Option<String>,
    /// In milliseconds since 1970.
    pub(crate) began: Option<u64>,
    pub(crate) fingerprint: Option<String>,
    pub(crate) resolved_by: Option<String>,
    /// The run's `keep`, in milliseconds. Only *begun* has it, for a reconciler that states none.
    pub(crate) keep: Option<u64>,
}

impl OnceRun {
    /// Returns 16 hexadecimal digits that identify the run, as `--run` of the command line takes them. Only the default has none.
    #[must_use]
    pub fn id(&self) -> Option<String> {
        self.id.map(|id| format!("{id:016x}"))
    }

    /// Returns the name of the work. Under `#[run_once]`, it defaults to the function's name.
    #[must_use]
    pub fn name(&self) -> Option<&str> {
        self.name.as_deref()
    }

    /// Returns the label of the client that ran the body, by default its host and process id.
    #[must_use]
    pub fn holder(&self) -> Option<&str> {
        self.holder.as_deref()
    }

    /// Returns the time at which the run began, by the holder's clock.
    #[must_use]
    pub fn began(&self) -> Option<SystemTime> {
        UNIX_EPOCH.checked_add(Duration::from_millis(self.began?))
    }

    /// Returns the SHA-256 of the run's `fingerprint`, in hexadecimal.
    #[must_use]
    pub fn fingerprint(&self) -> Option<&str> {
        self.fingerprint.as_deref()
    }

    /// Returns the label of the client that stored the result by `resolve_run`; it is empty if that
    /// client has no label.
    #[must_use]
    pub fn resolved_by(&self) -> Option<&str> {
        self.resolved_by.as_deref()
    }

    /// Returns the stored form: words `FIELD=VALUE`, each behind a space.
    pub(super) fn to_words(&self) -> String {
        let began = self.began.map(|millis| millis.to_string());
        let keep = self.keep.map(|millis| millis.to_string());
        let fields = [
            ("name", &self.name),
            ("holder", &self.holder),
            ("lease", &self.lease_id),
            ("began", &began),
            ("sha256", &self.fingerprint),
            ("resolved", &self.resolved_by),
            ("keep", &keep),
        ];
        let word = |(field, value): (&str, &Option<String>)| {
            Some(format!(" {field}={}", utf8_percent_encode(value.as_ref()?, RESERVED)))
        };
        fields.into_iter().filter_map(word).collect()
    }

    /// Parses the stored form. Other words are ignored, so that later releases can add some.
    pub(super) fn from_words<'a>(words: impl Iterator<Item = &'a str>) -> Self {
        let mut run = Self::default();
        for (field, value) in words.filter_map(|word| word.split_once('=')) {
            let text = || Some(percent_decode_str(value).decode_utf8_lossy().into_owned());
            match field {
                "name" => run.name = text(),
                "holder" => run.holder = text(),
                "lease" => run.lease_id = text(),
                "began" => run.began = value.parse().ok(),
                "sha256" => run.fingerprint = text(),
                "resolved" => run.resolved_by = text(),
                "keep" => run.keep = value.parse().ok(),
                _ => {}
            }
        }
        run
    }
}

/// Shows the id as [`OnceRun::id`] does, so that it can be copied from a log to `--run`.
impl fmt::Debug for OnceRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OnceRun")
            .field("id", &self.id())
            .field("name", &self.name)
            .field("holder", &self.holder)
            .field("began", &self.began)
            .field("fingerprint", &self.fingerprint)
            .field("resolved_by", &self.resolved_by)
            .finish_non_exhaustive()
    }
}

impl PartialEq for OnceRun {
    fn eq(&self, other: &Self) -> bool {
        self.to_words() == other.to_words()
    }
}
