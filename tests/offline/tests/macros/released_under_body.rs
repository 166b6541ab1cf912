//! Locks that another task releases while their bodies run: no body goes on without its lock.

use std::future::pending;
use std::time::Duration;

use futures_util::future::poll_immediate;
use tairlock::{Client, Error, distributed_lock};
use tokio::{sync::oneshot, task::JoinHandle, time::timeout};

use crate::LockResult;

#[distributed_lock(key = "k", reentrant = true, using = client)]
async fn endless(client: Client, began: oneshot::Sender<()>) -> LockResult {
    _ = began.send(());
    pending().await
}

async fn error_of(task: JoinHandle<LockResult>) -> Error {
    timeout(Duration::from_secs(120), task)
        .await
        .expect("the body is cancelled")
        .unwrap()
        .unwrap_err()
}

#[tokio::test]
async fn close_cancels_a_locked_body() {
    let (client, (began, begun)) = (Client::in_memory(), oneshot::channel());
    let task = tokio::spawn(endless(client.clone(), began));
    begun.await.unwrap();
    assert!(client.close().await);
    assert!(matches!(error_of(task).await, Error::Lost { .. }));
}

#[tokio::test]
async fn close_cancels_the_body_of_a_leader() {
    let (client, (began, begun)) = (Client::in_memory(), oneshot::channel());
    let (election, mut began) = (client.election("k"), Some(began));
    let body = move |_| {
        _ = began.take().expect("one term").send(());
        pending()
    };
    let task = tokio::spawn(async move { election.run_while_leader(body).await });
    begun.await.unwrap();
    assert!(client.close().await);
    assert!(matches!(error_of(task).await, Error::Closed));
}

#[tokio::test]
async fn reentrant_body_ends_with_its_enclosing_call() {
    struct Spawned(JoinHandle<LockResult>);
    #[distributed_lock(key = "k", using = client)]
    async fn enclosing(client: Client) -> LockResult<Spawned> {
        let mut inner = Box::pin(endless(client, oneshot::channel().0));
        assert!(poll_immediate(&mut inner).await.is_none());
        let task = tokio::spawn(inner);
        tokio::task::yield_now().await;
        Ok(Spawned(task))
    }
    let Spawned(task) = enclosing(Client::in_memory()).await.unwrap();
    assert!(matches!(error_of(task).await, Error::Lost { .. }));
}
