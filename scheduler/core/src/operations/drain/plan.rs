//! Predicts what a drain does from now on, and rejects one that would leave a service down.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use platform_state::backups::{Transfer, Volume};
use statemachine::AgentId;
use statemachine::agent::DrainWithConsent;
use statemachine::resources::Resources;

use crate::drain::{Departure, Treatment, departures};
use crate::host::View;
use crate::members::crowd_on;
use crate::model::operations::{Drain, Effect, HostData, Plan};
use crate::model::{Path, Scale, Service, State, Workload};
use crate::operations::host::data::{check_named, only_copies};
use crate::placement::{Demand, Requirement, Source, available, explain, simulate};
use crate::preemption::select;
use crate::services::keeps_containers;
use crate::volumes::majorities::concentrations;
use crate::volumes::transfers::plan_move;
use crate::volumes::units::{Part, Unit, units};

/// What remains of a drain.
#[derive(Debug)]
pub(super) struct Forecast {
    pub(super) plan: Plan,
    /// The moves that have not started, in order.
    pub(super) moves: Vec<Transfer>,
    /// The services that mount a volume which moves.
    pub(super) users: BTreeSet<Path>,
}

/// Returns the active transfer of a unit's volumes.
pub(super) fn transfer_of<'a>(state: &'a State, unit: &Unit) -> Option<(u64, &'a Arc<Transfer>)> {
    let volumes: Vec<Volume> = unit.parts.iter().flat_map(Part::volumes).collect();
    state.platform.backups.active().find(|(_, it)| volumes.iter().any(|own| it.has(own)))
}

/// Returns the remaining effects of a drain, or why it cannot complete.
pub(super) fn forecast(drain: &Drain, state: &State, view: View<'_>) -> Result<Forecast, String> {
    let mut cluster = view.cluster.clone();
    if let Some(agent) = cluster.agents.get_mut(&drain.agent) {
        Arc::make_mut(agent).deactivated = true;
    }
    let mut planner = Planner {
        drain,
        state: state.clone(),
        view: View { cluster: &cluster, ..view },
        pools: BTreeMap::new(),
        effects: BTreeSet::new(),
        obstacles: Vec::new(),
    };
    let (moves, users) = planner.plan_volumes();
    for departure in departures(state, view, drain.agent) {
        let service = match &departure.workload {
            Workload::Service(id) => state.service(id).filter(|_| !users.contains(id)),
            Workload::Job(name) => {
                let is_limited = drain.options.max_grace_ns.is_some();
                let effect = if is_limited { Effect::JobInterrupted } else { Effect::JobAwaited };
                planner.effects.insert(effect(name.clone()));
                None
            }
        };
        if let Some(service) = service {
            check_set(drain, state, service, departure.treatment)?;
            planner.plan_service(service, &departure);
        }
    }
    let Planner { mut effects, obstacles, .. } = planner;
    if !obstacles.is_empty() {
        return Err(format!(
            "{}. To stop its services anyway, run `mesolith agent drain --stop-services`",
            obstacles.join("; ")
        ));
    }
    if drain.options.mark_gone {
        let mut lost = only_copies(state, view, drain.agent);
        lost.retain(|data| {
            !matches!(data, HostData::Volume(name) if effects.contains(&Effect::VolumeMoved(name.clone())))
        });
        check_named(&lost, &drain.discarded)?;
        effects.extend(lost.into_iter().map(Effect::DataLost));
    }
    effects.extend(drain.inspection().given_up(state, view).into_iter().map(Effect::DataLost));
    // They can launch tasks on the agent until its volumes have moved.
    let has_frameworks = view.cluster.frameworks.keys().any(|id| Some(*id) != state.framework);
    effects.extend(has_frameworks.then_some(Effect::TasksKilled));
    effects.extend(asked_frameworks(view.cluster, drain.agent));
    effects.extend(drain.options.mark_gone.then_some(Effect::AgentRemoved));
    Ok(Forecast { plan: Plan { effects: effects.into_iter().collect() }, moves, users })
}

/// Announces the frameworks whose consent the drain would wait for now.
fn asked_frameworks(cluster: &statemachine::State, agent: AgentId) -> impl Iterator<Item = Effect> {
    let agent = cluster.agents.get(&agent).into_iter();
    agent.flat_map(|agent| DrainWithConsent::frameworks(cluster, agent)).filter_map(|id| {
        let framework = cluster.frameworks.get(&id)?;
        let namespace = framework.tenant()?.namespace.clone();
        Some(Effect::FrameworkAsked { id: framework.wire_id.clone(), namespace })
    })
}

/// Rejects a drain that would leave more members of a set stopped than its rule allows, and so wait forever.
fn check_set(
    drain: &Drain,
    state: &State,
    service: &Service,
    treatment: Treatment,
) -> Result<(), String> {
    let waits = treatment == Treatment::Stop && drain.options.max_grace_ns.is_none();
    match crowd_on(state, service, drain.agent).filter(|_| waits && drain.options.stops_services) {
        None => Ok(()),
        Some(count) => Err(format!(
            "the host has {count} members of the set of {}, which could lose its quorum; move them by a drain \
             without --stop-services, or stop them anyway with --max-grace-period",
            service.id
        )),
    }
}

struct Planner<'a> {
    drain: &'a Drain,
    /// It includes the planned moves, so that each choice of a target sees the earlier ones.
    state: State,
    /// The agent is deactivated in it.
    view: View<'a>,
    /// The resources that the planned instances leave on other agents.
    pools: BTreeMap<AgentId, Resources>,
    effects: BTreeSet<Effect>,
    obstacles: Vec<String>,
}

impl Planner<'_> {
    /// Returns the moves, and the services that they restart.
    fn plan_volumes(&mut self) -> (Vec<Transfer>, BTreeSet<Path>) {
        let (options, all) = (self.drain.options, units(&self.state, self.view.cluster));
        let (mut moves, mut users) = (Vec::new(), BTreeSet::new());
        for unit in all.iter().filter(|unit| unit.agent() == Some(self.drain.agent)) {
            let is_foreign = unit.parts.iter().any(|part| part.owner.is_empty());
            let stays = options.stops_services || is_foreign && !options.leaves_no_volume;
            let effect = if stays { Effect::VolumeLeft } else { Effect::VolumeMoved };
            let data =
                unit.parts.iter().filter(|part| !(part.is_marker() || stays && options.mark_gone));
            self.effects.extend(
                data.flat_map(Part::volumes).map(|volume| effect(volume.describe().into())),
            );
            if stays {
                continue;
            }
            for workload in unit.users.keys() {
                if let Workload::Service(id) = workload {
                    users.insert(id.clone());
                    let runs = self.state.service(id).is_some_and(|it| !it.current.runs_nothing());
                    self.effects.extend(runs.then(|| Effect::Restarted(id.clone())));
                }
            }
            if transfer_of(&self.state, unit).is_none() {
                match plan_move(&self.state, self.view, &all, unit) {
                    Ok(transfer) => {
                        self.assume(unit, &transfer, moves.len());
                        moves.push(transfer);
                    }
                    Err(cause) => self.obstacles.push(cause),
                }
            }
        }
        self.plan_majorities(&all);
        (moves, users)
    }

    /// Announces each host that receives a member from the agent, and that the majority of its set then depends on.
    fn plan_majorities(&mut self, all: &[Unit]) {
        let source = self.drain.agent;
        for found in concentrations(&self.state, all) {
            if found.agent != source
                && !self.drain.options.stops_services
                && found.members.iter().any(|position| all[*position].agent() == Some(source))
                && let Some(agent) = self.view.cluster.agents.get(&found.agent)
            {
                self.effects.insert(Effect::MembersColocated {
                    set: found.set,
                    host: agent.description.hostname.clone(),
                    count: found.members.len(),
                    size: found.size,
                });
            }
        }
    }

    /// Counts a planned move, and the instances that follow it, against its target.
    fn assume(&mut self, unit: &Unit, transfer: &Transfer, position: usize) {
        let number = u64::MAX - position as u64;
        self.state.platform.backups.transfers.insert(number, Arc::new(transfer.clone()));
        let Some(target) = transfer.phase.target().and_then(|id| self.view.cluster.agents.get(&id))
        else {
            return;
        };
        let pool = self.pools.entry(target.id).or_insert_with(|| available(target));
        for (_, spec) in unit.users.iter().filter(|(it, _)| matches!(it, Workload::Service(_))) {
            if let Ok((_, rest)) = Source::Common(self.view.wire).take(&spec.needs, pool, 0) {
                *pool = rest;
            }
        }
    }

    /// Plans a service whose instances on the agent have no volume that moves.
    fn plan_service(&mut self, service: &Service, departure: &Departure) {
        let (id, stops) = (service.id.clone(), self.drain.options.stops_services);
        let version = service.target().unwrap_or(&service.current);
        let is_unkept = service.needs_replicas()
            && keeps_containers(self.view, self.drain.agent)
            && service.instances.values().any(|instance| {
                instance.agent == self.drain.agent
                    && instance.replica.is_none()
                    && !instance.is_stopped()
            });
        if is_unkept && !stops {
            return self.obstacles.push(format!(
                "it would delete any anonymous volumes of {id}, whose containers are not kept yet; see the agent's log"
            ));
        }
        let (placed, cause) = match (departure.treatment, version.scale) {
            (Treatment::StopLast, _) | (_, Scale::PerAgent) => {
                self.effects.insert(Effect::StoppedLast(id));
                return;
            }
            (Treatment::Stop, _) => (0, Some("its data cannot leave the host".to_owned())),
            _ => self.place(service, departure),
        };
        let Some(cause) = cause else {
            let surges = departure.treatment == Treatment::Replace;
            self.effects.insert(if surges { Effect::Replaced(id) } else { Effect::Restarted(id) });
            return;
        };
        let remaining = departure.serving_elsewhere + placed;
        let is_allowed = departure.treatment == Treatment::Replace
            && remaining >= minimum_healthy(service).max(1);
        if stops || is_allowed {
            let effect = if remaining == 0 { Effect::Offline } else { Effect::Reduced };
            self.effects.insert(effect(id));
        } else {
            self.obstacles.push(format!("{id} cannot run on another host: {cause}"));
        }
    }

    /// Returns the number of replacements that fit, and why the others do not.
    fn place(&mut self, service: &Service, departure: &Departure) -> (usize, Option<String>) {
        let (state, agent) = (&self.state, self.drain.agent);
        let version = service.target().unwrap_or(&service.current);
        let (spec, workload) = (&version.spec, Workload::Service(service.id.clone()));
        let staying = service.instances.values().filter(|instance| {
            instance.agent != agent && instance.stopping.is_none() && !instance.is_stopped()
        });
        // An earlier drain may have launched replacements already.
        let count = desired(service).saturating_sub(staying.count()).min(departure.count);
        let mut demand = Demand::new(spec.needs.clone(), spec.priority, count);
        (demand.workload, demand.is_replacement) = (Some(workload.clone()), true);
        demand.requirements = Requirement::of(spec);
        demand.require_network(state, &spec.template);
        for peer in service.instances.values().filter(|it| !service.is_outdated(it, version)) {
            let is_leaving = peer.agent == agent || peer.stopping.is_some();
            demand.spread.add(self.view, &spec.needs, peer.agent, is_leaving);
        }
        // An instance that may stop first frees the quota for its replacement.
        let mut cluster = self.view.cluster.clone();
        if departure.treatment == Treatment::Restart || minimum_healthy(service) < desired(service)
        {
            cluster.quotas.clear();
        }
        let view = View { cluster: &cluster, ..self.view };
        let placed = simulate(state, view, &mut demand, &mut self.pools);
        if demand.is_empty() {
            return (placed, None);
        }
        for (id, pool) in &self.pools {
            if let Some(agent) = cluster.agents.get_mut(id).map(Arc::make_mut) {
                agent.used = agent.total.without(pool);
            }
        }
        let view = View { cluster: &cluster, ..self.view };
        let evictions = select(state, view, &workload, &demand, demand.count);
        let placed = placed + evictions.iter().map(|eviction| eviction.instances).sum::<usize>();
        (placed, (placed < count).then(|| explain(state, view, &demand).to_string()))
    }
}

fn desired(service: &Service) -> usize {
    match service.target().unwrap_or(&service.current).scale {
        Scale::Count(count) => count as usize,
        Scale::PerAgent => 0,
    }
}

/// Returns the number of healthy instances that a drain must leave.
fn minimum_healthy(service: &Service) -> usize {
    service.target().unwrap_or(&service.current).spec.update.limits(desired(service), false).0
}
