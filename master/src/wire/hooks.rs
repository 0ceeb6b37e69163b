//! Passes the built-in scheduler's launches through the master's hooks, before they are validated.
//!
//! The calls run outside the leader loop. A late response is kept until the scheduler repeats its launch.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use journal::runtime::{self, AbortOnDrop};
use prost::Message;
use protocol::v1::{self, AgentInfo, FrameworkInfo, Label, Labels, Resource, TaskInfo};
use statemachine::agent::Agent;
use statemachine::framework::Framework;
use tokio::runtime::{Handle, RuntimeFlavor};

use super::convert;

/// How long one iteration of the leader loop waits for hooks in total. Fast hooks then need no entry per launch.
const WAIT_MAX: Duration = Duration::from_millis(20);
/// The responses that no launch has used are dropped after this time without a call, or above this number.
const UNUSED_TIMEOUT: Duration = Duration::from_secs(60);
const UNUSED_MAX: usize = 10_000;

type Decorate =
    dyn Fn(TaskInfo, FrameworkInfo, AgentInfo) -> BoxFuture<'static, TaskInfo> + Send + Sync;
/// A hash of what identifies a task, and of what hooks can replace.
type Key = [u8; 32];
type Decoration = (Vec<Resource>, Option<Labels>);

/// Runs all launch hooks on one task.
#[derive(Clone)]
pub(crate) struct Decorator(pub(crate) Arc<Decorate>);

impl Decorator {
    /// Returns `None` without hooks.
    pub(crate) fn of(hooks: &modules::Hooks) -> Option<Self> {
        let hooks = (!hooks.is_empty()).then(|| hooks.clone())?;
        Some(Self(Arc::new(move |mut task, framework, agent| {
            let hooks = hooks.clone();
            Box::pin(async move {
                hooks.master_launch_task(&mut task, &framework, &agent).await;
                task
            })
        })))
    }
}

impl fmt::Debug for Decorator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Decorator")
    }
}

/// The calls of one leadership.
#[derive(Debug)]
pub(crate) struct LaunchHooks {
    decorator: Decorator,
    /// Serializes the calls, as in a framework's ACCEPT, so that a gang does not exhaust their timeouts.
    sequence: Arc<tokio::sync::Mutex<()>>,
    calls: Mutex<Calls>,
}

#[derive(Debug, Default)]
struct Calls {
    pending: BTreeMap<Key, (mpsc::Receiver<Decoration>, AbortOnDrop)>,
    /// `None` if the call has panicked.
    responses: BTreeMap<Key, Option<Decoration>>,
    /// The time that this iteration has waited.
    waited: Duration,
    active_at: Option<Instant>,
}

impl Calls {
    /// Moves a call to the responses if it completes within `timeout`.
    fn collect(&mut self, key: Key, timeout: Duration) {
        let Some((receiver, _)) = self.pending.get(&key) else { return };
        let may_block = !timeout.is_zero()
            && !runtime::is_simulated()
            && Handle::try_current()
                .is_ok_and(|handle| handle.runtime_flavor() == RuntimeFlavor::MultiThread);
        let began = runtime::now();
        let response = if may_block {
            tokio::task::block_in_place(|| receiver.recv_timeout(timeout))
        } else {
            receiver.recv_timeout(Duration::ZERO)
        };
        self.waited += runtime::elapsed(began);
        self.active_at = Some(began);
        if !matches!(response, Err(RecvTimeoutError::Timeout)) {
            self.pending.remove(&key);
            self.responses.insert(key, response.ok());
        }
    }
}

impl LaunchHooks {
    pub(crate) fn new(decorator: Decorator) -> Self {
        Self { decorator, sequence: Arc::default(), calls: Mutex::default() }
    }

    fn calls(&self) -> MutexGuard<'_, Calls> {
        self.calls.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Collects the late responses, at the start of an iteration.
    pub(crate) fn poll(&self) {
        let mut calls = self.calls();
        if calls.responses.len() > UNUSED_MAX
            || calls.active_at.is_some_and(|at| runtime::elapsed(at) > UNUSED_TIMEOUT)
        {
            calls.responses.clear();
        }
        for key in calls.pending.keys().copied().collect::<Vec<_>>() {
            calls.collect(key, Duration::ZERO);
        }
        calls.waited = Duration::ZERO;
    }

    pub(super) fn is_pending(&self) -> bool {
        !self.calls().pending.is_empty()
    }

    /// Starts the calls that an operation lacks. Returns whether all have completed.
    pub(super) fn call(
        &self,
        framework: &Framework,
        agent: &Agent,
        operation: &mut v1::offer::Operation,
    ) -> bool {
        let (mut calls, mut is_complete) = (self.calls(), true);
        for task in tasks_of(operation) {
            let key = key_of(task);
            if !calls.pending.contains_key(&key) && !calls.responses.contains_key(&key) {
                let call = (self.decorator.0)(
                    task.clone(),
                    convert::framework::write(framework),
                    convert::agent::info(agent),
                );
                let ((sender, receiver), sequence) = (mpsc::channel(), self.sequence.clone());
                let running = runtime::spawn(async move {
                    let _only = sequence.lock().await;
                    let decorated = call.await;
                    drop(sender.send((decorated.resources, decorated.labels)));
                });
                calls.pending.insert(key, (receiver, AbortOnDrop(running)));
                let timeout = WAIT_MAX.saturating_sub(calls.waited);
                calls.collect(key, timeout);
            }
            is_complete &= calls.responses.contains_key(&key);
        }
        is_complete
    }

    /// Applies the responses to an operation. Fails while one is pending.
    pub(super) fn decorate(
        &self,
        framework: &Framework,
        agent: &Agent,
        operation: &mut v1::offer::Operation,
    ) -> Result<(), &'static str> {
        if !self.call(framework, agent, operation) {
            return Err("a launch hook has not responded");
        }
        for task in tasks_of(operation) {
            let Some((resources, mut labels)) =
                self.calls().responses.remove(&key_of(task)).flatten()
            else {
                continue;
            };
            let own: Vec<Label> =
                task.labels.take().into_iter().flat_map(|all| all.labels).filter(is_own).collect();
            if !own.is_empty() {
                let all = &mut labels.get_or_insert_default().labels;
                all.retain(|label| own.iter().all(|kept| kept.key != label.key));
                all.extend(own);
            }
            (task.resources, task.labels) = (resources, labels);
        }
        Ok(())
    }
}

/// Returns whether hooks cannot change a label. That prefix is reserved for Mesolith.
fn is_own(label: &Label) -> bool {
    label.key.to_ascii_lowercase().starts_with("mesolith")
}

fn key_of(task: &TaskInfo) -> Key {
    let labels = task.labels.iter().flat_map(|all| &all.labels).filter(|label| !is_own(label));
    let essence = TaskInfo {
        task_id: task.task_id.clone(),
        agent_id: task.agent_id.clone(),
        resources: task.resources.clone(),
        labels: Some(Labels { labels: labels.cloned().collect() }),
        ..TaskInfo::default()
    };
    blake3::hash(&essence.encode_to_vec()).into()
}

/// Lists the tasks that an operation launches.
pub(crate) fn tasks_of(operation: &mut v1::offer::Operation) -> Vec<&mut TaskInfo> {
    let single = operation.launch.as_mut().map(|launch| &mut launch.task_infos);
    let group = operation.launch_group.as_mut().map(|launch| &mut launch.task_group.tasks);
    single.into_iter().chain(group).flatten().collect()
}
