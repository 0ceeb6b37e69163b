//! The rule that a host with the only copy of any data is removed only by a request that names that data.

use std::collections::BTreeSet;

use statemachine::AgentId;
use statemachine::agent::Agent;

use crate::host::View;
use crate::model::operations::{Discarded, HostData};
use crate::model::{Field, Job, Operator, Run, Scale, Service, State, Version};
use crate::services::Rejection;
use crate::volumes::targets::silent_agents;
use crate::volumes::transfers::{has_moved, is_connected};
use crate::volumes::units::{Purpose, units};

/// The maximum number of items that a rejection names.
const NAMED_MAX: usize = 20;

/// Returns whether an agent is connected, and its instances are in contact.
pub(in crate::operations) fn is_reachable(state: &State, view: View<'_>, agent: AgentId) -> bool {
    is_connected(view.cluster, agent) && !silent_agents(state).contains(&agent)
}

/// Returns whether a task of a job is running on an agent, or has run there for a retained run with a successful index.
fn has_results(job: &Job, agent: AgentId) -> bool {
    let has = |run: &Run| {
        run.running.values().any(|attempt| attempt.agent == agent)
            || run.succeeded > 0
                && (run.trail.agents().any(|own| own == agent)
                    || run.results.iter().any(|attempt| attempt.agent == agent))
    };
    job.active.values().chain(&job.history).any(|run| has(run))
        || job.archive.values().filter_map(|run| run.open()).any(|run| has(&run))
}

/// Returns whether a service has files on an agent that are in no volume. Running containers must be inspected instead.
fn has_files(state: &State, service: &Service, agent: AgentId) -> bool {
    let mut replicas = service.replicas().filter(|(instance, _)| instance.agent == agent);
    replicas.any(|(_, replica)| {
        service.current.spec.has_homes()
            || replica.is_rescued && replica.has_files()
            || replica.has_data && !state.retained.contains_key(&replica.id)
    })
}

/// Returns whether a service that runs on an agent, or is bound to it, writes to a path that only this host has. Marathon's
/// format cannot say whether a path is shared, and a per-agent service's files belong to their host.
fn has_host_paths(service: &Service, agent: &Agent) -> bool {
    let Version { spec, scale, .. } = &*service.current;
    let shared = || spec.template.containers.iter().flat_map(|container| &container.shared_paths);
    let is_bound = spec.needs.constraints.iter().any(|rule| {
        rule.field == Field::Hostname
            && matches!(&rule.operator, Operator::Is(name) if **name == *agent.description.hostname)
    });
    spec.template.written_host_paths().any(|path| shared().all(|own| own != path))
        && !spec.template.has_anchor()
        && spec.definition.is_empty()
        && *scale != Scale::PerAgent
        && (is_bound || service.instances.values().any(|instance| instance.agent == agent.id))
}

/// Lists the data that would be lost with an agent.
pub(in crate::operations) fn only_copies(
    state: &State,
    view: View<'_>,
    agent: AgentId,
) -> BTreeSet<HostData> {
    let all = units(state, view.cluster);
    let parts = all.iter().flat_map(|unit| &unit.parts);
    let volumes = parts
        .filter(|part| part.purpose != Purpose::Tmpfs)
        .flat_map(|part| {
            let has_other_owner = part.agent.is_some_and(|it| it != agent);
            let own = part.volumes_on(view.cluster, agent).into_iter();
            own.filter(move |it| {
                !(has_other_owner && has_moved(state, view.cluster, agent, it.id()))
            })
        })
        .map(|volume| HostData::Volume(volume.describe().into()));
    let copies = state.inventories.get(&agent).into_iter().flat_map(|known| &known.copies);
    let copies = copies.filter(|_| !crate::planted("KeptCopiesIgnored"));
    let jobs = state.jobs.values().filter(|job| !job.is_removed && has_results(job, agent));
    let services = state.services.values().filter(|own| !own.is_removed);
    let known = view.cluster.agents.get(&agent);
    let services = services.filter(|service| {
        has_files(state, service, agent) || known.is_some_and(|it| has_host_paths(service, it))
    });
    volumes
        .chain(copies.map(|(id, volume)| HostData::Copy { id: id.clone(), volume: volume.clone() }))
        .chain(jobs.map(|job| HostData::Results(job.name.clone())))
        .chain(services.map(|service| HostData::Files(service.id.clone())))
        .collect()
}

/// Rejects the loss of data that the request has not named.
pub(in crate::operations) fn check_named(
    lost: &BTreeSet<HostData>,
    discarded: &Discarded,
) -> Result<(), String> {
    let unnamed: Vec<&HostData> = lost.iter().filter(|data| !discarded.covers(data)).collect();
    if unnamed.is_empty() {
        return Ok(());
    }
    let (shown, rest) = unnamed.split_at(unnamed.len().min(NAMED_MAX));
    let listed: Vec<String> = shown.iter().map(ToString::to_string).collect();
    let more = if rest.is_empty() { String::new() } else { format!(" and {} more", rest.len()) };
    let flags: Vec<String> =
        shown.iter().map(|data| format!("--discard '{}'", data.name())).collect();
    let remedies: BTreeSet<&str> = unnamed.iter().map(|data| remedy(data)).collect();
    Err(format!(
        "the host has the only copy of {}{more}; {}, or give that data up with {}",
        listed.join(", "),
        Vec::from_iter(remedies).join(", "),
        flags.join(" ")
    ))
}

fn remedy(data: &HostData) -> &'static str {
    match data {
        HostData::Volume(_) => "move the volumes of services with `mesolith node drain`",
        HostData::Copy { .. } => "check kept copies with `mesolith backup copies`",
        HostData::Results(_) => "save results with `mesolith job fetch`",
        HostData::Files(_) => "copy the files out of the service's containers",
    }
}

/// Applies the rule to a call of Mesos's API, which cannot name data. The volumes of frameworks are lost as in Mesos, and
/// so is everything on an agent that is out of contact, unless the call drains it.
pub fn check_mesos_removal(
    state: &State,
    view: View<'_>,
    agent: AgentId,
    is_drain: bool,
) -> Result<(), Rejection> {
    if !is_drain && !is_reachable(state, view, agent) {
        return Ok(());
    }
    let mut lost = only_copies(state, view, agent);
    lost.retain(|data| !matches!(data, HostData::Volume(name) if !name.starts_with('/')));
    check_named(&lost, &Discarded::default())
        .map_err(|cause| Rejection::Conflict(format!("{cause} of `mesolith agent gone`")))
}
