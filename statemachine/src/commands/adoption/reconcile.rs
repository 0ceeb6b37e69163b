//! Records the events that make the journal agree with an agent's inventory.
//!
//! Stale records are released before anything is adopted, because newer tasks may use the same resources.

use std::sync::Arc;

use bytes::Bytes;

use super::admit::AdmitAgent;
use crate::commands::agent::carry_over::convert;
use crate::commands::agent::register::Register;
use crate::commands::agent::terminate_tasks::{Termination, end_task, send_terminal_update};
use crate::commands::draft::{Decide, Draft, Reply};
use crate::commands::quota::set::rescind_quota_conflicts;
use crate::commands::task::reconcile::latest_status;
use crate::events::adoption::{AgentAdopted, ExecutorAdopted, FrameworkAdopted, TaskAdopted};
use crate::events::agent::drain::{AgentDraining, AgentReactivated};
use crate::events::task::status::{ExecutorEnded, TaskKillRequested};
use crate::model::allocation::state::exclusive;
use crate::model::effect::Directive;
use crate::model::framework::outcome::OperationRefused;
use crate::model::inventory::{FrameworkInventory, Inventory, TaskInventory};
use crate::model::state::State;
use crate::model::task::{Executor, Task};
use crate::types::id::{AgentId, EventNumber, ExecutorKey, FrameworkId, TaskKey};
use crate::types::rejection::Rejection;
use crate::types::status::{Reason, TaskState};
use crate::types::time::Time;

const TERMINATED: Termination = Termination {
    aware: (TaskState::Gone, Reason::RECONCILIATION),
    unaware: (TaskState::Lost, Reason::RECONCILIATION),
    message: "Task terminated after the backup from which the masters were restored",
};

const UNDELIVERED: Termination = Termination {
    aware: (TaskState::Dropped, Reason::AGENT_REREGISTERED),
    unaware: (TaskState::Lost, Reason::AGENT_REREGISTERED),
    message: "The offer was based on agent state from before the masters were restored",
};

/// The point where the agent's history and the journal diverged.
#[derive(Clone, Copy)]
pub(super) struct Fork {
    /// The last event that both have in common.
    pub(super) event: EventNumber,
    /// When the journal resumed. Requests from before this time may have been superseded.
    pub(super) restored_at: Time,
}

/// One adoption in progress.
pub(super) struct Reconciler<'a> {
    pub(super) admit: &'a AdmitAgent,
    pub(super) inventory: &'a Inventory,
    pub(super) fork: Fork,
}

/// The inventory's tasks that differ from the journal.
#[derive(Default)]
struct TaskPlan {
    adopted: Vec<TaskAdopted>,
    superseded: Vec<TaskKey>,
    /// Kills requested since the restore, which carry over to the adopted task.
    kills: Vec<TaskKillRequested>,
    /// Tasks that their framework has relaunched on another agent since the restore.
    duplicates: Vec<TaskKey>,
    has_new_launch: bool,
}

impl Reconciler<'_> {
    /// Adopts and registers the agent. On an error, the caller must roll the draft back.
    pub(super) fn run(&self, draft: &mut Draft<'_>, hello: &Register) -> Result<Reply, Rejection> {
        // A dismissal would kill the agent's tasks based on stale state.
        self.adopt(draft, hello).map(Reply::Registered).map_err(|cause| {
            Rejection::Invalid(format!("cannot adopt agent {}: {cause}", self.admit.wire_id).into())
        })
    }

    fn adopt(&self, draft: &mut Draft<'_>, hello: &Register) -> Result<AgentId, Rejection> {
        let total = convert(hello.description.resources.clone(), &self.inventory.resources)?;
        let id = match hello.agent.filter(|id| draft.state().agents.contains_key(id)) {
            Some(id) => id,
            None => hello.register_as(draft, &self.admit.wire_id, &self.inventory.resources)?,
        };
        self.adopt_frameworks(draft);
        self.end_missing(draft, id);
        let mut plan = self.plan_tasks(draft.state(), id);
        let agent = draft.state().agents[&id].clone();
        hello.settle_stopped(&agent, draft);
        let is_drain_stale = plan.has_new_launch
            && agent.drain.as_ref().is_some_and(|it| it.started_at < self.fork.restored_at);
        if is_drain_stale {
            draft.record(AgentReactivated { id });
        }
        let discarded = draft.state().operations_after(id, self.fork.event);
        let (position, fork) = (self.admit.position, self.fork.event);
        let superseded = std::mem::take(&mut plan.superseded);
        draft.record(AgentAdopted { id, total, position, fork, superseded });
        for operation in discarded {
            let (key, offer) = (operation.key.clone(), operation.offer);
            draft.record(OperationRefused { key, message: UNDELIVERED.message.into(), offer });
        }
        Register { agent: Some(id), ..hello.clone() }.decide(draft)?;
        self.adopt_executors(draft, id);
        plan.record(draft, id);
        check_capacity(draft.state(), id)?;
        rescind_quota_conflicts(draft);
        Ok(id)
    }

    fn adopt_frameworks(&self, draft: &mut Draft<'_>) {
        let context = draft.context();
        for (wire_id, framework) in &self.inventory.frameworks {
            if draft.state().framework_ids.contains_key(wire_id) {
                continue;
            }
            let minimum_ms = context.settings.framework_failover_minimum_ms;
            let timeout_ms = framework.description.failover_timeout_ms.max(minimum_ms);
            draft.record(FrameworkAdopted {
                id: FrameworkId(draft.state().cluster.frameworks),
                wire_id: wire_id.clone(),
                description: framework.description.clone(),
                until: context.now.after_ms(timeout_ms),
            });
        }
    }

    /// Returns the inventory's frameworks, except removed ones: registration shuts those down.
    fn frameworks(&self, state: &State) -> Vec<(FrameworkId, &FrameworkInventory)> {
        let all = self.inventory.frameworks.iter();
        all.filter_map(|(wire_id, it)| Some((state.framework_by_wire_id(wire_id)?.id, it)))
            .collect()
    }

    fn reported(&self, state: &State, framework: FrameworkId) -> Option<&FrameworkInventory> {
        self.inventory.frameworks.get(&state.frameworks.get(&framework)?.wire_id)
    }

    /// Terminates the journal's tasks and executors that the agent does not have.
    fn end_missing(&self, draft: &mut Draft<'_>, id: AgentId) {
        for key in &draft.state().agents[&id].tasks.clone() {
            let state = draft.state();
            let reported = self.reported(state, key.framework);
            if reported.is_some_and(|it| it.tasks.contains_key(&key.task)) {
                continue;
            }
            let task = &state.tasks[key];
            if task.state.is_terminal() {
                send_terminal_update(draft, key);
            } else if task.launched > self.fork.event {
                end_task(draft, key, &UNDELIVERED);
            } else {
                end_task(draft, key, &TERMINATED);
            }
        }
        let state = draft.state();
        let ended = state.executors_on(id).filter(|executor| !self.is_running(state, executor));
        for key in ended.map(|executor| executor.key.clone()).collect::<Vec<_>>() {
            draft.record(ExecutorEnded { key, status: -1 });
        }
    }

    fn is_running(&self, state: &State, known: &Executor) -> bool {
        let reported = self.reported(state, known.key.framework);
        let reported = reported.and_then(|it| it.executors.get(&known.key.executor));
        // An executor that outlived a shutdown from before the backup is a new one with the same id.
        known.shutdown.is_none_or(|number| number > self.fork.event)
            && reported.is_some_and(|(role, it)| {
                (role, &it.resources, &it.payload)
                    == (&known.role, &known.resources, &known.payload)
            })
    }

    fn adopt_executors(&self, draft: &mut Draft<'_>, agent: AgentId) {
        for (framework, reported) in self.frameworks(draft.state()) {
            for (executor, (role, new)) in reported.executors.clone() {
                let key = ExecutorKey { agent, framework, executor };
                if !draft.state().executors.contains_key(&key) {
                    draft.record(ExecutorAdopted { key, role, executor: new });
                }
            }
        }
    }

    fn plan_tasks(&self, state: &State, agent: AgentId) -> TaskPlan {
        let mut plan = TaskPlan::default();
        for (framework, reported) in self.frameworks(state) {
            for (id, task) in &reported.tasks {
                let key = TaskKey { framework, task: id.clone() };
                let known = state.tasks.get(&key);
                plan.add(TaskAdopted { key, agent, task: task.clone() }, known, self.fork);
            }
        }
        plan
    }
}

impl TaskPlan {
    fn add(&mut self, reported: TaskAdopted, known: Option<&Arc<Task>>, fork: Fork) {
        let Some(known) = known else {
            self.has_new_launch = true;
            return self.adopted.push(reported);
        };
        let (key, state) = (&reported.key, reported.task.state());
        let is_here = known.agent == reported.agent;
        if !is_here && known.launched > fork.event && !known.state.is_terminal() {
            return self.duplicates.extend((!state.is_terminal()).then(|| key.clone()));
        }
        let is_same = is_here && is_same_launch(known, &reported.task);
        let kill = known.kill.as_ref().filter(|kill| kill.at >= fork.restored_at);
        if is_same && known.state == state && known.kill.as_ref() == kill {
            return;
        }
        if let Some(kill) = kill.filter(|_| !state.is_terminal()) {
            self.kills.push(TaskKillRequested { key: key.clone(), policy: kill.policy.clone() });
        }
        self.has_new_launch |= !is_same;
        self.superseded.push(key.clone());
        self.adopted.push(reported);
    }

    fn record(self, draft: &mut Draft<'_>, id: AgentId) {
        let drain = draft.state().agents[&id].drain.clone().filter(|_| !self.adopted.is_empty());
        for adopted in self.adopted {
            let (key, is_terminal) = (adopted.key.clone(), adopted.task.state().is_terminal());
            draft.record(adopted);
            // Corrects a reconciliation that was answered before the agent reconnected.
            if !is_terminal {
                let state = draft.state();
                let message = latest_status(state, &state.tasks[&key], draft.context().now);
                draft.tell(key.framework, message);
            }
        }
        for kill in self.kills {
            draft.record(kill);
        }
        for TaskKey { framework, task } in self.duplicates {
            let policy = Bytes::new();
            draft.direct(id, Directive::Kill { framework, task, policy, max_grace_ns: None });
        }
        if let Some(drain) = drain {
            let (max_grace_ns, mark_gone) = (drain.max_grace_ns, drain.mark_gone);
            draft.record(AgentDraining { id, max_grace_ns, mark_gone });
        }
    }
}

fn is_same_launch(known: &Task, reported: &TaskInventory) -> bool {
    (&known.role, &known.resources, &known.executor, &known.payload)
        == (&reported.role, &reported.resources, &reported.executor, &reported.payload)
}

fn check_capacity(state: &State, id: AgentId) -> Result<(), Rejection> {
    let (total, used) = (&state.agents[&id].total, &state.agents[&id].used);
    let mut shared = used.iter().filter(|resource| resource.shared);
    if total.contains(&exclusive(used).cloned().collect())
        && shared.all(|volume| total.iter().any(|it| it == volume))
    {
        return Ok(());
    }
    let reason = format!("its resources {total} do not cover the resources in use: {used}");
    Err(Rejection::Invalid(reason.into()))
}
