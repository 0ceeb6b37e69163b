//! Runs a session in the background, and passes calls to it.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use protocol::v1::scheduler::Call;
use protocol::v1::scheduler::call::{Subscribe, Type, reconcile};
use protocol::v1::{
    AgentId, Filters, FrameworkInfo, Offer, TaskId, TaskInfo, TaskState, TaskStatus,
};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;

use crate::calls;
use crate::config::Config;
use crate::session::{Locator, Notice, Session};
use crate::transport::outbox::{Command, Undelivered};

/// A running session. Dropping it closes the subscription.
pub struct Connection {
    pub driver: Driver,
    /// Ends with the session.
    pub notices: UnboundedReceiver<Notice>,
    _task: JoinSet<()>,
}

impl Connection {
    /// Starts to subscribe on the current Tokio runtime.
    pub fn open(config: &Config, framework_info: FrameworkInfo) -> Self {
        let (commands, mut received) = unbounded_channel();
        let (sender, notices) = unbounded_channel();
        let subscribe = Subscribe { framework_info, ..Subscribe::default() };
        let notify = move |notice| drop(sender.send(notice));
        let mut session = Session::new(config, Locator::new(config), subscribe, notify);
        let mut task = JoinSet::new();
        task.spawn(async move { session.persist(&mut received).await });
        let driver =
            Driver { commands, ledger: Arc::default(), is_stopping: watch::Sender::new(false) };
        Self { driver, notices, _task: task }
    }

    /// Delivers the queued calls, and ends the session.
    pub async fn close(&mut self) {
        let (guard, ended) = oneshot::channel::<()>();
        let _ = self.driver.commands.send(Command::Stop(Box::new(guard)));
        let _ = ended.await;
    }
}

/// Sends a framework's calls. They are delivered in order, also across a change of the leader, and no method blocks.
#[derive(Clone, Debug)]
pub struct Driver {
    commands: UnboundedSender<Command<Call>>,
    ledger: Arc<Mutex<Ledger>>,
    pub(crate) is_stopping: watch::Sender<bool>,
}

#[derive(Debug, Default)]
struct Ledger {
    /// The tasks that have not ended, with their agents.
    tasks: BTreeMap<String, Option<AgentId>>,
    /// The offers of the current callback that no call has used.
    unused_offers: BTreeSet<String>,
}

impl Driver {
    /// Launches tasks on the agent of `offer`, and returns the rest of the offer. An offer can be used once.
    pub fn launch(&self, offer: &Offer, mut tasks: Vec<TaskInfo>) {
        for task in &mut tasks {
            task.agent_id.clone_from(&offer.agent_id);
        }
        self.send(calls::launch(vec![offer.id.clone()], tasks, Filters::default()));
    }

    /// Kills a task. Its terminal update follows.
    pub fn kill(&self, task: &TaskId) {
        self.send(calls::kill(task.clone()));
    }

    /// Stops the offers until [`Self::revive`].
    pub fn suppress(&self) {
        self.send(calls::of(Type::Suppress));
    }

    /// Resumes the offers, and clears the filters of declined ones.
    pub fn revive(&self) {
        self.send(calls::of(Type::Revive));
    }

    /// Makes [`run`](crate::run) return. The tasks keep running for the failover timeout.
    pub fn stop(&self) {
        self.is_stopping.send_replace(true);
    }

    /// Removes the framework, which kills its tasks, and makes [`run`](crate::run) return.
    pub fn teardown(&self) {
        self.send(calls::of(Type::Teardown));
        self.stop();
    }

    /// Sends any call of the v1 scheduler API, and fills in its `framework_id`.
    pub fn send(&self, call: Call) {
        self.record(&mut self.ledger(), call);
    }

    /// Queues a call while the ledger is locked, so that a reconciliation never precedes the launch of its task.
    fn record(&self, ledger: &mut Ledger, call: Call) {
        for id in calls::offer_ids(&call) {
            ledger.unused_offers.remove(&id.value);
        }
        for task in calls::launched(&call) {
            ledger.tasks.insert(task.task_id.value.clone(), Some(task.agent_id.clone()));
        }
        // A session that has ended has already reported why.
        let _ = self.commands.send(Command::Send(Box::new(call), Undelivered::default()));
    }

    /// Requests the state of all tasks. Those that the master does not list are named, and `last` is answered last.
    pub(crate) fn reconcile(&self, last: reconcile::Task) {
        let mut ledger = self.ledger();
        let tasks = ledger.tasks.iter().map(|(id, agent_id)| reconcile::Task {
            task_id: id.as_str().into(),
            agent_id: agent_id.clone(),
        });
        let explicit = calls::reconcile(tasks.chain([last]).collect());
        self.record(&mut ledger, calls::reconcile(Vec::new()));
        self.record(&mut ledger, explicit);
    }

    pub(crate) fn is_active(&self, task: &TaskId) -> bool {
        self.ledger().tasks.contains_key(&task.value)
    }

    pub(crate) fn note_update(&self, status: &TaskStatus) {
        let (tasks, id) = (&mut self.ledger().tasks, &status.task_id.value);
        if status.state().is_terminal() || status.state() == TaskState::TaskUnknown {
            tasks.remove(id);
        } else {
            tasks.insert(id.clone(), status.agent_id.clone());
        }
    }

    pub(crate) fn note_offers(&self, offers: &[Offer]) {
        self.ledger().unused_offers = offers.iter().map(|it| it.id.value.clone()).collect();
    }

    pub(crate) fn decline_unused_offers(&self) {
        let unused = take(&mut self.ledger().unused_offers);
        if !unused.is_empty() {
            let ids = unused.into_iter().map(Into::into).collect();
            self.send(calls::decline(ids, Filters::default()));
        }
    }

    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
