//! [`finish_on_cancel`]: lets a request that is not `Send` go on after its connection is reset.

use std::{cell::RefCell, future::poll_fn, pin::Pin, rc::Rc, task::Poll};

use actix_web::rt;
use tairlock::__private::{CallerSpan, DropCause, finishing_task};
use tokio::sync::oneshot;

type LocalFuture<T> = Pin<Box<dyn Future<Output = T>>>;

/// The task that takes a request over. It is spawned in advance, because a drop may happen while
/// the worker ends, where a spawn would panic.
#[derive(Clone, Default)]
pub(crate) struct Standby(Rc<RefCell<Option<oneshot::Sender<LocalFuture<()>>>>>);

impl Standby {
    /// From now on, the request runs to its end.
    pub(crate) fn start(&self) {
        self.0.borrow_mut().get_or_insert_with(|| {
            let (sender, rest) = oneshot::channel::<LocalFuture<()>>();
            rt::spawn(CallerSpan::current().instrument(async {
                if let Ok(rest) = rest.await {
                    rest.await;
                }
            }));
            sender
        });
    }
}

/// Runs `call`. If the future is dropped after [`Standby::start`], the rest runs in that task.
pub(crate) async fn finish_on_cancel<F: Future + 'static>(
    call: impl FnOnce(Standby) -> F,
) -> F::Output {
    let standby = Standby::default();
    let mut finishing = Finishing { call: Some(Box::pin(call(standby.clone()))), standby };
    poll_fn(|cx| {
        // A call that returns or panics leaves nothing to finish.
        let Some(mut call) = finishing.call.take() else { return Poll::Pending };
        let polled = call.as_mut().poll(cx);
        finishing.call = polled.is_pending().then_some(call);
        polled
    })
    .await
}

struct Finishing<T: 'static> {
    call: Option<LocalFuture<T>>,
    standby: Standby,
}

impl<T> Drop for Finishing<T> {
    fn drop(&mut self) {
        let Some(call) = self.call.take() else { return };
        if let Some(standby) = self.standby.0.borrow_mut().take()
            && DropCause::current() != DropCause::LostLease
        {
            // Outside of the block, because a worker that has ended never polls it.
            let call = finishing_task(call);
            _ = standby.send(Box::pin(async { drop(call.await) }));
        } else {
            DropCause::hang_up(|| drop(call));
        }
    }
}
