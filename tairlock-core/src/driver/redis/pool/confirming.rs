//! Drives confirmed jobs to their end on one connection, and admits queued writes while they wait for replicas.

use std::{collections::BTreeMap, time::Duration};

use super::{
    Pool,
    queue::{Done, Job, Work},
};
use crate::{
    driver::{
        lock,
        redis::{
            confirm::ConfirmGroup,
            connection::{Ended, RedisConnection},
        },
    },
    op::Op,
};

/// Runs `group`, which has the operations of `jobs`. Returns the responses of its last step, which their callers do not have yet.
pub(super) async fn drive(
    mut group: ConfirmGroup<'_>,
    connection: &RedisConnection,
    pool: &Pool,
    jobs: &[Job],
    limit: Duration,
) -> Ended {
    let (mut joined, mut places) = (BTreeMap::<usize, Job>::new(), jobs.len()..);
    let mut ended = Ended::new();
    while !group.has_ended() {
        // A busy lock is no reason to wait for replicas.
        for (at, response) in ended {
            jobs[at].handle.finish(|| response.map(Done::Op));
        }
        // The next `WAIT` covers further writes too. In the queue, they would outlast their own deadlines.
        if group.keeps_waiting()
            && connection.prepare(|_| false, connection.now(), limit).await.is_ok()
        {
            let mut queued = Vec::new();
            lock(&pool.state).queue.fill_group(&mut queued, jobs[0].work.kind(), connection.now());
            for (job, at) in queued.into_iter().zip(&mut places) {
                let Work::Op(Op::Confirmed(op), ask) = &job.work else { continue };
                match group.join(at, op, *ask) {
                    Ok(()) => _ = joined.insert(at, job),
                    Err(error) => job.handle.finish(|| Err(error)),
                }
            }
        }
        // A caller that was cancelled meanwhile has sent its release, so its grant would stay. And
        // an update that was cancelled while it was held back must not be applied afterwards.
        group.drop_unsent(|at| {
            jobs.get(at).or_else(|| joined.get(&at)).is_none_or(Job::is_abandoned)
        });
        ended = group.step(|| pool.is_starving()).await;
        for (at, response) in ended.extract_if(.., |(at, _)| *at >= jobs.len()) {
            if let Some(job) = joined.remove(&at) {
                job.handle.finish(|| response.map(Done::Op));
            }
        }
    }
    ended
}
