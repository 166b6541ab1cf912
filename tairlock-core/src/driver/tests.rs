//! Calls on a scripted server, for the replies and the losses of a runtime that the test kit lacks.

use std::{
    cell::{Cell, OnceCell, RefCell},
    collections::VecDeque,
    future::ready,
    pin::pin,
    sync::Arc,
    task::{Context, Poll, Waker},
    time::Duration,
};

use super::{
    backend::{Backend, Call, Connection, ConnectionRole, Primary, SharedConnection},
    once::{DriverGuard, RecordCall, listing::remaining},
    request::Releaser,
    value::UpdateCall,
    *,
};
use crate::{
    BackendError, BackendErrorKind, Codec, Error, Expiry, Key, Operation, Token,
    client::config::ClientOptions,
    op::{Op, PubSubChannel, Response},
    options::LockOptions,
    proto::{Address, OnInvalidation, StateMachine, Step, UpdateStep},
    time::{Sleep, Timestamp},
    value::{Change, StoredValue, ValueAction, ValueRequest},
};

type Reply = Result<Response, BackendError>;

thread_local!(static HAS_RUNTIME: Cell<bool> = const { Cell::new(true) });
thread_local!(static TASKS: RefCell<Vec<BoxFuture<'static, ()>>> = RefCell::default());

/// A runtime whose timers end at once, and which leaves the tasks of calls to the test.
#[derive(Debug)]
struct Runtime;

impl Io for Runtime {
    fn may_block(&self) -> bool {
        false
    }

    fn check_executor(&self) -> Result<(), BackendError> {
        HAS_RUNTIME.get().then_some(()).ok_or_else(no_runtime)
    }

    fn sleep_until(&self, _at: Timestamp) -> Sleep {
        Box::pin(ready(()))
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) {
        TASKS.with_borrow_mut(|tasks| tasks.push(task));
    }

    fn spawn_background(&self, _task: BoxFuture<'static, ()>) {}

    fn spawn_worker(&self, _task: BoxFuture<'static, ()>) -> std::io::Result<()> {
        Ok(())
    }
}

fn no_runtime() -> BackendError {
    BackendError::new(BackendErrorKind::Config, "no runtime")
}

/// The only primary of a cluster. It cannot be examined.
#[derive(Clone, Copy, Debug)]
struct Server(fn(&Op) -> Reply);

impl Connection for Server {
    fn execute<'a>(&'a self, op: &'a Op, _: Call, timeout: Duration) -> BoxFuture<'a, Reply> {
        LAST_TIMEOUT.set(timeout);
        Box::pin(ready(self.0(op)))
    }
}

type Connecting<'a> = BoxFuture<'a, Result<SharedConnection, BackendError>>;

impl Backend for Server {
    fn connection(&self, _: ConnectionRole, _: Duration) -> Connecting<'_> {
        Box::pin(ready(Ok(Arc::new(*self) as SharedConnection)))
    }

    fn subscribe(&self, _: PubSubChannel, _: OnInvalidation) -> Connecting<'_> {
        Box::pin(std::future::pending())
    }

    fn primaries(&self) -> BoxFuture<'_, Result<Option<Vec<Primary>>, BackendError>> {
        let primary = Primary { address: Address::new("a", 1), slot: 0, backend: Arc::new(*self) };
        Box::pin(ready(Ok(Some(vec![primary]))))
    }

    fn address(&self) -> String {
        "a:1".to_owned()
    }
}

fn client(respond: fn(&Op) -> Reply) -> Arc<ClientCore> {
    let server = Arc::new(Server(respond));
    Arc::new(ClientCore::new(Arc::new(Runtime), server, ClientOptions::default()))
}

fn at_once<T>(call: impl Future<Output = T>) -> T {
    let polled = pin!(call).poll(&mut Context::from_waker(Waker::noop()));
    let Poll::Ready(output) = polled else { panic!("the call waits") };
    output
}

fn key() -> Key {
    Key::new("k").unwrap()
}

#[test]
fn call_without_a_runtime_fails_and_sends_nothing() {
    let client = client(|op| panic!("{op:?}"));
    let request = ValueRequest::new(key());
    let entry = client.state.values.recall(&key());
    HAS_RUNTIME.set(false);
    for (error, expected) in [
        (at_once(election::leader(&client, &key())).err(), Operation::Inspect),
        (at_once(remaining(&client, b"k")).err(), Operation::Read),
        (at_once(value::access::read(&client, &request, &entry)).err(), Operation::Read),
    ] {
        let Some(Error::Backend { key: named, operation, error }) = error else { panic!() };
        assert_eq!((named, operation, error), (Some(key()), expected, no_runtime()));
    }
    assert!(!at_once(client.close()), "it cannot wait for its releases");
}

#[test]
fn update_that_leaves_its_runtime_is_committed_by_a_task() {
    let client = client(|op| {
        assert!(HAS_RUNTIME.get(), "{op:?} was sent without a runtime");
        let is_read = matches!(op, Op::Value(op) if matches!(op.action, ValueAction::Read));
        Ok(if is_read { Response::KeyMissing } else { Response::Written(1) })
    });
    let request = ValueRequest::new(key());
    let entry = client.state.values.recall(&key());
    let mut update = UpdateCall::begin(&client, &request, &entry).unwrap();
    assert!(matches!(at_once(update.next_step()), UpdateStep::Compute(None)));
    HAS_RUNTIME.set(false);
    update.computed(Change::Write(b"new"[..].into()));
    let mut step = pin!(update.next_step());
    assert!(step.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    HAS_RUNTIME.set(true);
    TASKS.take().into_iter().for_each(at_once);
    assert!(matches!(at_once(step), UpdateStep::Committed));
}

#[test]
fn grant_that_a_shutdown_overtakes_is_released_despite_min_hold() {
    thread_local!(static CLIENT: OnceCell<Arc<ClientCore>> = const { OnceCell::new() });
    let client = client(|_| {
        CLIENT.with(|client| client.get().unwrap().state.begin_draining());
        Ok(Response::Granted)
    });
    CLIENT.with(|it| it.set(Arc::clone(&client))).unwrap();
    let mut options = LockOptions::new(key());
    options.hold.min = Some(Duration::from_secs(600));
    assert!(matches!(at_once(acquire(&client, &options)), Err(Error::Closed)));
    let step = client.lease_worker.with_manager(|manager| manager.poll(Runtime.now()));
    assert!(matches!(step, Step::Send { op: Op::Release { .. }, .. }), "{step:?}");
}

/// For a larger block, glibc first merges all small free ones.
#[test]
fn future_of_a_release_has_at_most_1000_bytes() {
    let client = client(|_| Ok(Response::Granted));
    let guard = at_once(acquire(&client, &LockOptions::new(key()))).unwrap();
    let size = size_of_val(&*guard.releasing());
    assert!(size <= 1_000, "{size} bytes");
}

#[test]
fn health_check_fails_without_a_grant_or_without_time() {
    let slow = |_: &Op| {
        let end = Runtime.now() + Duration::from_micros(1);
        while Runtime.now() < end {}
        Ok(Response::Granted)
    };
    for (client, limit, expected) in [
        (client(|_| Ok(Response::Busy)), Duration::MAX, "the server did not grant a free lock"),
        (client(slow), Duration::from_micros(1), "did not end within its timeout"),
    ] {
        let error = at_once(check_health(&client, limit)).unwrap_err().to_string();
        assert!(error.contains(expected) && error.contains("a:1"), "{error}");
    }
}

#[test]
fn primary_that_cannot_be_examined_is_a_finding_or_an_error() {
    let client = client(|op| panic!("{op:?}"));
    let report = at_once(doctor(&client)).unwrap();
    let names_it =
        report.findings.iter().any(|it| it.reason.starts_with("a:1: the primary refuses"));
    assert!(names_it && !report.is_sound(), "{report}");
    let error = at_once(doctor_reports(&client)).unwrap_err();
    assert!(matches!(error, Error::Backend { operation: Operation::Diagnose, .. }), "{error:?}");
}

impl DriverGuard for Guard {
    fn new(guard: Guard) -> Self {
        guard
    }

    fn core(&self) -> &Guard {
        self
    }

    fn core_mut(&mut self) -> &mut Guard {
        self
    }
}

#[test]
fn large_record_is_not_sent_again_after_an_unknown_error() {
    thread_local!(static COPIES: Cell<u32> = const { Cell::new(0) });
    let client = client(|op| match op {
        Op::Value(op) if op.action == ValueAction::Read => {
            Ok(Response::Current(StoredValue::new([0].into(), 1, None)))
        }
        Op::Value(_) => {
            COPIES.set(COPIES.get() + 1);
            Err(BackendError::from_server("ERR", "purple teapot"))
        }
        Op::Release { .. } => Ok(Response::Released),
        _ => Ok(Response::Granted),
    });
    let lock = LockOptions::new(key());
    let call = RecordCall::new(&client, lock, key(), Codec::BYTES, Expiry::Persist).unwrap();
    let edited = at_once(call.edit::<Guard>(|_| Expiry::Kept, |_| Ok(Some(vec![7; 1 << 20]))));
    assert!(edited.unwrap_err().to_string().contains("purple teapot"));
    assert_eq!(COPIES.get(), 1);
}

thread_local!(static REPLIES: RefCell<VecDeque<Reply>> = RefCell::default());
thread_local!(static LAST_TIMEOUT: Cell<Duration> = const { Cell::new(Duration::ZERO) });
thread_local!(static SENT: RefCell<Vec<Op>> = RefCell::default());

/// Returns the output of `call` on a server with these `replies`, and the operations that it has sent.
fn scripted<T>(replies: &[Reply], call: impl AsyncFnOnce(&ClientCore) -> T) -> (T, Vec<Op>) {
    REPLIES.set(replies.iter().cloned().collect());
    let client = client(|op| {
        SENT.with_borrow_mut(|sent| sent.push(op.clone()));
        REPLIES.with_borrow_mut(VecDeque::pop_front).expect("a third attempt")
    });
    (at_once(call(&client)), SENT.take())
}

fn refused() -> BackendError {
    BackendError::new(BackendErrorKind::Unreachable, "refused")
}

fn release_of(name: &str) -> Op {
    Op::Release { key: Key::new(name).unwrap(), token: Token::from_bytes("me") }
}

fn inspect(replies: &[Reply], timeout: Duration, idempotent: bool) -> (Reply, Vec<Op>) {
    scripted(replies, async |client| {
        client.sender().request(Op::Inspect(key()), timeout, idempotent).await
    })
}

fn release(replies: &[Reply]) -> (Reply, Vec<Op>) {
    scripted(replies, async |client| {
        Releaser { sender: client.sender(), drop_limit: None }
            .release(&release_of("a"))
            .await
            .unwrap()
    })
}

#[test]
fn request_is_repeated_once_if_safe_and_in_time() {
    let replica =
        BackendError::from_server("READONLY", "You can't write against a read only replica.");
    for (error, if_idempotent, otherwise) in [
        (refused(), 2, 2),
        (replica, 2, 2),
        (BackendError::closed(), 2, 1),
        (BackendError::no_reply(Duration::ZERO), 1, 1),
    ] {
        let replies = [Err(error.clone()), Err(error.clone())];
        let attempts = |timeout, idempotent| inspect(&replies, timeout, idempotent).1.len();
        assert_eq!(attempts(Duration::from_hours(1), true), if_idempotent, "{error}");
        assert_eq!(attempts(Duration::from_hours(1), false), otherwise, "{error}");
        assert_eq!(attempts(Duration::ZERO, true), 1, "{error}");
        assert_eq!(release(&replies).1.len(), if_idempotent, "{error}");
    }
}

#[test]
fn second_attempt_gets_only_the_rest_of_the_timeout() {
    let (replies, timeout) =
        ([Err(refused()), Err(refused())], ClientOptions::default().timeouts.response);
    let is_rest = || !LAST_TIMEOUT.get().is_zero() && LAST_TIMEOUT.get() < timeout;
    assert!(inspect(&replies, timeout, true).1.len() == 2 && is_rest());
    assert!(release(&replies).1.len() == 2 && is_rest());
}

#[test]
fn refusal_of_the_second_attempt_hides_no_first_one() {
    let replies = ["NEWCODE", "NOPERM"].map(|code| Err(BackendError::from_server(code, "")));
    let expected = Err(BackendError::ambiguous(BackendErrorKind::Permission, ""));
    assert_eq!(inspect(&replies, Duration::from_hours(1), true).0, expected);
    assert_eq!(release(&replies).0, expected);
}

#[test]
fn second_release_reports_a_loss_only_if_the_first_has_removed_nothing() {
    let missing = || Ok(Response::KeyMissing);
    assert_eq!(release(&[Err(refused()), missing()]).0, missing());
    let (reply, _) = release(&[Err(BackendError::closed()), missing()]);
    assert!(reply.is_err_and(|it| it.is_ambiguous() && it.is_transient()));
}

#[test]
fn release_batch_repeats_only_the_failed_part() {
    let first = Ok(Response::Batch(vec![Ok(Response::HeldByOther), Err(refused())]));
    let (a, b) = (release_of("a"), release_of("b"));
    let (replies, sent) = scripted(&[first, Ok(Response::Released)], async |client| {
        Releaser { sender: client.sender(), drop_limit: None }.release_all(&[&a, &b]).await.unwrap()
    });
    assert_eq!(replies, [Ok(Response::HeldByOther), Ok(Response::Released)]);
    assert!(
        matches!(&sent[..], [Op::ReleaseBatch(_), again] if again.key() == b.key()),
        "{sent:?}"
    );
}
