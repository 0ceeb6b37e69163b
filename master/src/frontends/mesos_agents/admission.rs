//! Decides whether a Mesos agent is registered as usual or adopted.
//!
//! A Mesos agent reports no directive numbers, so its report is compared with the leader's working state. The agent is
//! authoritative: Mesos masters may have managed it since it last registered here.

use statemachine::adoption::{AdmitAgent, FrameworkInventory, Inventory};
use statemachine::agent::{Agent, Description, Register};
use statemachine::resources::Resources;
use statemachine::{
    AgentId, Command, Connection, EventNumber, ExecutorKey, FrameworkId, Rejection, State, TaskKey,
};

/// Completes the command that a Mesos agent's `Hello` was converted to. `term_start` is the last event before this
/// leader's election.
pub(super) fn plan(
    command: Command,
    state: &State,
    term_start: EventNumber,
) -> Result<Command, Rejection> {
    match command {
        Command::AdmitAgent(admit) => readmit(admit, state, term_start),
        // A new agent that retries may already have been sent launches.
        Command::RegisterAgent(register) => {
            Ok(Register { last_launch: state.cluster.events, ..register }.into())
        }
        other => Ok(other),
    }
}

/// Returns the dynamic reservations and persistent volumes, which are what a Mesos agent checkpoints.
pub(super) fn checkpointed(total: &Resources) -> Resources {
    total.converted().cloned().collect()
}

fn readmit(
    mut admit: AdmitAgent,
    state: &State,
    term_start: EventNumber,
) -> Result<Command, Rejection> {
    let id = state.parse_agent(&admit.wire_id);
    let mut inventory = admit.inventory.take().unwrap_or_default();
    // Any launch may have been received, so none is resent. The agent reconciles the tasks that it does not have.
    admit.register.last_launch = state.cluster.events;
    drop_ended_copies(state, id, &mut inventory);
    let mut fork = term_start;
    if let Some(agent) = id.and_then(|id| state.agents.get(&id)) {
        check_address(agent, &admit.register.description)?;
        let has_same_resources = checkpointed(&agent.total) == checkpointed(&inventory.resources);
        if has_same_resources && is_recorded(state, agent.id, &inventory) {
            if matches!(agent.connection, Connection::Awaited { .. }) {
                // This leader has had no session with the agent, so its own launches were never sent.
                admit.register.last_launch = term_start;
            }
            return Ok(Register { agent: id, ..*admit.register }.into());
        }
        if !has_same_resources {
            // An adoption fails the pending operations after the fork, and any of them may be missing.
            let pending = agent.operations.iter().filter_map(|key| state.operations.get(key));
            fork = pending.map(|it| EventNumber(it.directive.0 - 1)).fold(fork, EventNumber::min);
        }
        keep_launch_details(state, agent.id, &mut inventory);
    }
    // An agent is adopted only if its position is new and the term does not start at 0.
    (admit.position, admit.term_start) = (state.cluster.events, fork.max(EventNumber(1)));
    check_task_ids(state, id, &inventory, admit.term_start)?;
    Ok(AdmitAgent { inventory: Some(inventory), ..admit }.into())
}

/// Rejects a claim to the id of an agent at another address. The claim would replace its tasks and volumes.
fn check_address(agent: &Agent, claimed: &Description) -> Result<(), Rejection> {
    let known = &agent.description;
    if (&known.address, &known.hostname) == (&claimed.address, &claimed.hostname) {
        return Ok(());
    }
    let reason = format!("this id is registered from {} ({})", known.address, known.hostname);
    Err(Rejection::Invalid(reason.into()))
}

/// Returns the reported frameworks that the journal has and that were not removed.
fn active<'a>(
    state: &'a State,
    inventory: &'a Inventory,
) -> impl Iterator<Item = (FrameworkId, &'a FrameworkInventory)> {
    let reported = inventory.frameworks.iter();
    reported.filter_map(|(wire_id, it)| Some((state.framework_by_wire_id(wire_id)?.id, it)))
}

/// Checks whether the journal has every framework, executor and running task that the agent reports.
fn is_recorded(state: &State, agent: AgentId, inventory: &Inventory) -> bool {
    let has_all = |(framework, reported): (FrameworkId, &FrameworkInventory)| {
        let mut running = reported.tasks.iter().filter(|(_, it)| !it.state().is_terminal());
        let has_tasks = running.all(|(task, reported)| {
            state.tasks.get(&TaskKey { framework, task: task.clone() }).is_some_and(|known| {
                known.agent == agent
                    && known.resources == reported.resources
                    && !known.state.is_terminal()
            })
        });
        has_tasks
            && reported.executors.iter().all(|(executor, (_, reported))| {
                let key = ExecutorKey { agent, framework, executor: executor.clone() };
                state.executors.get(&key).is_some_and(|known| known.resources == reported.resources)
            })
    };
    inventory.frameworks.keys().all(|wire_id| state.framework_ids.contains_key(wire_id))
        && active(state, inventory).all(has_all)
}

/// Completes the reported tasks and executors from the journal, so that an adoption does not take them for new ones.
fn keep_launch_details(state: &State, agent: AgentId, inventory: &mut Inventory) {
    for (wire_id, reported) in &mut inventory.frameworks {
        let Some(framework) = state.framework_by_wire_id(wire_id).map(|it| it.id) else { continue };
        for (id, task) in &mut reported.tasks {
            if let Some(known) = state.tasks.get(&TaskKey { framework, task: id.clone() })
                && (known.agent, &known.resources) == (agent, &task.resources)
                && known.executor == task.executor
            {
                (task.payload, task.grouped) = (known.payload.clone(), known.grouped);
            }
        }
        for (id, (_, executor)) in &mut reported.executors {
            let key = ExecutorKey { agent, framework, executor: id.clone() };
            if let Some(known) = state.executors.get(&key)
                && known.resources == executor.resources
            {
                executor.payload = known.payload.clone();
            }
        }
    }
}

/// Omits the terminal tasks whose id is in use on another agent. They are reported until they are acknowledged.
fn drop_ended_copies(state: &State, agent: Option<AgentId>, inventory: &mut Inventory) {
    for (wire_id, reported) in &mut inventory.frameworks {
        let Some(framework) = state.framework_by_wire_id(wire_id).map(|it| it.id) else { continue };
        reported.tasks.retain(|id, task| {
            let known = state.tasks.get(&TaskKey { framework, task: id.clone() });
            !task.state().is_terminal() || known.is_none_or(|it| Some(it.agent) == agent)
        });
    }
}

/// Rejects a task that also runs on another agent. An adoption would kill one of the two, or stop tracking it.
fn check_task_ids(
    state: &State,
    agent: Option<AgentId>,
    inventory: &Inventory,
    fork: EventNumber,
) -> Result<(), Rejection> {
    let keys = active(state, inventory).flat_map(|(framework, reported)| {
        reported.tasks.keys().map(move |task| TaskKey { framework, task: task.clone() })
    });
    let is_connected = |id| state.agents.get(&id).is_some_and(|it| it.connection.is_connected());
    let duplicate = keys.filter_map(|key| state.tasks.get(&key)).find(|known| {
        Some(known.agent) != agent
            && !known.state.is_terminal()
            && (known.launched > fork || is_connected(known.agent))
    });
    let Some(known) = duplicate else { return Ok(()) };
    let (task, other) = (&known.key.task, state.agent_text(known.agent));
    Err(Rejection::Invalid(format!("task {task} also runs on agent {other}; stop one copy").into()))
}
