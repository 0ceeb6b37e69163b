//! Reads from the scheduler's state which hosts a service waits for.

use std::collections::BTreeSet;
use std::sync::Arc;

use platform_state::conditions::{Code, Link};
use scheduler_core::model::{EndCause, Failure, Service};
use scheduler_core::placement::Site;
use scheduler_core::services::{DataHold, Hold, Status};
use scheduler_core::{State, View};
use statemachine::{AgentId, Time};

use super::findings::{Findings, Verdict};

/// How long a failure explains a missing instance.
const FAILURE_MS: u64 = 600_000;

/// Returns the recorded cause of a service's missing instances. `findings` has those of the hosts.
pub(super) fn of_shortage(
    (state, view): (&State, View<'_>),
    service: &Service,
    status: &Status,
    findings: &Findings,
) -> Option<Link> {
    let host_with = |code: Code, agent: AgentId| -> Option<Arc<str>> {
        let host = &view.cluster.agents.get(&agent)?.description.hostname;
        let key = code.key(host);
        let is_known = *findings.verdicts.get(&key)? != Verdict::Unknown;
        (is_known || state.platform.conditions.open.contains_key(&key)).then(|| host.clone())
    };
    let failure = standing_failure(service, view.now);
    let lost = failure.filter(|it| it.cause() == EndCause::Lost);
    let tied = tied_agents(service, status).into_iter().chain(lost.map(|it| it.agent));
    // A service that also fails by itself would lack instances with the host too.
    let mut tied = tied.filter(|_| failure.is_none() || lost.is_some());
    let absent = tied.find_map(|agent| host_with(Code::AGENT_DISCONNECTED, agent));
    absent.map(Link::AbsentHost).or_else(|| {
        let mut required = required_agents(status).into_iter();
        required.find_map(|agent| host_with(Code::AGENT_UNHEALTHY, agent)).map(Link::UnhealthyHost)
    })
}

/// Returns a recent failure of the current definition, if no instance has become ready since.
pub(super) fn standing_failure(service: &Service, now: Time) -> Option<&Failure> {
    let failure: &Failure = service.last_failure.as_ref()?;
    let stands = now.since_ms(failure.at) < FAILURE_MS
        && failure.version >= service.current.changed_at
        && service.instances.values().all(|it| it.ready_at <= Some(failure.at));
    stands.then_some(failure)
}

/// Lists the agents that have the instances of a service, or the data that it waits for.
pub(super) fn tied_agents(service: &Service, status: &Status) -> BTreeSet<AgentId> {
    service.instances.values().map(|it| it.agent).chain(data_agents(status)).collect()
}

/// Lists the only agents on which the missing instances of a service can start.
pub(super) fn required_agents(status: &Status) -> BTreeSet<AgentId> {
    let pinned = status.demand.iter().flat_map(|demand| &demand.pinned).map(|it| it.agent);
    data_agents(status).into_iter().chain(pinned).collect()
}

/// Lists the agents that have the data that a service waits for.
fn data_agents(status: &Status) -> BTreeSet<AgentId> {
    let mut agents = BTreeSet::<AgentId>::new();
    if let Some(demand) = &status.demand {
        agents.extend(&demand.homes);
        if let Some(Site::Agent { agent, .. }) = &demand.site {
            agents.insert(*agent);
        }
    }
    if let Some(Hold::Data(
        DataHold::Replica { agent, .. }
        | DataHold::Writer { agent, .. }
        | DataHold::Leased(agent)
        | DataHold::Home(Some(agent)),
    )) = status.hold
    {
        agents.insert(agent);
    }
    agents
}
