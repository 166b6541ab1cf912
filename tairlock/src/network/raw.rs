//! A connection of redis-rs, as a [`Carrier`].

use std::{
    collections::VecDeque,
    task::{Context, Poll},
};

use futures_util::{FutureExt, future::MaybeDone};
use redis::aio::{ConnectionLike, ConnectionManager, MultiplexedConnection};
use tairlock_core::{
    dialect::{self, Batch},
    driver::{
        BoxFuture,
        redis::{command, command_error, pipeline, reply},
    },
};

use super::carrier::{Carrier, Replies};

/// A connection of redis-rs. Clones of it are one connection.
#[derive(Clone)]
pub(crate) enum RawConnection {
    Multiplexed(MultiplexedConnection),
    Manager(ConnectionManager),
}

impl RawConnection {
    pub(super) fn into_carrier(self) -> Box<dyn Carrier> {
        Box::new(RawCarrier { connection: self, sent: VecDeque::new() })
    }

    /// Sends `batch`, and returns a reply for each of its commands.
    async fn send_batch(mut self, batch: Batch) -> Replies {
        let connection: &mut (dyn ConnectionLike + Send) = match &mut self {
            Self::Multiplexed(connection) => connection,
            Self::Manager(manager) => manager,
        };
        let replies = match (&batch[..], dialect::awaited_replies(&batch)) {
            // A pipeline of one command would cost redis-rs several allocations more.
            ([only], 1) => {
                let command = command(only);
                drop(batch);
                connection.req_packed_command(&command).await.map(|value| vec![reply(value)])
            }
            (_, count) => {
                let pipeline = pipeline(&batch);
                drop(batch);
                let values = connection.req_packed_commands(&pipeline, 0, count).await;
                values.map(|values| values.into_iter().map(reply).collect())
            }
        };
        replies.map_err(|error| command_error(&error))
    }
}

struct RawCarrier {
    connection: RawConnection,
    sent: VecDeque<MaybeDone<BoxFuture<'static, Replies>>>,
}

impl RawCarrier {
    /// Polls the batches in order, so that none overtakes one that redis-rs has yet to accept. Returns whether the oldest is done.
    fn poll_all(&mut self, cx: &mut Context<'_>) -> bool {
        self.sent.iter_mut().for_each(|sent| _ = sent.poll_unpin(cx));
        matches!(self.sent.front(), Some(MaybeDone::Done(_)))
    }
}

impl Carrier for RawCarrier {
    fn send(&mut self, batch: Batch, cx: &mut Context<'_>) {
        self.sent.push_back(MaybeDone::Future(Box::pin(self.connection.clone().send_batch(batch))));
        if self.poll_all(cx) {
            cx.waker().wake_by_ref();
        }
    }

    fn poll_replies(&mut self, cx: &mut Context<'_>) -> Poll<Replies> {
        let is_done = self.poll_all(cx);
        match self.sent.pop_front_if(|_| is_done) {
            Some(MaybeDone::Done(replies)) => Poll::Ready(replies),
            _ => Poll::Pending,
        }
    }

    /// A command that is sent while a connection closes can stay in the channel to its task, which has ended.
    fn has_ended_silently(&mut self) -> bool {
        // An open connection usually drops this command, because its caller has left.
        matches!(self.connection.clone().send_batch(dialect::ping()).now_or_never(), Some(Err(_)))
    }
}
