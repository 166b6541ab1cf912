//! [`Requests`]: the requests of a state machine that are under way.

use std::{
    future::Future,
    pin::Pin,
    task::{Context, Poll, ready},
};

use futures_util::{FutureExt, StreamExt, stream::FuturesUnordered};
use tairlock_core::{op::Response, proto::RequestId};

use crate::{BackendError, runtime::BoxFuture};

type Reply = Result<Response, BackendError>;

/// The largest number of requests that are polled directly: enough for a quorum.
const MAX_DIRECT: usize = 8;

/// The requests under way. Most machines send one at a time.
///
/// A few requests are polled directly. [`FuturesUnordered`] wakes its task once more after the first poll of all of its futures, and tokio
/// then wakes another thread for it.
#[derive(Default)]
pub(super) struct Requests<'a> {
    /// The oldest request, which needs no allocation here.
    first: Option<Request<'a>>,
    next: Vec<Request<'a>>,
    /// `None` until it is needed, because even an empty set allocates.
    others: Option<FuturesUnordered<Request<'a>>>,
}

impl<'a> Requests<'a> {
    /// Adds a request. Requests are first polled in this order.
    pub(super) fn push(&mut self, id: RequestId, reply: BoxFuture<'a, Reply>) {
        let request = Request { id, reply };
        let has_others = self.others.as_ref().is_some_and(|others| !others.is_empty());
        if has_others || self.next.len() + 1 >= MAX_DIRECT {
            self.others.get_or_insert_default().push(request);
        } else if self.first.is_none() && self.next.is_empty() {
            self.first = Some(request);
        } else {
            self.next.push(request);
        }
    }

    /// Polls for the next reply. Without a request, there is none.
    pub(super) fn poll_reply(&mut self, cx: &mut Context<'_>) -> Poll<(RequestId, Reply)> {
        if let Some(Poll::Ready(reply)) = self.first.as_mut().map(|first| first.poll_unpin(cx)) {
            self.first = None;
            return Poll::Ready(reply);
        }
        for at in 0..self.next.len() {
            if let Poll::Ready(reply) = self.next[at].poll_unpin(cx) {
                self.next.remove(at);
                return Poll::Ready(reply);
            }
        }
        let Some(others) = &mut self.others else { return Poll::Pending };
        match ready!(others.poll_next_unpin(cx)) {
            Some(reply) => Poll::Ready(reply),
            None => Poll::Pending,
        }
    }
}

struct Request<'a> {
    id: RequestId,
    reply: BoxFuture<'a, Reply>,
}

impl Future for Request<'_> {
    type Output = (RequestId, Reply);

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let reply = ready!(self.reply.poll_unpin(cx));
        Poll::Ready((self.id, reply))
    }
}

#[cfg(test)]
mod tests {
    use std::{
        sync::{
            Arc,
            atomic::{AtomicUsize, Ordering},
        },
        task::Wake,
    };

    use futures_channel::oneshot;

    use super::*;

    #[derive(Default)]
    struct Wakes(AtomicUsize);

    impl Wake for Wakes {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn lone_request_wakes_its_task_only_for_the_reply() {
        let wakes = Arc::new(Wakes::default());
        let (waker, count) = (Arc::clone(&wakes).into(), || wakes.0.load(Ordering::Relaxed));
        let mut cx = Context::from_waker(&waker);
        let mut requests = Requests::default();
        for id in (1..=2).map(RequestId) {
            let (reply_to, reply) = oneshot::channel();
            requests.push(id, Box::pin(async { reply.await.expect("a reply") }));
            let before = count();
            assert!(requests.poll_reply(&mut cx).is_pending());
            assert_eq!(count(), before, "woken by its own poll");
            reply_to.send(Ok(Response::Released)).expect("a receiver");
            assert_eq!(count(), before + 1);
            assert!(
                matches!(requests.poll_reply(&mut cx), Poll::Ready((replied, _)) if replied == id)
            );
        }
    }
}
