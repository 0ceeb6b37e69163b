//! Agent registration and re-registration.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use super::carry_over::{convert, release};
use super::oversubscribe::{check_estimate, note_estimate};
use super::replace::replace;
use super::terminate_tasks::{Termination, end_task, send_terminal_update};
use crate::commands::draft::{Decide, Draft, Reply};
use crate::commands::quota::set::rescind_quota_conflicts;
use crate::events::agent::registration::{AgentNamed, AgentRegistered, AgentReregistered};
use crate::events::outstanding;
use crate::events::task::status::{ExecutorEnded, TaskUpdated};
use crate::model::agent::{Agent, Description};
use crate::model::effect::{Directive, Effect};
use crate::model::state::State;
use crate::model::task::Task;
use crate::types::capability::agent::RELOCATES;
use crate::types::id::{AgentId, EventNumber, ExecutorId, ExecutorKey, Session, TaskId, TaskKey};
use crate::types::rejection::Rejection;
use crate::types::resources::{AGENT_BYTES_MAX, Resources};
use crate::types::status::{Reason, Status, TaskState};

/// An agent's registration (its `Hello` message), after syntactic validation.
#[derive(Clone, Debug, PartialEq)]
pub struct Register {
    /// The agent's id; none for a new agent.
    pub agent: Option<AgentId>,
    /// A random id of the agent process. It identifies a new agent that retries before it has received its id.
    pub process: Option<Arc<str>>,
    /// The agent's description.
    pub description: Description,
    /// The session that carried the registration.
    pub session: Session,
    /// The agent's tasks, including terminal tasks with unacknowledged updates.
    pub tasks: Vec<TaskReport>,
    /// Running custom executors.
    pub executors: Vec<ExecutorReport>,
    /// Frameworks with running containers, if the agent reports when they stop.
    pub running: BTreeSet<Arc<str>>,
    /// The number of the latest launch that the agent received.
    pub last_launch: EventNumber,
    /// The oversubscription estimate.
    pub estimate: Resources,
    /// Resources checkpointed under a previous agent id. Their reservations and volumes are carried over.
    pub checkpointed: Resources,
}

/// A task reported at registration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskReport {
    /// The framework's wire id.
    pub framework: Arc<str>,
    /// The task id.
    pub task: TaskId,
    /// The latest state known to the agent.
    pub state: TaskState,
}

/// An executor reported at registration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExecutorReport {
    /// The framework's wire id.
    pub framework: Arc<str>,
    /// The executor id.
    pub executor: ExecutorId,
}

/// The status of tasks whose launch never reached the agent.
const UNDELIVERED: Termination = Termination {
    aware: (TaskState::Dropped, Reason::AGENT_REREGISTERED),
    unaware: (TaskState::Lost, Reason::AGENT_REREGISTERED),
    message: "Agent became unreachable before it received the task",
};

impl Decide for Register {
    fn decide(&self, draft: &mut Draft<'_>) -> Result<Reply, Rejection> {
        let machine = self.description.machine();
        let returning = self.agent.and_then(|id| draft.state().agents.get(&id));
        let is_drained_node = returning.is_some_and(|agent| {
            agent.drain.is_some() && draft.state().outlasts_maintenance(agent)
        });
        if draft.state().is_down(&machine) && !is_drained_node {
            let reason = format!("machine {machine} is down for maintenance");
            return Err(Rejection::AgentDismissed(reason.into()));
        }
        check_estimate(&self.estimate)?;
        if let Some(invalid) = self.description.resources.iter().find(|it| it.revocable) {
            let fault = format!("an agent's configured resources must not be revocable: {invalid}");
            return Err(Rejection::Invalid(fault.into()));
        }
        // The leader that registered the agent may have failed before it replied, and tasks may have been launched
        // since.
        let by_process = || draft.state().agent_processes.get(self.process.as_ref()?).copied();
        let id = self.agent.or_else(by_process);
        let known = id.and_then(|id| draft.state().agents.get(&id));
        let counted = known.is_some_and(|agent| agent.unreachable_since.is_none());
        // Adopted tasks are numbered by their adoption, which the agent never sees.
        let adopted = known.and_then(|agent| agent.adoption).map(|adoption| adoption.through);
        if let Some(last_launch) = adopted.filter(|through| *through > self.last_launch) {
            return Self { last_launch, ..self.clone() }.decide(draft);
        }
        let id = match id {
            None => self.register(draft)?,
            Some(agent) => self.reregister(agent, draft)?,
        };
        note_estimate(draft, id, &self.estimate);
        // The agent's usage and reservations now count against quota, so offers made in the meantime may exceed it.
        let agent = draft.state().agents.get(&id).filter(|_| !counted);
        let holds = |agent: &Arc<Agent>| {
            !agent.used.is_empty() || agent.total.iter().any(|it| it.role().is_some())
        };
        if agent.is_some_and(holds) {
            rescind_quota_conflicts(draft);
        }
        Ok(Reply::Registered(id))
    }
}

impl Register {
    /// Registers a new agent, keeping the reservations and volumes of its previous id.
    fn register(&self, draft: &mut Draft<'_>) -> Result<AgentId, Rejection> {
        let cluster = &draft.state().cluster;
        let wire_id = format!("{}-S{}", cluster.id_prefix(), cluster.agents).into();
        self.register_as(draft, &wire_id, &self.checkpointed)
    }

    /// Adds the agent under `wire_id`, with the reservations and volumes in `checkpointed`.
    pub(crate) fn register_as(
        &self,
        draft: &mut Draft<'_>,
        wire_id: &Arc<str>,
        checkpointed: &Resources,
    ) -> Result<AgentId, Rejection> {
        let resources = &self.description.resources;
        let total = convert(resources.clone(), checkpointed)?;
        check_size(&total)?;
        replace(draft, &self.description.address);
        let id = self.agent.unwrap_or(AgentId(draft.state().cluster.agents));
        if draft.state().agent_text(id) != **wire_id {
            draft.record(AgentNamed { id, wire_id: wire_id.clone() });
        }
        draft.record(AgentRegistered {
            id,
            description: Arc::new(self.description.clone()),
            session: self.session,
            total: Some(total).filter(|total| total != resources),
            process: self.process.clone(),
        });
        Ok(id)
    }

    fn reregister(&self, id: AgentId, draft: &mut Draft<'_>) -> Result<AgentId, Rejection> {
        let state = draft.state();
        if state.gone_agents.contains_key(&id) {
            return Err(Rejection::AgentGone(state.agent_text(id).into()));
        }
        let Some(agent) = state.agents.get(&id).cloned() else {
            return Err(Rejection::AgentUnknown(state.agent_text(id).into()));
        };
        if agent.unreachable_since.is_none() && has_moved(&agent, &self.description) {
            let (name, machine) = (state.agent_text(id), agent.machine());
            let reason = format!("agent {name} is registered from machine {machine}");
            return Err(Rejection::AgentDismissed(reason.into()));
        }
        let (total, ended) = match self.carry_over(state, &agent) {
            Ok(total) => (total, None),
            Err(rejection) => {
                let ended = self.all_ended(state, &agent).ok_or(rejection)?;
                (convert(self.description.resources.clone(), &agent.total)?, Some(ended))
            }
        };
        check_size(&total)?;
        if let Some(ended) = ended {
            release(draft, id, ended);
        }
        self.settle_stopped(&agent, draft);
        self.drop_undelivered(&agent, draft);
        draft.record(AgentReregistered {
            id,
            description: Arc::new(self.description.clone()),
            session: self.session,
            total,
            last_launch: self.last_launch,
        });
        self.return_tasks(&agent, draft);
        self.reconcile_executors(&agent, draft);
        self.dismiss_unknown(id, draft);
        self.kill_ended(id, draft);
        Ok(id)
    }

    /// Drops launches that an unreachable agent never received. Their frameworks have seen the tasks as unreachable or
    /// lost and may have replaced them, and their resources are free.
    fn drop_undelivered(&self, agent: &Agent, draft: &mut Draft<'_>) {
        if agent.unreachable_since.is_none() {
            return;
        }
        for key in &agent.tasks {
            let task = draft.state().tasks.get(key);
            let is_undelivered = |task: &Arc<Task>| {
                task.state == TaskState::Unreachable && task.launched > self.last_launch
            };
            if task.is_some_and(is_undelivered) {
                end_task(draft, key, &UNDELIVERED);
            }
        }
    }

    /// Restores the tasks of an unreachable agent in their reported states. For tasks that have terminated, the agent
    /// sends its own update.
    fn return_tasks(&self, agent: &Agent, draft: &mut Draft<'_>) {
        if agent.unreachable_since.is_none() {
            return;
        }
        let returning = self.returning(draft.state(), agent.id);
        let returning: BTreeMap<_, _> =
            returning.map(|(task, latest)| (task.key.clone(), latest)).collect();
        for (key, latest) in returning {
            let state = draft.state();
            if !state.tasks.get(&key).is_some_and(|task| state.may_return(task)) {
                continue;
            }
            let status = Status::by_master(
                latest,
                Reason::AGENT_REREGISTERED,
                "Unreachable agent reregistered",
                draft.context().now,
            );
            draft.record(TaskUpdated { key, status: Arc::new(status), latest });
        }
    }

    /// Terminates executors that the agent no longer has. An executor whose launch is still to be resent is kept,
    /// unless the agent was unreachable, in which case the launch is dropped.
    fn reconcile_executors(&self, agent: &Agent, draft: &mut Draft<'_>) {
        let state = draft.state();
        let (agent, was_unreachable) = (agent.id, agent.unreachable_since.is_some());
        let reported: BTreeSet<_> = self
            .executors
            .iter()
            .filter_map(|report| {
                let framework = *state.framework_ids.get(&report.framework)?;
                Some(ExecutorKey { agent, framework, executor: report.executor.clone() })
            })
            .collect();
        let gone: Vec<_> = state
            .executors_on(agent)
            .filter(|executor| !reported.contains(&executor.key))
            .filter(|executor| was_unreachable || executor.launched <= self.last_launch)
            .map(|executor| executor.key.clone())
            .collect();
        for key in gone {
            draft.record(ExecutorEnded { key, status: -1 });
        }
    }

    /// Kills the running tasks that the journal records as ended on this agent, as after a copy of the agent has registered.
    fn kill_ended(&self, agent: AgentId, draft: &mut Draft<'_>) {
        let state = draft.state();
        let has_ended = |key: &TaskKey| {
            let completed = || {
                let completed = &state.frameworks.get(&key.framework)?.completed;
                completed.iter().rev().find(|task| task.key == *key)
            };
            let task = state.tasks.get(key).or_else(completed);
            task.is_some_and(|task| task.agent == agent && task.state.is_terminal())
        };
        let running = self.tasks.iter().filter(|report| !report.state.is_terminal());
        let running = running.filter_map(|report| key(state, &report.framework, &report.task));
        for TaskKey { framework, task } in running.filter(has_ended).collect::<Vec<_>>() {
            let policy = bytes::Bytes::new();
            draft.direct(agent, Directive::Kill { framework, task, policy, max_grace_ns: None });
        }
    }

    /// Shuts down removed frameworks that still run on the agent, and reconciles tasks that it did not report.
    fn dismiss_unknown(&self, agent: AgentId, draft: &mut Draft<'_>) {
        let frameworks = self.tasks.iter().map(|report| &report.framework);
        let frameworks = frameworks.chain(self.executors.iter().map(|report| &report.framework));
        let frameworks = frameworks.chain(&self.running);
        let state = draft.state();
        let lingering = state.agents.get(&agent).map(|agent| &agent.lingering);
        let is_lingering = |wire_id: &Arc<str>| {
            lingering.into_iter().flatten().any(|(_, it)| it.wire_id == *wire_id)
        };
        let removed: BTreeSet<_> = frameworks
            .filter(|wire_id| {
                state.framework_by_wire_id(wire_id).is_none() && !is_lingering(wire_id)
            })
            .cloned()
            .collect();
        for framework in removed {
            let number = draft.state().cluster.events;
            let directive = Directive::ShutdownFramework { framework, number };
            draft.say(Effect::Agent { to: agent, session: self.session, directive });
        }
        // Sent after the shutdowns, so that reconciliation does not name tasks that are being shut down.
        let reported: BTreeSet<_> = self
            .tasks
            .iter()
            .filter_map(|report| key(draft.state(), &report.framework, &report.task))
            .collect();
        for directive in outstanding::missing(draft.state(), agent, &reported, self.last_launch) {
            draft.say(Effect::Agent { to: agent, session: self.session, directive });
        }
        // The agent will send no further update of a terminal task that it has discarded.
        let tasks = draft.state().agents.get(&agent).map_or_default(|it| it.tasks.clone());
        for key in tasks.iter().filter(|key| !reported.contains(*key)) {
            send_terminal_update(draft, key);
        }
    }
}

/// Rejects an agent whose offers would not fit into a journal entry. Operations are limited to a much smaller size, so
/// a registered agent can re-register with somewhat more resources.
fn check_size(total: &Resources) -> Result<(), Rejection> {
    let (bytes, max) = (total.bytes(), 2 * AGENT_BYTES_MAX);
    if bytes <= max {
        return Ok(());
    }
    let fault = format!("the agent's resources take {bytes} bytes to describe; the limit is {max}");
    Err(Rejection::Invalid(fault.into()))
}

pub(super) fn key(state: &State, framework: &Arc<str>, task: &TaskId) -> Option<TaskKey> {
    let framework = *state.framework_ids.get(framework)?;
    Some(TaskKey { framework, task: task.clone() })
}

/// Returns whether the agent re-registers from a different machine. An address that is only the hostname is not
/// compared.
fn has_moved(agent: &Agent, description: &Description) -> bool {
    let (known, now) = (agent.machine(), description.machine());
    let by_address = known.ip.parse::<IpAddr>().is_ok() && known.ip != now.ip;
    known.hostname != now.hostname || (by_address && !description.capabilities.has(RELOCATES))
}
