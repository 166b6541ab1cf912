//! `#[instrument]` below an attribute logs the same arguments as on a plain function.

use std::sync::mpsc::{Sender, channel};

use tairlock::{Error, distributed_lock, optimistic_retry, run_once};
use tracing::{Event, Id, Metadata, Subscriber, instrument, span};

#[derive(Debug)]
struct ApiKey;

/// Sends the names of the fields of each span in this file.
struct FieldNames(Sender<Vec<&'static str>>);

impl Subscriber for FieldNames {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target() == module_path!()
    }

    fn new_span(&self, span: &span::Attributes<'_>) -> Id {
        self.0.send(span.fields().iter().map(|field| field.name()).collect()).unwrap();
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn event(&self, _: &Event<'_>) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

/// A lock gave `_: ApiKey` a name, under which the key was written to the log.
#[tokio::test]
async fn unnamed_argument_below_any_attribute_is_not_logged() {
    tairlock::set_default(tairlock::Client::in_memory()).unwrap();
    tairlock_sync::set_default(tairlock_sync::Client::in_memory()).unwrap();
    let (sender, spans) = channel();
    tracing::subscriber::set_global_default(FieldNames(sender)).unwrap();

    macro_rules! check {
        ($fields:expr, $($attributes:tt)*) => {{
            $($attributes)*
            async fn asynchronous(_: ApiKey, _id: u8, _: ApiKey) -> Result<(), Error> {
                Ok(())
            }
            $($attributes)*
            fn blocking(_: ApiKey, _id: u8, _: ApiKey) -> Result<(), Error> {
                Ok(())
            }
            let logged = || spans.try_iter().map(|names| names.join(" ")).collect::<Vec<_>>();
            asynchronous(ApiKey, 1, ApiKey).await.unwrap();
            assert_eq!(logged(), $fields);
            blocking(ApiKey, 1, ApiKey).unwrap();
            assert_eq!(logged(), $fields);
        }};
    }
    check!(["_id"], #[instrument]);
    check!(["_id"], #[distributed_lock(key = "a")] #[instrument]);
    check!(["_id"], #[run_once(key = "b", keep = "24h", on_error = retry)] #[tracing::instrument(err)]);
    check!(["_id"], #[optimistic_retry] #[instrument]);
    check!(["_id"], #[run_once(key = "c", keep = "24h", on_error = retry)] #[instrument] #[distributed_lock(key = "a")]);
    check!(["_id"], #[distributed_lock(key = "a")] #[cfg_attr(test, instrument)]);
    check!(["_id"], #[distributed_lock(key = "a")] #[instrument(skip(_0))]);
    check!(["n"], #[distributed_lock(key = "a")] #[instrument(fields(n = 1), skip(_id))]);
    check!(["_id", ""], #[distributed_lock(key = "a")] #[instrument(skip_all)] #[instrument]);
}
