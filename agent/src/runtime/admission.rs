//! Admission control: reserves checkpoint space before a launch or status update is accepted, because a failed
//! checkpoint write is fatal.

use std::collections::BTreeMap;

use agent_core::decide::{ContainerCall, ExecutorRequest, Input, Shortage};
use agent_core::state::State;
use agent_core::state::apply::framework_id;
use agent_model::keys::TaskKey;
use prost::Message;
use protocol::agents::to_agent;
use protocol::v1;

use crate::checkpoint::log::{Log, TASK_BYTES};

/// The owner of a share of the checkpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Holder<'a> {
    Framework(&'a str),
    /// All client containers together.
    Clients,
}

/// The checkpoint space that one input needs.
#[derive(Debug, Default)]
struct Demand<'a> {
    /// Unset for the agent's own data.
    holder: Option<Holder<'a>>,
    bytes: usize,
    /// New tasks, whose terminal updates need reserved space.
    tasks: usize,
}

/// Reserves space for a batch of inputs, and returns the shortage for each input that does not fit.
pub(crate) fn admit(inputs: &[Input], state: &State, log: &mut Log) -> Vec<Option<Shortage>> {
    log.reserve_space(0, 0);
    let mut held = BTreeMap::new();
    let admit = |input| {
        let Demand { holder, bytes, tasks } = demand(input, state)?;
        let (bytes, tasks) = (bytes as u64, tasks as u64);
        if let (Some(holder), Some(share)) = (holder, log.share_bytes()) {
            let held = held.entry(holder).or_insert_with(|| held_by(holder, state));
            let more = bytes + tasks * TASK_BYTES;
            if *held + more > share {
                return Some(Shortage::Share);
            }
            *held += more;
        }
        (!log.reserve_space(bytes, tasks)).then_some(Shortage::Disk)
    };
    inputs.iter().map(admit).collect()
}

fn demand<'a>(input: &'a Input, state: &State) -> Option<Demand<'a>> {
    match input {
        Input::Directive(message) => of_master(message, state),
        Input::ClientCall { call: ContainerCall::Launch { launch, .. }, .. } => {
            Some(Demand { holder: Some(Holder::Clients), bytes: launch.encoded_len(), tasks: 0 })
        }
        Input::Call { call, .. } => {
            let bytes = match &call.request {
                ExecutorRequest::Update(status) => status.encoded_len(),
                ExecutorRequest::Subscribe(subscribe, _) => {
                    subscribe.unacknowledged_updates.iter().map(Message::encoded_len).sum()
                }
                ExecutorRequest::Message(_) => return None,
            };
            let holder = Some(Holder::Framework(&call.executor.framework_id));
            Some(Demand { holder, bytes, tasks: 0 })
        }
        _ => None,
    }
}

fn of_master<'a>(message: &'a to_agent::Message, state: &State) -> Option<Demand<'a>> {
    use to_agent::Message as M;
    let id = |framework: &'a Option<v1::FrameworkInfo>| framework.as_ref().map_or("", framework_id);
    let (framework_id, bytes, tasks) = match message {
        M::Launch(launch) => {
            // A command task's nominal executor duplicates most of the task.
            let command = launch.task.as_ref().filter(|task| task.executor.is_none());
            let again = command.map_or(0, Message::encoded_len);
            (id(&launch.framework), launch.encoded_len() + again, 1)
        }
        M::LaunchGroup(launch) => (id(&launch.framework), launch.encoded_len(), launch.tasks.len()),
        M::FrameworkInfoChanged(changed) => (id(&changed.framework), changed.encoded_len(), 0),
        // These two produce terminal updates for tasks that the agent does not have.
        M::Reconcile(reconcile) => (reconcile.framework_id.as_str(), 0, reconcile.tasks.len()),
        M::Kill(kill) => {
            let (framework_id, task_id) = (kill.framework_id.clone(), kill.task_id.clone());
            if state.tasks.contains_key(&TaskKey { framework_id, task_id }) {
                return None;
            }
            (kill.framework_id.as_str(), 0, 1)
        }
        M::Resources(resources) => {
            return Some(Demand { bytes: resources.encoded_len(), ..Demand::default() });
        }
        _ => return None,
    };
    Some(Demand { holder: Some(Holder::Framework(framework_id)), bytes, tasks })
}

/// Returns the checkpoint bytes that a holder uses.
fn held_by(holder: Holder<'_>, state: &State) -> u64 {
    let Holder::Framework(id) = holder else {
        return state
            .client_containers
            .values()
            .map(|client| client.launch.encoded_len() as u64)
            .sum();
    };
    let executors = state.executors_of(id).map(|(_, executor)| executor.info.encoded_len());
    let tasks = state.tasks_of(id).map(|(_, task)| {
        let info = task.info.as_ref().map_or(0, |info| info.encoded_len());
        let statuses: usize = task.statuses.iter().map(|status| status.encoded_len()).sum();
        TASK_BYTES as usize + info + statuses + task.unacknowledged.bytes()
    });
    executors.chain(tasks).sum::<usize>() as u64
}
