//! Lists the tasks that a draining agent waits for.

use statemachine::{AgentId, FrameworkId};

use crate::drain::{Departure, Treatment, departures};
use crate::host::View;
use crate::members::may_belong;
use crate::model::{Service, State, Workload};
use crate::operations::wait::Wait;
use crate::services::status;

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
    waits.extend(turn_waits(state, view, agent.id));
    let holding = view.cluster.tasks_holding(agent);
    let foreign = holding.filter(|task| Some(task.key.framework) != state.framework);
    let (ended, active): (Vec<_>, Vec<_>) = foreign.partition(|task| task.state.is_terminal());
    let asked: Vec<_> =
        view.cluster.consents_on(agent.id).map(|(framework, _)| framework).collect();
    waits.extend(asked.iter().filter_map(|id| consent_wait(view.cluster, agent.id, *id)));
    let stopping = active
        .iter()
        .filter(|task| task.kill.is_some() || !asked.contains(&task.key.framework))
        .count();
    waits.extend((stopping > 0).then_some(Wait::Tasks(stopping)));
    waits.extend(ended.into_iter().filter_map(|task| {
        let framework = view.cluster.frameworks.get(&task.key.framework)?.wire_id.clone();
        Some(Wait::Acknowledgement { framework, task: task.key.task.clone() })
    }));
    let host = agent.description.hostname.clone();
    waits.extend((!agent.connection.is_connected()).then_some(Wait::Agent(host)));
    waits.extend(waits.is_empty().then_some(Wait::Remnants));
    waits
}

/// Returns the wait of an agent's drain for a framework, unless all its tasks there are being killed.
pub fn consent_wait(
    cluster: &statemachine::State,
    agent: AgentId,
    framework: FrameworkId,
) -> Option<Wait> {
    let consent = cluster.maintenance.consents.get(&(agent, framework))?;
    let spared = cluster.active_tasks_on(agent, framework).find(|task| task.kill.is_none())?;
    let framework = cluster.frameworks.get(&framework)?;
    Some(Wait::Consent {
        framework: framework.wire_id.clone(),
        namespace: framework.tenant()?.namespace.clone(),
        host: cluster.agents.get(&agent)?.description.hostname.clone(),
        task: spared.key.task.clone(),
        is_refused: consent.refused_at.is_some(),
    })
}

/// Lists the members on an agent that are due to stop, and wait for their sets.
pub(super) fn turn_waits(state: &State, view: View<'_>, agent: AgentId) -> Vec<Wait> {
    let members = state.services.values().filter(|service| {
        may_belong(service) && service.instances.values().any(|instance| instance.agent == agent)
    });
    let wait = |service: &Service| {
        Some(Wait::Turn { turn: status(state, view, service).turn?, service: service.id.clone() })
    };
    members.filter_map(|service| wait(service)).collect()
}
