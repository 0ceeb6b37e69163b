//! Applies the events that change services, their groups and their instances.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::OrdMap;
use statemachine::{TaskId, Time};

use super::deployments::queued;
use crate::model::{
    Images, Instance, InstanceTask, Path, Scale, Scaling, Service, Spec, State, Uuid, VERSIONS_MAX,
    Version,
};

impl State {
    pub(super) fn service_mut(&mut self, id: &Path) -> Option<&mut Service> {
        self.services.get_mut(id).map(Arc::make_mut)
    }

    pub(super) fn instance_mut(&mut self, service: &Path, id: Uuid) -> Option<&mut Instance> {
        self.service_mut(service)?.instances.get_mut(&id).map(Arc::make_mut)
    }

    pub(super) fn task_mut(
        &mut self,
        service: &Path,
        id: Uuid,
        task: &TaskId,
    ) -> Option<&mut InstanceTask> {
        self.instance_mut(service, id)?.tasks.iter_mut().find(|it| it.id == *task)
    }

    pub(super) fn remove_instance(&mut self, service: &Path, id: Uuid) -> Option<Arc<Instance>> {
        let removed = self.service_mut(service)?.instances.remove(&id)?;
        self.unindex_tasks(&removed.tasks);
        self.stateful.remove(&id);
        Some(removed)
    }

    pub(super) fn unindex_tasks(&mut self, tasks: &[InstanceTask]) {
        for task in tasks {
            self.owners.remove(&task.id);
        }
    }

    /// Creates the groups that are missing, and sets their version.
    pub(super) fn touch_groups(&mut self, groups: impl Iterator<Item = Path>, version: Time) {
        for group in groups {
            self.groups.entry(group).or_default().version = version;
        }
    }

    pub(super) fn delete_group(&mut self, group: &Path, version: Time) {
        let nested: Vec<Path> = self.groups_in(group).map(|(id, _)| id.clone()).collect();
        for id in nested.iter().chain([group]) {
            self.groups.remove(id);
        }
        self.touch_groups(group.ancestors(), version);
    }

    pub(super) fn define(
        &mut self,
        id: &Path,
        deployment: Uuid,
        spec: Option<&Arc<Spec>>,
        scale: Scale,
        restarted_at: Time,
    ) -> Option<()> {
        let (at, author) =
            self.deployments.get(&deployment).map(|it| (it.version, it.author.clone()))?;
        let before = self.services.get(id).cloned();
        let previous = before.as_ref().map(|service| &service.current);
        let spec = spec.or(previous.map(|version| &version.spec))?.clone();
        let kept = previous.filter(|it| {
            it.spec.fingerprint == spec.fingerprint && it.restarted_at == restarted_at
        });
        let changed_at = kept.map_or(at, |it| it.changed_at);
        let scaled_at = kept.filter(|it| it.defined_scale() == scale).map_or(at, |it| it.scaled_at);
        let current = Arc::new(Version {
            at,
            spec,
            scale,
            changed_at,
            scaled_at,
            restarted_at,
            author,
            images: Images::default(),
            defined_count: None,
        });
        let mut service = match &before {
            Some(before) => {
                self.count_ports(before, false);
                let backoff = before.backoff.filter(|_| kept.is_some());
                Service { current, backoff, is_removed: false, ..Service::clone(before) }
            }
            None => new_service(id, current, deployment),
        };
        service.versions.insert(at, service.current.clone());
        service.failed_update = None;
        if previous.is_some_and(|it| {
            it.spec.lifecycle != service.current.spec.lifecycle || it.scale != scale
        }) {
            service.scaling.limit = None;
        }
        if service.current.spec.lifecycle.keeps_containers {
            service.dormant.get_or_insert_default();
        }
        prune_versions(&mut service);
        self.archive.remove(id);
        self.labels.insert((id.dns_label(), id.clone()));
        self.count_ports(&service, true);
        self.services.insert(id.clone(), Arc::new(service));
        self.touch_groups(id.ancestors(), at);
        Some(())
    }
}

fn new_service(id: &Path, current: Arc<Version>, deployment: Uuid) -> Service {
    Service {
        id: id.clone(),
        current,
        versions: OrdMap::new(),
        target: None,
        stable: None,
        rollout: Some(queued(deployment)),
        is_removed: false,
        instances: OrdMap::new(),
        backoff: None,
        last_failure: None,
        crashes: None,
        owner: None,
        keeps_volumes: false,
        failed_update: None,
        exits: None,
        dormant: None,
        ports: OrdMap::new(),
        has_newer_data: false,
        trial: None,
        scaling: Scaling::default(),
        refusals: OrdMap::new(),
        shutdowns: OrdMap::new(),
    }
}

fn prune_versions(service: &mut Service) {
    let excess = service.versions.len().saturating_sub(VERSIONS_MAX);
    if excess == 0 {
        return;
    }
    let mut used: BTreeSet<Time> = service.instances.values().map(|it| it.version).collect();
    used.extend(service.target.into_iter().chain(service.stable));
    used.extend(service.rollout.and_then(|rollout| rollout.previous));
    let oldest = service.versions.keys().take(excess).filter(|at| !used.contains(at));
    for at in oldest.copied().collect::<Vec<_>>() {
        service.versions.remove(&at);
    }
}

pub(super) fn record_health(
    task: &mut InstanceTask,
    at: Time,
    is_healthy: bool,
    cause: Option<&Arc<str>>,
) {
    let health = task.health.get_or_insert_default();
    if is_healthy {
        health.failures = 0;
        health.first_success.get_or_insert(at);
        health.last_success = Some(at);
    } else {
        health.failures = health.failures.saturating_add(1);
        health.last_failure = Some(at);
        health.cause = cause.cloned();
    }
}
