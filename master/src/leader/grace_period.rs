//! With `--accept-mesos-agents`, defers the reconciliation and the kill of unknown tasks during a grace period.
//!
//! Such a task may run on a Mesos agent that has not registered yet. Reporting it as lost would make its framework
//! replace it.

use std::collections::BTreeMap;

use protocol::id::MAX_ID_BYTES;
use statemachine::cluster::Tick;
use statemachine::task::{Kill, Question, Reconcile};
use statemachine::{
    Command, Connection, FrameworkId, LeaderSettings, NamedAgent, State, TaskId, TaskKey, Time,
};

/// The interval between scans of the deferred tasks.
const SCAN_INTERVAL_MS: u64 = 500;
/// The maximum number of deferred tasks of all frameworks. Further requests get no response, and frameworks repeat them.
const TASKS_MAX: usize = 250_000;

/// The deferred requests. They are dropped with leadership, as the streams are.
#[derive(Debug)]
pub(super) struct GracePeriod {
    /// Zero without `--accept-mesos-agents`.
    duration_ms: u64,
    /// The time of the latest switch between Mesos and these masters.
    pub(super) switched_at: Time,
    next_scan: Time,
    requests: BTreeMap<FrameworkId, BTreeMap<TaskId, Request>>,
    /// The total number of `requests`.
    count: usize,
}

/// The latest request about an unknown task.
#[derive(Debug)]
struct Request {
    question: Question,
    /// The encoded kill policy, if the framework has requested a kill.
    kill: Option<bytes::Bytes>,
}

impl GracePeriod {
    pub(super) fn new(is_enabled: bool, settings: &LeaderSettings) -> Self {
        let duration_ms = if is_enabled { settings.agent_reregister_timeout_ms } else { 0 };
        Self {
            duration_ms,
            switched_at: Time(0),
            next_scan: Time(0),
            requests: BTreeMap::new(),
            count: 0,
        }
    }

    /// Removes from a RECONCILE or KILL the tasks that a Mesos agent could still report.
    pub(super) fn defer(&mut self, state: &State, now: Time, command: &mut Command) {
        let is_deferred = match command {
            Command::Reconcile(Reconcile { framework, tasks })
                if !tasks.is_empty() && self.is_open(state, now, *framework) =>
            {
                tasks.retain(|it| !self.hold(state, *framework, it.clone(), None));
                tasks.is_empty()
            }
            Command::Kill(Kill { framework, task, agent, policy })
                if self.is_open(state, now, *framework) =>
            {
                *agent = agent.take().map(|it| resolve(state, it));
                let question = Question { task: task.clone(), agent: agent.clone() };
                self.hold(state, *framework, question, Some(policy.clone()))
            }
            _ => false,
        };
        if is_deferred {
            // An empty RECONCILE would request all tasks.
            *command = Tick.into();
        }
    }

    /// Returns the requests that need not wait any longer.
    pub(super) fn take_due(&mut self, state: &State, now: Time) -> Vec<Command> {
        let mut due = Vec::new();
        if now < self.next_scan {
            return due;
        }
        self.next_scan = now.after_ms(SCAN_INTERVAL_MS);
        for (framework, mut requests) in std::mem::take(&mut self.requests) {
            let (is_open, mut tasks) = (self.is_open(state, now, framework), Vec::new());
            requests.retain(|_, Request { question, kill }| {
                question.agent = question.agent.take().map(|it| resolve(state, it));
                if is_open && may_appear(state, framework, question) {
                    return true;
                }
                let Question { task, agent } = question.clone();
                match kill.take() {
                    Some(policy) => due.push(Kill { framework, task, agent, policy }.into()),
                    None => tasks.push(Question { task, agent }),
                }
                false
            });
            if !tasks.is_empty() {
                due.push(Reconcile { framework, tasks }.into());
            }
            if !requests.is_empty() {
                self.requests.insert(framework, requests);
            }
        }
        self.count = self.requests.values().map(BTreeMap::len).sum();
        due
    }

    /// Defers a request if its task may still appear, and returns whether it may.
    fn hold(
        &mut self,
        state: &State,
        framework: FrameworkId,
        question: Question,
        kill: Option<bytes::Bytes>,
    ) -> bool {
        if !may_appear(state, framework, &question) {
            return false;
        }
        let requests = self.requests.entry(framework).or_default();
        let earlier = requests.remove(&question.task);
        if earlier.is_some() || self.count < TASKS_MAX {
            self.count += usize::from(earlier.is_none());
            let kill = kill.or(earlier.and_then(|it| it.kill));
            requests.insert(question.task.clone(), Request { question, kill });
        }
        true
    }

    /// Checks whether a framework's grace period is running. It starts at each election and switch, and when a
    /// framework arrives from Mesos, because these masters may have been started long before the switch.
    fn is_open(&self, state: &State, now: Time, framework: FrameworkId) -> bool {
        let Some(framework) = state.frameworks.get(&framework).filter(|_| self.duration_ms > 0)
        else {
            return false;
        };
        let is_from_mesos = !framework.wire_id.starts_with(&*state.cluster.id);
        let arrived_at = if is_from_mesos { framework.registered_at } else { Time(0) };
        let since = state.cluster.elected_at.max(self.switched_at).max(arrived_at);
        now < since.after_ms(self.duration_ms)
    }
}

/// Looks up an id again, because its agent may have been adopted since the request was parsed.
fn resolve(state: &State, agent: NamedAgent) -> NamedAgent {
    match agent {
        NamedAgent::Stranger(id) => state.named_agent(&id),
        ours @ NamedAgent::Ours(_) => ours,
    }
}

/// Checks whether a task is unknown, and could be on an agent that has not registered with this leader.
fn may_appear(state: &State, framework: FrameworkId, question: &Question) -> bool {
    let is_agent_expected = match question.agent.clone().map(|it| resolve(state, it)) {
        None => true,
        // Marathon tests its connection with an invented agent id, and exits if it gets no response.
        Some(NamedAgent::Stranger(id)) => {
            id.len() <= MAX_ID_BYTES
                && id.rsplit_once("-S").is_some_and(|(_, number)| number.parse::<u64>().is_ok())
        }
        Some(NamedAgent::Ours(id)) => state
            .agents
            .get(&id)
            .is_some_and(|it| matches!(it.connection, Connection::Awaited { .. })),
    };
    is_agent_expected
        && question.task.len() <= MAX_ID_BYTES
        && !state.tasks.contains_key(&TaskKey { framework, task: question.task.clone() })
}
