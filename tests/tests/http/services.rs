//! The same service on axum and on actix, with the same routes.

mod on_actix;
mod on_axum;

use std::{net::SocketAddr, sync::Arc};

use crate::fixtures::Probe;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Framework {
    Axum,
    Actix,
}

pub(crate) const FRAMEWORKS: [Framework; 2] = [Framework::Axum, Framework::Actix];

/// The values of `link`, a header that an idempotent handler repeats.
pub(crate) const LINKS: [&str; 3] = ["</b>", "</a>", "</c>"];

impl Framework {
    /// The paths whose lock is free before the response is sent: one for each way to acquire it.
    pub(crate) const fn lock_paths(self) -> &'static [&'static str] {
        match self {
            Self::Axum => &["/attribute/1", "/extractor/1", "/run/1", "/layered/1"],
            Self::Actix => &["/attribute/1", "/extractor/1", "/run/1"],
        }
    }

    /// The paths whose handlers are limited by one semaphore: one for each way to acquire a permit.
    pub(crate) const fn limited_paths(self) -> &'static [&'static str] {
        match self {
            Self::Axum => &["/report", "/attribute-report", "/layered-report"],
            Self::Actix => &["/report", "/attribute-report"],
        }
    }

    /// The paths at which a `GET` reads a page, and a `POST` writes it.
    pub(crate) const fn page_paths(self) -> &'static [&'static str] {
        match self {
            Self::Axum => &["/page/1", "/layered-page/1"],
            Self::Actix => &["/page/1"],
        }
    }

    /// Serves handlers that run `probe`, until the service is dropped.
    pub(crate) async fn serve(self, probe: &Arc<Probe>) -> Service {
        let probe = Arc::clone(probe);
        match self {
            Self::Axum => on_axum::serve(probe).await,
            Self::Actix => on_actix::serve(probe),
        }
    }
}

/// A service that runs in this process.
pub(crate) struct Service {
    pub(crate) addr: SocketAddr,
    stop: Option<Box<dyn FnOnce() + Send>>,
}

impl Drop for Service {
    fn drop(&mut self) {
        if let Some(stop) = self.stop.take() {
            stop();
        }
    }
}

/// A streamed response body.
mod streamed {
    use std::convert::Infallible;

    use bytes::Bytes;
    use futures_util::{Stream, StreamExt as _, stream};

    /// The length of the body, in bytes.
    pub(crate) const LEN: usize = 3000;

    /// The number of its chunks.
    pub(crate) const CHUNKS: usize = LEN / 10;

    /// One chunk, and then no end.
    pub(crate) fn endless() -> impl Stream<Item = Result<Bytes, Infallible>> {
        stream::iter([Ok(Bytes::from("event"))]).chain(stream::pending())
    }

    pub(crate) fn chunks() -> [&'static str; CHUNKS] {
        ["0123456789"; CHUNKS]
    }
}

/// Returns a body that flows for as long as its client reads.
pub(crate) fn endless()
-> impl futures_util::Stream<Item = Result<bytes::Bytes, std::convert::Infallible>> {
    futures_util::stream::repeat(Ok(bytes::Bytes::from_static(&[b'.'; 65_536])))
}
