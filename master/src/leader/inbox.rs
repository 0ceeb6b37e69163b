//! The leader's queue of pending commands.

use std::sync::Arc;

use statemachine::{AgentId, Command, Rejection, Reply, Session, State};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

use super::core::{Caller, Input, Transaction, TransactionBody, Work};
use super::plan::Plan;

/// Maximum number of queued requests. Further senders wait for capacity.
pub(crate) const INBOX_REQUESTS_MAX: usize = 16_384;

/// The recipient of a reply.
#[derive(Debug)]
pub(crate) enum ReplyTo {
    /// No reply is sent.
    Discard,
    /// No reply is sent, and no status update waits for this acknowledgement: it is terminal, or was already forwarded
    /// to the agent.
    Acknowledgement { is_forwarded: bool },
    /// A waiting request handler.
    Caller(oneshot::Sender<Result<Reply, Rejection>>),
    /// A scheduler's stream.
    Scheduler(Session),
    /// A registering agent's stream, with its address and id for the log.
    Agent { session: Session, address: String, id: String },
    /// The stream of an unregistering agent, which ends with the reply.
    UnregisteringAgent(Session),
    /// An operator's stream. The reply is the state from which its events continue.
    Operator(Session, oneshot::Sender<State>),
    /// The leader itself, which then starts serving in this term.
    Leader(u64),
    /// The handler of a transaction, whose result is already bound to it.
    Committed(Completion),
}

/// Delivers the result of a transaction.
pub(crate) struct Completion(pub(crate) Box<dyn FnOnce() + Send + Sync>);

impl std::fmt::Debug for Completion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Completion")
    }
}

/// A queued command.
#[derive(Debug)]
pub(crate) struct Request {
    /// The term in which it was submitted. A leader of another term drops it.
    pub(crate) term: u64,
    pub(crate) work: Work<ReplyTo>,
    /// The estimated size of its events.
    pub(crate) bytes: usize,
    /// The queue slot. Stream closures need none, because there are no more of them than streams.
    _permit: Option<OwnedSemaphorePermit>,
}

/// The sending side of the queue.
#[derive(Clone, Debug)]
pub(crate) struct Inbox {
    sender: mpsc::UnboundedSender<Request>,
    capacity: Arc<Semaphore>,
}

/// Leadership was lost before the request was decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("leadership was lost before the request was decided")]
pub(crate) struct SubmitError;

/// Creates the queue and the leader's receiver.
pub(crate) fn inbox() -> (Inbox, mpsc::UnboundedReceiver<Request>) {
    let (sender, receiver) = mpsc::unbounded_channel();
    (Inbox { sender, capacity: Arc::new(Semaphore::new(INBOX_REQUESTS_MAX)) }, receiver)
}

impl Inbox {
    /// Queues a request, waiting for capacity.
    pub(crate) async fn submit(
        &self,
        term: u64,
        (command, bytes): (Command, usize),
        caller: Caller,
        ticket: ReplyTo,
    ) -> Result<(), SubmitError> {
        self.enqueue(term, Work::Command(Input { command, caller, ticket }), bytes).await
    }

    /// Queues a request whose command depends on the leader's working state.
    pub(crate) async fn plan(
        &self,
        term: u64,
        (plan, bytes): (Plan, usize),
        caller: Caller,
        ticket: ReplyTo,
    ) -> Result<(), SubmitError> {
        self.enqueue(term, Work::Planned(plan, caller, ticket), bytes).await
    }

    /// Queues an agent's message to the built-in scheduler.
    pub(crate) async fn notify(
        &self,
        term: u64,
        agent: AgentId,
        session: Session,
        notice: task_orders::Notice,
    ) -> Result<(), SubmitError> {
        self.enqueue(term, Work::Notice(agent, session, notice), 0).await
    }

    async fn enqueue(
        &self,
        term: u64,
        work: Work<ReplyTo>,
        bytes: usize,
    ) -> Result<(), SubmitError> {
        let permit = self.capacity.clone().acquire_owned().await.map_err(|_| SubmitError)?;
        self.sender
            .send(Request { term, work, bytes, _permit: Some(permit) })
            .map_err(|_| SubmitError)
    }

    /// Runs `body` on the leader's working state, and returns its result once its decisions are committed.
    pub(crate) async fn transact<R: Send + Sync + 'static>(
        &self,
        term: u64,
        bytes: usize,
        caller: Caller,
        body: impl FnOnce(&mut Transaction<'_>) -> R + Send + Sync + 'static,
    ) -> Result<R, SubmitError> {
        let (sender, receiver) = oneshot::channel();
        let body = TransactionBody(Box::new(move |transaction: &mut Transaction<'_>| {
            let result = body(transaction);
            ReplyTo::Committed(Completion(Box::new(move || drop(sender.send(result)))))
        }));
        self.enqueue(term, Work::Transaction(caller, body), bytes).await?;
        receiver.await.map_err(|_| SubmitError)
    }

    /// Returns the number of queued requests.
    pub(crate) fn waiting(&self) -> usize {
        INBOX_REQUESTS_MAX.saturating_sub(self.capacity.available_permits())
    }

    /// Queues a request, and waits until its result is committed.
    pub(crate) async fn execute(
        &self,
        term: u64,
        command: (Command, usize),
        caller: Caller,
    ) -> Result<Result<Reply, Rejection>, SubmitError> {
        let (sender, receiver) = oneshot::channel();
        self.submit(term, command, caller, ReplyTo::Caller(sender)).await?;
        receiver.await.map_err(|_| SubmitError)
    }

    /// Reports the end of a stream.
    pub(crate) fn ended(&self, term: u64, command: impl Into<Command>) {
        let input =
            Input { command: command.into(), caller: Caller::default(), ticket: ReplyTo::Discard };
        let request = Request { term, work: Work::Command(input), bytes: 0, _permit: None };
        // Irrelevant if the leader task has ended.
        let _ = self.sender.send(request);
    }
}
