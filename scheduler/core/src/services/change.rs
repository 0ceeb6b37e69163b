//! Validates changes to services, and turns them into deployments.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use statemachine::Time;

use super::autoscale::kept_scale;
use super::command::{Change, Decision, Definition, Rejection, Reply, Treatment};
use super::exits::has_stopped;
use super::handover::{Named, yielded};
use super::images::inherited;
use super::names::check_name;
use super::order::depths;
use super::routes::claim_hosts;
use super::stop::{find, stop};
use super::versions::restored_scale;
use super::volumes::{check_change, discard_retained};
use crate::event::{Event, apply};
use crate::model::{
    Action, ActionKind, Deployment, Instance, Outcome, Path, Scale, Service, Spec, State,
    StopCause, Uuid, Version,
};
use crate::stored::is_retranslated_as;
use crate::template::Restart;

/// The maximum number of services, and of groups.
pub const SERVICES_MAX: usize = 100_000;
/// The maximum number of instances of one service.
pub const INSTANCES_MAX: u32 = 100_000;
/// The maximum size of the definitions in one change, which must fit into one journal entry.
pub const CHANGE_BYTES_MAX: usize = 16 << 20;
/// The maximum number of dependencies of a service or group.
pub const DEPENDENCIES_MAX: usize = 1000;
/// An upper estimate of what the events of one service or group add to its definition.
const EVENT_BYTES: usize = 1024;

pub(super) fn deploy(
    state: &State,
    now: Time,
    seed: u64,
    change: &Change,
) -> Result<Decision, Rejection> {
    for (group, dependencies) in &change.groups {
        // The group may be empty, and would then reject every service that is created in it.
        if group.ancestors().chain([group.clone()]).any(|it| dependencies.contains(&it)) {
            return Err(invalid(
                group,
                "dependencies",
                format!("form a cycle: {group} -> {group}"),
            ));
        }
    }
    let cancellations = super::releases::interference(state, change)?;
    let mut decision = Builder::new(state, now, seed).change(change)?;
    decision.events.extend(cancellations);
    Ok(decision)
}

/// Ends a deployment with `outcome`, and starts one that restores the earlier versions. The services that it
/// created are deleted only if `deletes_new` or if they took the place of a restored one. They keep their volumes.
pub(crate) fn reverse(
    state: &State,
    now: Time,
    seed: u64,
    deployment: &Deployment,
    deletes_new: bool,
    outcome: impl FnOnce(Uuid) -> Outcome,
) -> Result<Decision, Rejection> {
    let mut builder = Builder::new(state, now, seed);
    let removals = deployment.actions().filter(|action| action.kind == ActionKind::Stop);
    let restored: Vec<_> = removals.filter_map(|action| action.previous.as_ref()).collect();
    let is_rival = |service: &Arc<Service>| {
        service.current.spec.is_compose()
            && deployment.actions().any(|action| Named::of(service).displaces(state, action))
            || service.current.spec.template.group_volumes().any(|volume| {
                volume.exclusive
                    && restored.iter().any(|old| old.spec.template.is_exclusive_on(volume))
            })
    };
    for action in deployment.actions() {
        let existing = state.services.get(&action.service);
        // After a deletion, another deployment may have reused the name.
        if existing.is_some_and(|it| it.rollout.is_none_or(|it| it.deployment != deployment.id)) {
            continue;
        }
        let was_deployed = |version: &&Arc<Version>| match existing.filter(|it| !it.is_removed) {
            Some(service) => !is_unproven(service),
            None => {
                !is_ordered(&version.spec) || has_rolled_out(state, &action.service, version.at)
            }
        };
        match action.previous.as_ref().filter(was_deployed) {
            Some(it) => {
                let scale = existing.map_or(it.scale, |service| restored_scale(service, it));
                builder.define(&action.service, &it.spec, scale, it.restarted_at, Some(it.at))?;
            }
            None if deletes_new || existing.is_some_and(is_rival) => {
                builder.delete(&action.service, true);
            }
            None => {}
        }
    }
    let ended = Event::DeploymentEnded { deployment: deployment.id, outcome: outcome(builder.id) };
    builder.finish(Some(deployment.id), None, vec![ended])
}

fn is_ordered(spec: &Spec) -> bool {
    spec.lifecycle.step || !spec.lifecycle.waits_for.is_empty()
}

/// Returns whether all versions of a service may still wait for a step. A rollback runs none, so it cannot restore them.
fn is_unproven(service: &Service) -> bool {
    service.stable.is_none() && is_ordered(&service.current.spec)
}

/// Returns whether a deployment has finished a version of a removed service, or that is no longer on record.
fn has_rolled_out(state: &State, id: &Path, version: Time) -> bool {
    let later = || state.finished.iter().filter(|it| it.version >= version);
    later().all(|it| it.version != version)
        || later().filter(|it| !it.pending.contains(id)).any(|deployment| {
            let mut started = deployment.steps.iter().take(deployment.started_steps).flatten();
            started.any(|it| it.service == *id && it.kind != ActionKind::Stop)
        })
}

/// Assembles one deployment.
struct Builder<'a> {
    state: &'a State,
    now: Time,
    id: Uuid,
    version: Time,
    actions: BTreeMap<Path, Action>,
    /// The changes to services and groups.
    events: Vec<Event>,
    bytes: usize,
    /// The number of actions that only make a service keep its containers.
    upgrades: usize,
}

impl<'a> Builder<'a> {
    fn new(state: &'a State, now: Time, seed: u64) -> Self {
        let version = now.max(state.version.after_ms(1));
        let (actions, events) = (BTreeMap::new(), Vec::new());
        Self {
            state,
            now,
            id: Uuid::new(seed, version),
            version,
            actions,
            events,
            bytes: 0,
            upgrades: 0,
        }
    }

    fn change(mut self, change: &Change) -> Result<Decision, Rejection> {
        let (state, version) = (self.state, self.version);
        for id in &change.deleted {
            if change.archives && change.keeps_volumes && !is_unproven(find(state, id)?) {
                let (service, deployment) = (id.clone(), self.id);
                self.events.push(Event::ServiceArchived { service, deployment });
            }
            self.delete(&find(state, id)?.id, change.keeps_volumes);
        }
        for group in &change.deleted_groups {
            state
                .services_in(group)
                .for_each(|service| self.delete(&service.id, change.keeps_volumes));
            self.events.push(Event::GroupDeleted { group: group.clone(), version });
        }
        for (group, dependencies) in change.groups.iter().cloned() {
            if dependencies.len() > DEPENDENCIES_MAX {
                let cause = format!("must be at most {DEPENDENCIES_MAX}");
                return Err(invalid(&group, "dependencies", cause));
            }
            self.bytes += dependencies.iter().map(|it| it.as_str().len() + 2).sum::<usize>();
            self.events.push(Event::GroupDefined { group, version, dependencies });
        }
        let mut ids = BTreeSet::new();
        for definition in &change.services {
            let id = &definition.id;
            if !ids.insert(id) || self.actions.contains_key(id) {
                return Err(invalid(id, "id", "occurs more than once in the request"));
            }
            self.redefine(definition)?;
        }
        self.repeat_steps(change)?;
        for (id, treatment) in &change.treatments {
            self.treat(id, *treatment);
        }
        self.events.extend(stop(state, self.now, &change.stopped, StopCause::Surplus)?);
        let services = self.actions.keys().filter_map(|id| state.services.get(id));
        let locks: BTreeSet<Uuid> =
            services.filter_map(|it| Some(it.rollout?.deployment)).collect();
        if !locks.is_empty() && !change.force {
            return Err(Rejection::Locked(locks.into_iter().collect()));
        }
        let outcome = Outcome::Superseded(self.id);
        let ended = |deployment| Event::DeploymentEnded { deployment, outcome: outcome.clone() };
        self.finish(change.undoes, Some(change), locks.into_iter().map(ended).collect())
    }

    /// Records in the replicas of a service what this deployment's restart means for them.
    fn treat(&mut self, id: &Path, treatment: Treatment) {
        let Some(service) = self.state.services.get(id) else { return };
        for (instance, mut replica) in service.replicas() {
            match treatment {
                Treatment::Keep if service.keeps_container(instance, service.working_version()) => {
                    replica.restarted_at = self.version;
                }
                Treatment::Renew => replica.renewed_at = Some(self.version),
                Treatment::Keep | Treatment::Signal(_) => continue,
            }
            self.events.push(Event::ReplicaChanged {
                service: id.clone(),
                instance: instance.id,
                replica,
            });
        }
    }

    /// Adds the unchanged steps of a change that has any other effect, such as a new database for a migration.
    fn repeat_steps(&mut self, change: &Change) -> Result<(), Rejection> {
        if self.actions.len() == self.upgrades && change.dropped.is_empty()
            || change.undoes.is_some()
        {
            return Ok(());
        }
        for it in change.services.iter().filter(|it| it.spec.lifecycle.step) {
            let known = self.state.service(&it.id).filter(|_| !self.actions.contains_key(&it.id));
            if let Some(restarted_at) = known.map(|it| it.current.restarted_at) {
                self.define(&it.id, &it.spec, it.scale, restarted_at, it.restores)?;
            }
        }
        Ok(())
    }

    /// Adds a definition, unless the service already runs it.
    fn redefine(
        &mut self,
        Definition { id, spec, scale, restart, restores }: &Definition,
    ) -> Result<(), Rejection> {
        let existing = self.state.services.get(id);
        let is_upgrade = existing.is_some_and(|old| {
            old.current.spec != *spec && is_retranslated_as(&old.current.spec, spec)
        });
        let is_deployed = |it: &Arc<Service>| {
            !it.is_removed
                && it.stable == Some(it.current.at)
                && (it.current.spec == *spec || is_upgrade)
                && it.current.scale == kept_scale(Some(it), spec, *scale)
                && !has_stopped(it)
                && restores
                    .and_then(|at| {
                        it.versions.get(&at).or_else(|| self.state.released_version(id, at))
                    })
                    .is_none_or(|restored| !restored.images.conflicts_with(&it.current.images))
                && it.instances.values().all(|it| !it.is_adopted || it.is_stopped())
        };
        if !restart && existing.is_some_and(is_deployed) {
            // Another release's translation of the same file is no reason to run a step again.
            if !is_upgrade || spec.lifecycle.step {
                return Ok(());
            }
            self.upgrades += 1;
        }
        let earlier = existing.map_or(Time(0), |it| it.current.restarted_at);
        self.define(id, spec, *scale, if *restart { self.version } else { earlier }, *restores)
    }

    fn define(
        &mut self,
        id: &Path,
        spec: &Arc<Spec>,
        scale: Scale,
        restarted_at: Time,
        restores: Option<Time>,
    ) -> Result<(), Rejection> {
        let existing = self.state.services.get(id);
        let scale = kept_scale(existing.map(AsRef::as_ref), spec, scale);
        let archived = self.state.archive.get(id).filter(|it| Some(it.version.at) == restores);
        let images = existing.map(|it| inherited(it, spec, restarted_at, restores));
        let images = images.or(archived.map(|it| it.version.images.clone())).unwrap_or_default();
        let released =
            restores.filter(|at| existing.is_none_or(|service| !service.versions.contains_key(at)));
        let images = released
            .and_then(|at| self.state.released_version(id, at))
            .map_or(images, |version| version.images.clone());
        check_definition(id, spec, scale, existing.map(AsRef::as_ref))?;
        let is_outdated = |service: &Service, it: &Instance| {
            it.is_adopted
                || it.version < restarted_at
                || service.version_of(it).spec.fingerprint != spec.fingerprint
                || service.version_of(it).images.conflicts_with(&images)
        };
        let kind = match self.state.service(id) {
            None => ActionKind::Start,
            Some(service) if service.instances.values().any(|it| is_outdated(service, it)) => {
                ActionKind::Restart
            }
            Some(service) if spec.lifecycle.step || has_stopped(service) => ActionKind::Restart,
            Some(_) => ActionKind::Scale,
        };
        let action = Action { service: id.clone(), service_kind: spec.kind, kind, previous: None };
        self.actions.insert(id.clone(), action);
        let spec = existing.is_none_or(|it| it.current.spec != *spec).then(|| spec.clone());
        self.bytes += spec.as_ref().map_or(0, |spec| spec.bytes());
        let (service, deployment) = (id.clone(), self.id);
        self.events.push(Event::ServiceDefined { service, deployment, spec, scale, restarted_at });
        if !images.is_empty() {
            self.bytes +=
                images.0.iter().map(|(name, digest)| name.len() + digest.len()).sum::<usize>();
            let (service, version) = (id.clone(), self.version);
            self.events.push(Event::ImagesPinned { service, version, images });
        }
        Ok(())
    }

    fn delete(&mut self, id: &Path, keeps_volumes: bool) {
        let Some(service) = self.state.service(id) else { return };
        let (service_kind, kind) = (service.current.spec.kind, ActionKind::Stop);
        let action = Action { service: id.clone(), service_kind, kind, previous: None };
        if self.actions.insert(id.clone(), action).is_none() {
            if !keeps_volumes {
                self.events.extend(discard_retained(self.state, service));
            }
            let keeps_volumes = keeps_volumes && service.current.spec.needs.is_stateful();
            let (service, version) = (id.clone(), self.version);
            self.events.push(Event::ServiceDeleted { service, version, keeps_volumes });
        }
    }

    /// Orders the actions. `ended` ends the deployments whose services this one takes over. The reversal of a running
    /// deployment has no `request`.
    fn finish(
        self,
        rollback_of: Option<Uuid>,
        request: Option<&Change>,
        ended: Vec<Event>,
    ) -> Result<Decision, Rejection> {
        let Self { state, now, id, version, actions, events, bytes, upgrades: _ } = self;
        if bytes + events.len() * EVENT_BYTES > CHANGE_BYTES_MAX {
            let cause =
                "the change is too large for one journal entry; split it into several requests";
            return Err(Rejection::Conflict(cause.into()));
        }
        let started = |steps| Event::DeploymentStarted {
            deployment: id,
            version,
            steps,
            rollback_of,
            author: None,
        };
        let mut after = state.clone();
        [started(Vec::new())].iter().chain(&events).for_each(|event| apply(&mut after, now, event));
        if after.services.len() > SERVICES_MAX.max(state.services.len())
            || after.groups.len() > SERVICES_MAX.max(state.groups.len())
        {
            return Err(Rejection::Conflict(format!(
                "the cluster can have at most {SERVICES_MAX} services, and as many groups"
            )));
        }
        let groups = events.iter().filter_map(|event| match event {
            Event::GroupDefined { group, .. } => Some(group),
            _ => None,
        });
        let changed: Vec<&Path> = actions.keys().chain(groups).collect();
        changed.iter().try_for_each(|id| check_tree(&after, id))?;
        if let Some(request) = request {
            for service in request.dropped.iter().cloned() {
                apply(
                    &mut after,
                    now,
                    &Event::ServiceDeleted { service, version, keeps_volumes: true },
                );
            }
            actions.keys().try_for_each(|id| check_name(state, &after, id))?;
            actions
                .keys()
                .try_for_each(|id| super::names::check_network_names(state, &after, id))?;
            actions
                .keys()
                .try_for_each(|id| super::names::check_ingress_ports(state, &after, id))?;
        }
        // The rollback of a running deployment must not fail. If another service has taken a route meanwhile, the ingress serves only one.
        let claims = claim_hosts(state, &mut after, now, actions.keys());
        let claims = if request.is_some() { claims? } else { claims.unwrap_or_default() };
        if let Some(release) =
            request.filter(|request| request.is_release && request.undoes.is_none())
        {
            release.services.iter().try_for_each(|service| check_addresses(&after, &service.id))?;
        }
        let depths = depths(&after, changed.iter().copied()).map_err(|cycle| {
            let names: Vec<&str> = cycle.iter().map(Path::as_str).collect();
            let id = changed.iter().copied().find(|id| cycle.contains(id)).unwrap_or(&cycle[0]);
            invalid(id, "dependencies", format!("form a cycle: {}", names.join(" -> ")))
        })?;
        let mut steps: BTreeMap<Option<usize>, Vec<Action>> = BTreeMap::new();
        for (service, action) in &actions {
            let depth = depths.get(service).filter(|_| action.kind != ActionKind::Stop);
            steps.entry(depth.copied()).or_default().push(action.clone());
        }
        let started = started(steps.into_values().collect());
        let events = [started].into_iter().chain(ended).chain(events).chain(claims).collect();
        Ok(Decision { events, reply: Reply::Deployment { id, version } })
    }
}

fn invalid(id: &Path, field: &'static str, cause: impl Into<String>) -> Rejection {
    Rejection::Invalid { id: id.clone(), field, cause: cause.into() }
}

/// Rejects a release after which another service would still serve an address of this one.
fn check_addresses(after: &State, id: &Path) -> Result<(), Rejection> {
    let Some((address, holder)) =
        after.service(id).and_then(|service| yielded(after, service).pop())
    else {
        return Ok(());
    };
    let cause = format!(
        "{holder} still has {}; `up --remove-orphans` removes a service that the files lack",
        address.describe()
    );
    Err(invalid(id, "network", cause))
}

fn check_definition(
    id: &Path,
    spec: &Spec,
    scale: Scale,
    existing: Option<&Service>,
) -> Result<(), Rejection> {
    let needs = &spec.needs;
    match scale {
        Scale::Count(count) if count > INSTANCES_MAX => {
            return Err(invalid(id, "instances", format!("must be at most {INSTANCES_MAX}")));
        }
        Scale::Count(2..) | Scale::PerAgent if spec.is_exclusive => {
            return Err(invalid(
                id,
                "instances",
                "must be at most 1, because its volume has one writer; if the program allows several, mark the mount as `shared`",
            ));
        }
        Scale::PerAgent if needs.is_stateful() || spec.template.has_group_volumes() => {
            return Err(invalid(
                id,
                "volumes",
                "a per-agent service cannot have persistent volumes",
            ));
        }
        Scale::PerAgent if spec.template.network.joined().is_some() => {
            return Err(invalid(
                id,
                "network",
                "a per-agent service cannot join another's network",
            ));
        }
        Scale::PerAgent if spec.lifecycle.restart != Restart::Always => {
            return Err(invalid(id, "lifecycle", "a per-agent service always restarts"));
        }
        _ => {}
    }
    let Some(existing) = existing else { return Ok(()) };
    if existing.current.spec.kind != spec.kind {
        return Err(invalid(id, "id", "an app and a pod cannot have the same id"));
    }
    if existing.instances.is_empty() {
        return Ok(());
    }
    check_change(&existing.current.spec.needs, needs)
        .map_err(|(field, cause)| invalid(id, field, cause))
}

/// Checks that no path names both a service and a group with members.
fn check_tree(state: &State, id: &Path) -> Result<(), Rejection> {
    let is_service = state.service(id).is_some();
    if !is_service && !state.groups.contains_key(id) {
        return Ok(());
    }
    if let Some(other) = id.ancestors().find(|it| state.service(it).is_some()) {
        return Err(invalid(id, "id", format!("{other} is a service, and cannot contain others")));
    }
    if is_service && (id.is_root() || state.services_in(id).next().is_some()) {
        return Err(invalid(id, "id", "is the id of a group"));
    }
    Ok(())
}
