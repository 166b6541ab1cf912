//! A subscriber that keeps all spans and events, and the recorder that Prometheus scrapes.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Mutex, MutexGuard, Once, OnceLock, PoisonError},
};

use metrics_exporter_prometheus::{Matcher, PrometheusBuilder, PrometheusHandle};
use tracing::{
    Event, Level, Subscriber,
    field::{Field, Visit},
    span::{Attributes, Id, Record},
};
use tracing_subscriber::{
    Layer, Registry,
    layer::{Context, SubscriberExt as _},
    registry::LookupSpan,
};

/// A span, in the order of creation.
#[derive(Clone, Debug, Default)]
pub(crate) struct Span {
    pub(crate) name: &'static str,
    pub(crate) fields: BTreeMap<&'static str, String>,
    pub(crate) parent: Option<usize>,
    pub(crate) was_entered: bool,
    pub(crate) closed: bool,
}

/// An event and its span.
#[derive(Clone, Debug)]
pub(crate) struct Recorded {
    pub(crate) target: &'static str,
    pub(crate) level: Level,
    pub(crate) fields: BTreeMap<&'static str, String>,
    pub(crate) span: Option<usize>,
}

#[derive(Default)]
pub(crate) struct Store {
    pub(crate) spans: Vec<Span>,
    pub(crate) events: Vec<Recorded>,
}

static STORE: Mutex<Store> = Mutex::new(Store { spans: Vec::new(), events: Vec::new() });
static SCRAPED: OnceLock<PrometheusHandle> = OnceLock::new();

/// Installs the subscriber and the recorder, once for all tests.
pub(crate) fn listen() {
    static BEGUN: Once = Once::new();
    BEGUN.call_once(|| {
        let subscriber = Registry::default().with(Listener);
        tracing::subscriber::set_global_default(subscriber).expect("no other subscriber");
        let margin = Matcher::Suffix("_margin_seconds".into());
        let builder = PrometheusBuilder::new().set_buckets_for_metric(margin, &[1.0]);
        let recorder = builder.expect("a bucket").install_recorder();
        _ = SCRAPED.set(recorder.expect("no other recorder"));
    });
}

pub(crate) fn scraped() -> &'static PrometheusHandle {
    listen();
    SCRAPED.get().expect("a recorder")
}

pub(crate) fn store() -> MutexGuard<'static, Store> {
    STORE.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Store {
    /// The spans called `span` of the lock called `name`.
    pub(crate) fn of(&self, span: &str, name: &str) -> Vec<(usize, &Span)> {
        let matching = |(_, seen): &(usize, &Span)| {
            seen.name == span && seen.fields.get("name").is_some_and(|field| field == name)
        };
        self.spans.iter().enumerate().filter(matching).collect()
    }

    /// The events with this `message`.
    pub(crate) fn with_message(&self, message: &str) -> Vec<&Recorded> {
        let has = |it: &&Recorded| it.fields.get("message").is_some_and(|it| it.contains(message));
        self.events.iter().filter(has).collect()
    }

    /// The events about `key` with this `message`.
    pub(crate) fn recorded(&self, message: &str, key: &str) -> Vec<&Recorded> {
        let about = |recorded: &&Recorded| {
            recorded.fields.get("message").is_some_and(|recorded| recorded.contains(message))
                && recorded.fields.get("key").is_some_and(|field| field == key)
        };
        self.events.iter().filter(about).collect()
    }
}

/// The outcomes of the closed spans called `span` of the lock called `name`.
pub(crate) fn outcomes(span: &str, name: &str) -> Vec<String> {
    let store = store();
    let spans = store.of(span, name).into_iter().filter(|(_, span)| span.closed);
    spans.map(|(_, span)| span.fields.get("outcome").cloned().unwrap_or_default()).collect()
}

struct Listener;

/// The index of a span in the store; `tracing` reuses the ids of closed spans.
struct SpanIndex(usize);

struct Fields<'a>(&'a mut BTreeMap<&'static str, String>);

impl Visit for Fields<'_> {
    fn record_str(&mut self, field: &Field, value: &str) {
        // No field is recorded twice.
        assert_eq!(self.0.insert(field.name(), value.to_owned()), None, "{field}");
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record_str(field, &format!("{value:?}"));
    }
}

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for Listener {
    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, ctx: Context<'_, S>) {
        let span = ctx.span(id).expect("it was just made");
        let parent = span.parent().and_then(|parent| span_index(&parent));
        let mut seen = Span { name: span.name(), parent, ..Span::default() };
        attributes.record(&mut Fields(&mut seen.fields));
        let mut store = store();
        span.extensions_mut().insert(SpanIndex(store.spans.len()));
        store.spans.push(seen);
    }

    fn on_record(&self, id: &Id, values: &Record<'_>, ctx: Context<'_, S>) {
        if let Some(at) = ctx.span(id).and_then(|span| span_index(&span)) {
            values.record(&mut Fields(&mut store().spans[at].fields));
        }
    }

    fn on_event(&self, event: &Event<'_>, ctx: Context<'_, S>) {
        let span = ctx.event_span(event).and_then(|span| span_index(&span));
        let mut fields = BTreeMap::new();
        event.record(&mut Fields(&mut fields));
        let (target, level) = (event.metadata().target(), *event.metadata().level());
        store().events.push(Recorded { target, level, fields, span });
    }

    fn on_enter(&self, id: &Id, ctx: Context<'_, S>) {
        if let Some(at) = ctx.span(id).and_then(|span| span_index(&span)) {
            store().spans[at].was_entered = true;
        }
    }

    fn on_close(&self, id: Id, ctx: Context<'_, S>) {
        if let Some(at) = ctx.span(&id).and_then(|span| span_index(&span)) {
            store().spans[at].closed = true;
        }
    }
}

fn span_index<'a, R: LookupSpan<'a>>(
    span: &tracing_subscriber::registry::SpanRef<'a, R>,
) -> Option<usize> {
    span.extensions().get::<SpanIndex>().map(|span_index| span_index.0)
}
