//! Chooses the agent that [prepares](task_preparation) the replacement of an instance, and names the prepared tasks.

use std::sync::Arc;

use platform_state::backups::{Phase, Source};
use statemachine::agent::Agent;
use statemachine::{AgentId, TaskId};

use crate::host::View;
use crate::model::{ActionKind, Instance, Scale, Service, Spec, State, Version};
use crate::placement::{Requirement, copies_when_empty, is_eligible};
use crate::template::Container;
use crate::volumes::site;
use crate::volumes::users::reservations;

/// Separates the id of a running task from the position of a container in its replacement.
const SEPARATOR: &str = ".next";

/// Returns the id under which a container of an instance's replacement is prepared. No such task is launched.
pub(crate) fn prepared_task(replaced: &Instance, position: usize) -> Option<TaskId> {
    Some(format!("{}{SEPARATOR}{position}", replaced.tasks.first()?.id).into())
}

/// Reverses [`prepared_task`].
pub(crate) fn replaced_by<'a>(
    state: &'a State,
    task: &str,
) -> Option<(&'a Service, &'a Instance, usize)> {
    let (running, position) = task.rsplit_once(SEPARATOR)?;
    let (service, instance) = state.instance_of(&running.into())?;
    Some((service, instance, position.parse().ok()?))
}

/// Returns the service and the version that a running deployment replaces a service's instances with. A removed service
/// has a successor if it is renamed: the deployment creates another writer of its exclusive volume.
pub(crate) fn successor<'a>(
    state: &'a State,
    service: &'a Service,
) -> Option<(&'a Service, &'a Arc<Version>)> {
    if !service.is_removed {
        return Some((service, service.active_rollout().and(service.target())?));
    }
    let deployment = state.deployments.get(&service.rollout?.deployment)?;
    let old = &service.current.spec;
    if !old.is_exclusive || deployment.rollback_of.is_some() {
        return None;
    }
    let created = deployment.actions().filter(|action| action.kind == ActionKind::Start);
    let heir = created.filter_map(|action| state.service(&action.service)).find(|new| {
        let spec = &new.current.spec;
        !new.current.runs_nothing()
            && !spec.lifecycle.step
            && spec
                .template
                .group_volumes()
                .any(|volume| volume.exclusive && old.template.is_exclusive_on(volume))
    })?;
    Some((heir, &heir.current))
}

/// Returns the agent on which an instance's replacement is expected: its own, unless another suits `target` better.
pub(super) fn preparer<'a>(
    (state, view): (&State, View<'a>),
    target: &Version,
    instance: &Instance,
) -> Option<&'a Agent> {
    let (agents, spec) = (&view.cluster.agents, &target.spec);
    let own = agents.get(&instance.agent).map(AsRef::as_ref);
    let suits = |agent: &&Agent| {
        is_eligible(view, &spec.needs.constraints, agent)
            && copies_when_empty(view, &spec.needs, agent) > 0
    };
    if target.scale == Scale::PerAgent {
        return own.filter(suits);
    }
    if spec.needs.is_stateful() && instance.reservation.is_some() {
        return own;
    }
    let (requirements, site) = (Requirement::of(spec), site(state, view, spec));
    let is_candidate = |agent: &&Agent| {
        suits(agent) && site.as_ref().is_none_or(|site| site.objection(agent.id).is_none())
    };
    let drawbacks = |agent: &&Agent| {
        let is_lacking = !requirements.iter().all(|requirement| requirement.is_met(agent));
        [is_lacking, !agent.is_active(), state.faults.contains_key(&agent.id)]
    };
    let own = own.filter(is_candidate);
    if instance.passes_data_to(target) {
        return own;
    }
    own.filter(|own| drawbacks(own) == [false; 3]).or_else(|| {
        let others = agents.values().map(AsRef::as_ref).filter(is_candidate);
        own.into_iter().chain(others).min_by_key(drawbacks)
    })
}

/// Returns the definition of a prepared task, if a running deployment, a move or a lease lets this agent prepare it.
pub fn prepared_on<'a>(
    (state, view): (&'a State, View<'_>),
    agent: AgentId,
    task: &str,
) -> Option<(&'a Spec, &'a Container)> {
    let (service, instance, position) = replaced_by(state, task)?;
    let is_moved = state.platform.backups.active().any(|(_, it)| {
        it.phase == Phase::Copying(agent)
            && matches!(it.source, Source::Agent(_))
            && reservations(state, service, instance).any(|labels| it.includes(labels))
    });
    if is_moved {
        let spec = &service.target().unwrap_or(&service.current).spec;
        return Some((spec, spec.template.containers.get(position)?));
    }
    let mut leases = state.platform.failover.leases_of(service.id.as_str());
    if !service.is_removed && leases.any(|(_, lease)| lease.successor == Some(agent)) {
        let spec = &*service.current.spec;
        return Some((spec, spec.template.containers.get(position)?));
    }
    let (_, target) = successor(state, service)?;
    // Only the agent's own report stands behind an adopted instance.
    let is_due =
        !instance.is_adopted && (service.is_removed || service.is_outdated(instance, target));
    preparer((state, view), target, instance).filter(|chosen| is_due && chosen.id == agent)?;
    Some((&target.spec, target.spec.template.containers.get(position)?))
}
