//! Which commands share a call, and what each caller makes of its reply.

use std::time::Duration;

use crate::{
    BackendError, BackendErrorKind, Key, Token, Ttl,
    dialect::{Batch, Capabilities, Coalesced, Exchange, OpKind, Reply, coalesce},
    op::{Op, Renewal, Response},
};

const TIMEOUT: Duration = Duration::from_secs(1);

type Outcome = Option<Result<Response, BackendError>>;

fn plain_server() -> Capabilities {
    let capabilities = Capabilities::default();
    assert!(capabilities.force(OpKind::Release, "EVALSHA"));
    assert!(capabilities.force(OpKind::Renew, "EVALSHA"));
    capabilities.set_coalescing(true);
    capabilities
}

fn lock(key: &str) -> (Key, Token) {
    (Key::new(key).unwrap(), Token::from_bytes(key.to_uppercase()))
}

fn acquire(key: &str) -> Op {
    let (key, token) = lock(key);
    Op::Acquire { key, token, ttl: Ttl::DEFAULT }
}

fn release(key: &str) -> Op {
    let (key, token) = lock(key);
    Op::Release { key, token }
}

fn renew(key: &str) -> Op {
    let (key, token) = lock(key);
    Op::RenewBatch(vec![Renewal { key, token, ttl: Ttl::DEFAULT, lease: None }])
}

/// The operations of several callers in one pipeline.
struct Pipeline<'a> {
    exchanges: Vec<Exchange<'a>>,
    sent: Batch,
    coalesced: Coalesced,
}

impl<'a> Pipeline<'a> {
    fn send(ops: &[Op], capabilities: &'a Capabilities) -> Self {
        let begin = |op| Exchange::new(op, capabilities).coalescing(TIMEOUT, TIMEOUT / 4);
        let exchanges: Vec<_> = ops.iter().map(begin).collect();
        let (sent, coalesced) = coalesce(exchanges.iter().flat_map(Exchange::next_batch).collect());
        Self { exchanges, sent, coalesced }
    }

    /// Returns each command's name, with the arguments that are a lock's key or token.
    fn commands(&self) -> Vec<String> {
        let is_shown = |arg: &&[u8]| matches!(arg, [letter] if letter.is_ascii_alphabetic());
        let texts = self.sent.iter().map(|command| {
            let shown = command.args().filter(is_shown).map(String::from_utf8_lossy);
            [command.name()].into_iter().chain(shown).collect::<Vec<_>>().join(" ")
        });
        texts.collect()
    }

    fn reply(&mut self, replies: Vec<Reply>) -> Vec<Outcome> {
        let mut replies = std::mem::take(&mut self.coalesced).expand(replies).into_iter();
        let conclude = |exchange: &mut Exchange<'_>| {
            let own = replies.by_ref().take(exchange.next_batch().len()).collect();
            exchange.on_replies(own)
        };
        self.exchanges.iter_mut().map(conclude).collect()
    }
}

fn digits(text: &str) -> Reply {
    Reply::Bytes(text.into())
}

#[test]
fn each_kind_is_one_call_and_each_caller_has_its_outcome() {
    let capabilities = plain_server();
    let ops = [release("a"), renew("b"), acquire("c"), release("d"), renew("e"), release("f")];
    let mut pipeline = Pipeline::send(&ops, &capabilities);
    assert_eq!(pipeline.commands(), ["EVAL a d f A D F", "EVAL b e B E", "SET c C"]);
    let outcomes = pipeline.reply(vec![digits("120"), digits("11"), Reply::Nil]);
    let renewed = || Some(Ok(Response::Batch(vec![Ok(Response::Renewed)])));
    let [released, granted] = [Response::Released, Response::Granted].map(|it| Some(Ok(it)));
    assert_eq!(outcomes, [released, renewed(), granted, None, renewed(), None]);

    // `d` offers the lock to its queue, and `f` asks again.
    let again = [3, 5].map(|at| pipeline.exchanges[at].next_batch());
    assert_eq!(again.each_ref().map(Vec::len), [1, 2]);
    assert!(again.iter().flatten().all(|command| command.coalescible().is_none()));
    let outcome = pipeline.exchanges[5].on_replies(vec![Reply::Int(0), Reply::Int(0)]);
    assert_eq!(outcome, Some(Ok(Response::HeldByOther)));
    assert_eq!(Pipeline::send(&ops, &capabilities).sent.len(), 3, "a lost lease changes nothing");
}

#[test]
fn commands_of_one_key_keep_their_order() {
    let capabilities = plain_server();
    let ops = [release("a"), acquire("b"), release("b"), release("c"), acquire("c"), release("a")];
    assert_eq!(
        Pipeline::send(&ops, &capabilities).commands(),
        ["EVAL a c A C", "SET b B", "EVALSHA b B", "EXISTS", "SET c C", "EVALSHA a A", "EXISTS"]
    );
    let ops = [release("a"), renew("b"), release("b")];
    assert_eq!(Pipeline::send(&ops, &capabilities).sent.len(), 5);
}

#[test]
fn only_scripts_on_a_plain_server_are_coalesced() {
    let (native, proxy, other) = (plain_server(), plain_server(), plain_server());
    assert!(native.force(OpKind::Renew, "CAS"));
    assert!(proxy.force(OpKind::Leave, "EVALSHA without hints"));
    other.set_coalescing(false);
    for (capabilities, name) in [(native, "CAS"), (proxy, "EVALSHA"), (other, "EVALSHA")] {
        let sent = Pipeline::send(&[renew("a"), renew("b")], &capabilities).sent;
        assert_eq!(sent.iter().map(|command| command.name()).collect::<Vec<_>>(), [name; 2]);
    }
}

#[test]
fn call_that_fails_where_its_member_succeeds_is_not_made_again() {
    let refusal = BackendError::from_server("CROSSSLOT", "Keys don't hash to the same slot");
    for reply in [Reply::Error(refusal), digits("10")] {
        let (capabilities, ops) = (plain_server(), [release("a"), release("b")]);
        let mut pipeline = Pipeline::send(&ops, &capabilities);
        assert_eq!(pipeline.reply(vec![reply])[1], None);
        let outcome = pipeline.exchanges[1].on_replies(vec![Reply::Int(1), Reply::Int(0)]);
        assert_eq!(outcome, Some(Ok(Response::Released)));
        assert_eq!(Pipeline::send(&ops, &capabilities).sent.len(), 4);
    }
}

#[test]
fn unknown_outcome_is_that_of_every_member() {
    let timeout = BackendError::ambiguous(BackendErrorKind::Timeout, "no reply from the shard");
    let replies = [Reply::Error(timeout), digits("1"), digits("xx"), Reply::Int(1)];
    for replies in replies.map(|it| vec![it]).into_iter().chain([vec![]]) {
        let capabilities = plain_server();
        let mut pipeline = Pipeline::send(&[release("a"), release("b")], &capabilities);
        for outcome in pipeline.reply(replies) {
            assert!(matches!(&outcome, Some(Err(error)) if error.is_ambiguous()), "{outcome:?}");
        }
    }
}

#[test]
fn unknown_error_of_a_call_shows_no_lost_lease() {
    let (capabilities, unknown) = (plain_server(), BackendError::from_server("ERR", "new"));
    let mut pipeline = Pipeline::send(&[release("a"), release("b")], &capabilities);
    assert_eq!(pipeline.reply(vec![Reply::Error(unknown.clone())]), [None, None]);
    let mut again = |at: usize, found| {
        pipeline.exchanges[at].on_replies(vec![Reply::Int(found), Reply::Int(0)])
    };
    assert_eq!((again(0, 1), again(1, 0)), (Some(Ok(Response::Released)), Some(Err(unknown))));
}

#[test]
fn nothing_is_coalesced_without_time_to_ask_again() {
    let (capabilities, op) = (plain_server(), Op::ReleaseBatch(vec![release("a"), release("b")]));
    let exchange = Exchange::new(&op, &capabilities).coalescing(TIMEOUT, TIMEOUT / 3);
    assert_eq!(coalesce(exchange.next_batch()).0.len(), 4);
}

#[test]
fn failure_of_the_second_request_leaves_the_successes() {
    let timeout = BackendError::ambiguous(BackendErrorKind::Timeout, "no reply");
    let (capabilities, op) = (plain_server(), Op::ReleaseBatch(vec![release("a"), release("b")]));
    let mut pipeline = Pipeline::send(&[op], &capabilities);
    assert_eq!(pipeline.exchanges[0].on_failure(timeout.clone()), Err(timeout.clone()));
    assert_eq!(pipeline.reply(vec![digits("01")]), [None]);
    let expected = Response::Batch(vec![Err(timeout.clone()), Ok(Response::Released)]);
    assert_eq!(pipeline.exchanges[0].on_failure(timeout), Ok(expected));
}

#[test]
fn coalescing_resumes_after_an_error() {
    let (capabilities, ops) = (plain_server(), [release("a"), release("b")]);
    let mut pipeline = Pipeline::send(&ops, &capabilities);
    pipeline.reply(vec![Reply::Error(BackendError::from_server("ERR", "new"))]);
    pipeline.exchanges[0].on_replies(vec![Reply::Int(1), Reply::Int(0)]);
    let resumed = (0..6_000).position(|_| Pipeline::send(&ops, &capabilities).sent.len() == 1);
    assert_eq!(resumed, Some(5_000));
}
