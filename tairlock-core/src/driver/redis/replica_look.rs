//! Reads and stores the record of a server's replicas on any connection, and waits in the background.

use std::sync::{Arc, Weak};

use super::endpoint::Endpoint;
use crate::{
    BackendError, BackendErrorKind, Confirm, Key,
    dialect::{self, Batch, LookForm, RecordPlace, Reply},
    doctor::Diagnosis,
    driver::backend::{Call, Connection},
    op::Op,
    proto::replicas::{Answer, Duty, Look, Replicas, Request, Revision},
    time::Timestamp,
};

impl Endpoint {
    fn record_place(&self, of: Confirm) -> RecordPlace {
        RecordPlace::new(self.detector.prefix(), self.replicas.lock().first_slot(), of)
    }

    /// Returns the commands of a look at the record `of` a confirmation.
    pub(super) fn look_query(&self, of: Confirm, form: LookForm, may_list: bool) -> Batch {
        let lists = may_list && self.replicas.lock().may_list();
        self.record_place(of).query(form, lists)
    }

    /// Parses the `replies` to a [`look_query`](Self::look_query) that was sent `at`. Returns `None`
    /// if they prove nothing.
    pub(super) fn parse_look(
        &self,
        replies: &[Reply],
        form: LookForm,
        at: Timestamp,
    ) -> Option<Look> {
        // Once the server has listed its replicas, only a denial hides them, and an error in unknown
        // words is taken to pass.
        let is_unknown = matches!(replies, [Reply::Error(it), _, ..] if !it.is_denied());
        if is_unknown && self.replicas.lock().has_listed() {
            return None;
        }
        dialect::parse_look(replies, form, at).ok()
    }

    /// Takes the `replies` to a look at the record `of` a confirmation, which was sent `at`.
    pub(super) fn on_look(&self, of: Confirm, form: LookForm, replies: &[Reply], at: Timestamp) {
        if let Some(look) = self.parse_look(replies, form, at) {
            self.replicas.lock().on_look(of, look);
            self.replicas.report(|| self.address());
        }
    }

    /// Returns the answer to a look or a store on `connection`.
    pub(super) async fn keep_record(
        &self,
        connection: &dyn Connection,
        request: Request,
        may_list: bool,
    ) -> Result<Answer, BackendError> {
        let (at, timeout) = (self.now(), self.timeouts().response);
        Ok(match request {
            Request::Look(of) => {
                let batch = self.look_query(of, LookForm::Whole, may_list);
                let replies = connection.send_batch(batch, timeout).await?;
                Answer::Looked(self.parse_look(&replies, LookForm::Whole, at))
            }
            Request::Store { of, expected, text } => {
                let batch = self.record_place(of).replace(&expected, &text);
                let replies = connection.send_batch(batch, timeout).await?;
                let look = dialect::parse_look(&replies, LookForm::Short, at);
                Answer::Stored(look.ok().and_then(|it| it.text))
            }
            _ => unreachable!("only a wait asks for more, and that has a connection of its own"),
        })
    }

    /// Lets the default's record learn from a whole look on the ordinary `connection`.
    pub(super) async fn revise(&self, connection: &dyn Connection) -> Result<(), BackendError> {
        let (mut revision, mut answer) = (Revision::of_default(), None);
        loop {
            let request = revision.advance(&mut self.replicas.lock(), answer, self.now());
            let Some(request) = request else { break };
            answer = Some(self.keep_record(connection, request, true).await?);
        }
        self.replicas.report(|| self.address());
        Ok(())
    }

    /// Tells the doctor the number that a new client would find in the record `of` a confirmation,
    /// and the running period.
    pub(super) async fn peek(
        &self,
        connection: &dyn Connection,
        of: Confirm,
        found: &mut Diagnosis,
    ) -> Result<(), BackendError> {
        let batch = self.look_query(of, LookForm::Whole, true);
        let replies = connection.send_batch(batch, self.timeouts().response).await?;
        let Some(look) = self.parse_look(&replies, LookForm::Whole, self.now()) else {
            return Ok(());
        };
        // The key may also be on another node of a cluster, which no permission would change.
        found.refuses_record = matches!(replies.last(), Some(Reply::Error(it)) if it.kind() == BackendErrorKind::Permission);
        let mut machine = Replicas::new(self.replicas.lock().has_witness());
        machine.on_look(of, look);
        found.remembered = machine.remembered(of).map(|it| (it, machine.explain(of, self.now())));
        Ok(())
    }

    /// Starts the duties that follow a write of `key`, which the record `of` a confirmation has judged.
    pub(super) fn on_write(self: &Arc<Self>, key: &Key, of: Confirm) {
        if self.replicas.lock().on_write(of, self.now()) {
            self.io().spawn_background(Box::pin(serve(Arc::downgrade(self), key.clone(), of)));
        }
    }
}

/// Does the duties for the record `of` a confirmation, until none is left or the client is gone.
async fn serve(endpoint: Weak<Endpoint>, key: Key, of: Confirm) {
    while let Some(endpoint) = endpoint.upgrade() {
        let (replicas, each) = (&endpoint.replicas, endpoint.timeouts().response);
        let Some(duty) = replicas.lock().next_duty(of, endpoint.now()) else { return };
        if let Duty::Sleep(until) = duty {
            endpoint.io().sleep_until(until).await;
            continue;
        }
        // A pause opens no further connection, and the callers' ones have nothing better to do.
        let is_paused = replicas.lock().is_paused();
        let pool = if is_paused { replicas.commands_pool() } else { replicas.background_pool() };
        let Some(pool) = pool else { return };
        let op = Op::WaitReplicas { key: key.clone(), confirm: of }.confirmed(Some(of), each);
        _ = pool.execute(&op, Call::default(), op.total_timeout(each)).await;
    }
}
