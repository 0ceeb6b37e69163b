//! Lists the tasks that a draining agent waits for.

use statemachine::AgentId;

use crate::drain::{Departure, Treatment, departures};
use crate::host::View;
use crate::model::{State, Workload};
use crate::operations::wait::Wait;

/// Lists what keeps an agent from being drained, whether an operation or `DRAIN_AGENT` has started its drain.
pub fn draining_waits(state: &State, view: View<'_>, agent: AgentId) -> Vec<Wait> {
    let Some(agent) = view.cluster.agents.get(&agent).filter(|agent| agent.is_draining()) else {
        return Vec::new();
    };
    let wait = |Departure { workload, count, treatment, reason, .. }: Departure| match workload {
        Workload::Job(name) => Wait::Job { name, count },
        Workload::Service(service) if treatment == Treatment::Replace => {
            Wait::Replacements { service, count, reason }
        }
        Workload::Service(service) => Wait::Instances { service, count },
    };
    let mut waits: Vec<Wait> = departures(state, view, agent.id).into_iter().map(wait).collect();
    let foreign = agent.tasks.iter().filter(|key| Some(key.framework) != state.framework);
    let (ended, active): (Vec<_>, Vec<_>) = foreign
        .filter_map(|key| view.cluster.tasks.get(key))
        .partition(|task| task.state.is_terminal());
    waits.extend((!active.is_empty()).then_some(Wait::Tasks(active.len())));
    waits.extend(ended.into_iter().filter_map(|task| {
        let framework = view.cluster.frameworks.get(&task.key.framework)?.wire_id.clone();
        Some(Wait::Acknowledgement { framework, task: task.key.task.clone() })
    }));
    let host = agent.description.hostname.clone();
    waits.extend((!agent.connection.is_connected()).then_some(Wait::Agent(host)));
    waits
}
