//! Applies events to the scheduler's state. It cannot fail, and does not read the cluster's state.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use statemachine::{TaskId, Time};

use super::lifecycle::{retarget, start_rollout};
use super::{Event, replicas};
use crate::model::{
    Action, Deployment, EVICTIONS_MAX, Eviction, FINISHED_DEPLOYMENTS_MAX, Images, Instance,
    InstanceTask, Outcome, Path, Phase, Release, Rollout, Scale, Scaling, Service, Spec, State,
    Uuid, VERSIONS_MAX, Version,
};

/// Applies one event that was decided at `at`. Leaders, followers, restarts and replay all use this function.
pub fn apply(state: &mut State, at: Time, event: &Event) {
    // An event about an object that does not exist changes nothing.
    let _ = state.try_apply(at, event);
}

impl State {
    #[expect(clippy::too_many_lines, reason = "one short arm per event")]
    fn try_apply(&mut self, at: Time, event: &Event) -> Option<()> {
        match event {
            Event::SchedulerRegistered { framework } => self.framework = Some(*framework),
            Event::Platform(event) => {
                self.note_platform_event(event);
                self.platform.apply(at, event);
            }
            Event::RequestCompleted { receipt } => self.receipts.push(receipt.clone()),
            Event::GroupDefined { group, version, dependencies } => {
                self.touch_groups(group.ancestors().chain([group.clone()]), *version);
                self.groups.get_mut(group)?.dependencies.clone_from(dependencies);
            }
            Event::GroupDeleted { group, version } => self.delete_group(group, *version),
            Event::ServiceDefined { service, deployment, spec, scale, restarted_at } => {
                self.define(service, *deployment, spec.as_ref(), *scale, *restarted_at)?;
            }
            Event::ServiceAutoscaled { service, step } => {
                super::scaling::apply_step(self.service_mut(service)?, at, *step);
            }
            Event::ScaleLimitChanged { service, limit } => {
                self.service_mut(service)?.scaling.limit.clone_from(limit);
            }
            Event::ImagesPinned { service, version, images } => {
                super::images::pin(self.service_mut(service)?, *version, images);
            }
            Event::ServiceDeleted { service, version, keeps_volumes } => {
                self.touch_groups(service.ancestors(), *version);
                let service = self.service_mut(service)?;
                (service.is_removed, service.keeps_volumes) = (true, *keeps_volumes);
            }
            Event::ServiceArchived { service, deployment } => {
                self.archive_service(service, *deployment)?;
            }
            Event::ExitsChanged { service, exits } => {
                self.service_mut(service)?.exits = Some(exits.clone());
            }
            Event::RolloutStarted { service, .. } => start_rollout(self.service_mut(service)?, at)?,
            Event::ServiceTerminated { service } => {
                let removed = self.services.remove(service)?;
                self.count_ports(&removed, false);
                self.labels.remove(&(service.dns_label(), service.clone()));
                self.deployment_mut(removed.rollout?.deployment)?.pending.remove(service);
            }
            Event::BackoffChanged { service, backoff } => {
                self.service_mut(service)?.backoff = *backoff;
            }
            Event::FailureRecorded { service, failure } => {
                self.service_mut(service)?.last_failure = Some(failure.clone());
            }
            Event::DeploymentStarted { deployment, version, steps, rollback_of, author } => {
                self.start_deployment(*deployment, *version, steps, *rollback_of);
                self.deployment_mut(*deployment)?.author.clone_from(author);
            }
            Event::DeploymentAdvanced { deployment } => self.advance(*deployment, at)?,
            Event::CanariesPromoted { service, .. } => {
                let rollout = self.service_mut(service)?.rollout.as_mut()?;
                (rollout.is_promoted, rollout.progress_at) = (true, at);
            }
            Event::RolloutProgressed { service, healthy, .. } => {
                let rollout = self.service_mut(service)?.rollout.as_mut()?;
                (rollout.healthy, rollout.progress_at) = (*healthy, at);
            }
            Event::RolloutFinished { deployment, service } => {
                self.deployment_mut(*deployment)?.pending.remove(service);
                let service = self.service_mut(service)?;
                (service.stable, service.has_newer_data) = (service.target, false);
                service.rollout.as_mut()?.phase = Phase::Done;
            }
            Event::DeploymentEnded { deployment, outcome } => {
                self.end_deployment(*deployment, at, outcome)?;
            }
            Event::ReleaseRequested { project, release, kind, request, author } => {
                self.add_release(
                    project,
                    crate::model::releases::Release::new(
                        *release,
                        at,
                        *kind,
                        request,
                        author.clone(),
                    ),
                );
            }
            Event::ReleaseSourceStored { project, release, source } => {
                self.store_source(project, *release, source)?;
            }
            Event::ReleaseAdvanced { project, release, stage, snapshot } => {
                self.advance_release(project, *release, at, stage, snapshot.as_ref())?;
            }
            Event::ReleasesDeleted { project } => self.delete_releases(project)?,
            Event::UpdateFailureChanged { service, failure } => {
                self.service_mut(service)?.failed_update.clone_from(failure);
            }
            Event::InstanceLaunched { service, instance }
            | Event::InstanceAdopted { service, instance } => {
                self.service_mut(service)?.instances.insert(instance.id, instance.clone());
                self.retained.remove(&instance.id);
                self.index_tasks(service, instance);
                replicas::resume(self.service_mut(service)?, instance.replica?.id)?;
            }
            Event::HealthReported { service, instance, task, is_healthy, cause } => {
                let task = self.task_mut(service, *instance, task)?;
                record_health(task, at, *is_healthy, cause.as_ref());
            }
            Event::PortsProbed { service, instance, ports } => {
                super::ports::probe(self.service_mut(service)?, *instance, ports, at)?;
            }
            Event::PortsWaived { service, instance } => {
                super::ports::waive(self.service_mut(service)?, *instance)?;
            }
            Event::UpdateReachedData { service } => {
                self.service_mut(service)?.has_newer_data = true;
            }
            Event::InstanceReady { service, instance } => {
                self.instance_mut(service, *instance)?.ready_at = Some(at);
            }
            Event::InstanceContactChanged { service, instance, silence } => {
                self.instance_mut(service, *instance)?.silence = *silence;
            }
            Event::InstanceWithdrawn { service, instance, stopping } => {
                self.instance_mut(service, *instance)?.stopping = Some(*stopping);
            }
            Event::InstanceTaskEnded { service, instance, task, state } => {
                self.task_mut(service, *instance, task)?.ended = Some(*state);
            }
            Event::InstanceStopped { service, instance } => {
                let tasks = std::mem::take(&mut self.instance_mut(service, *instance)?.tasks);
                self.unindex_tasks(&tasks);
            }
            Event::InstanceRemoved { service, instance } => {
                let removed = self.remove_instance(service, *instance)?;
                replicas::suspend(self.service_mut(service)?, &removed);
                let labels = removed.reservation.clone()?;
                self.releases.insert(removed.id, Release { agent: removed.agent, labels });
            }
            Event::ReplicaChanged { service, instance, replica } => {
                replicas::change(self.service_mut(service)?, *instance, *replica)?;
            }
            Event::ReplicaRestored { service, agent, replica } => {
                replicas::restore(self.service_mut(service)?, *agent, *replica)?;
            }
            Event::ReplicaReleased { service, replica, .. } => {
                replicas::take(self.service_mut(service)?, *replica)?;
            }
            Event::ReservationReleased { instance } => {
                self.releases.remove(instance);
                self.retained.remove(instance);
            }
            Event::InstanceIndexed { service, instance, index } => {
                self.instance_mut(service, *instance)?.index = Some(*index);
            }
            Event::InstanceDetached { service, instance } => {
                self.remove_instance(service, *instance)?;
            }
            Event::VolumesRetained { retained } => {
                self.retained.insert(retained.instance.id, retained.clone());
            }
            Event::OwnerAssigned { service, owner } => {
                self.service_mut(service)?.owner = Some(owner.clone());
            }
            Event::MoveStarted { service, instance, to } => {
                self.moves.insert(
                    service.clone(),
                    crate::model::Move { instance: *instance, to: *to, since: at },
                );
            }
            Event::MoveEnded { service, .. } => {
                self.moves.remove(service);
            }
            Event::RestoreDetected { at } => self.note_restore(*at),
            Event::RestoreConfirmationRequired {} => self.is_restore_unconfirmed = true,
            Event::RestoreConfirmed {} => self.is_restore_unconfirmed = false,
            Event::StrayContactChanged { agent, absent } => {
                self.absent_strays.remove(agent);
                self.absent_strays.extend((!absent.is_empty()).then(|| (*agent, absent.clone())));
            }
            Event::JobDefined { job, spec, next, author } => {
                self.define_job(job, at, spec, *next);
                self.job_mut(job)?.author.clone_from(author);
            }
            Event::JobDeleted { job } => self.delete_job(job)?,
            Event::JobTerminated { job } => self.terminate_job(job)?,
            Event::JobMarkedSuccessful { job, round } => {
                self.count_success(job, at, round.as_ref())?;
            }
            Event::SlotsSkipped { job, skip, next } => self.skip_slots(job, *skip, *next)?,
            Event::RunCreated { job, run, cause, due, arguments, next, input } => {
                self.create_run(job, (*run, *cause, *due), arguments.clone(), *next)?;
                self.give_input(job, *run, input.as_ref()?)?;
            }
            Event::RunStopped { job, run, outcome } => {
                self.run_mut(job, *run)?.stopping = Some(*outcome);
            }
            Event::RunScaled { job, run, parallelism } => {
                self.run_mut(job, *run)?.parallelism = Some(*parallelism);
            }
            Event::RunImageChanged { job, run, images, awaits } => {
                let run = self.run_mut(job, *run)?;
                (run.images, run.awaits_image) = (images.clone(), Some(*awaits));
            }
            Event::RunInterrupted { job, run } => self.interrupt(job, *run)?,
            Event::RunEnded { job, run, outcome } => self.end_run(job, *run, at, *outcome)?,
            Event::AttemptLaunched { job, run, attempt, .. } => {
                self.launch_attempt(job, *run, attempt)?;
            }
            Event::TaskSlotAdvanced { job, run, advance } => {
                self.advance_slot(job, *run, advance)?;
            }
            Event::TaskBorrowed { task, .. } => drop(self.borrowers.insert(task.clone())),
            Event::AttemptEvacuated { job, run, index, .. } => {
                self.run_mut(job, *run)?.running.get_mut(index)?.is_evacuated = true;
            }
            Event::AttemptEnded { job, run, index, end, .. } => {
                self.note_lost_end(job, (*run, *index), end);
                self.end_attempt(job, (*run, *index), end)?;
            }
            Event::PreemptibilitySet { role, priority } => {
                self.preemptible.remove(role);
                self.preemptible.insert(role.clone(), (*priority)?);
            }
            Event::TasksPreempted { eviction } => self.claim(eviction)?,
            Event::ClaimReleased { agent } => drop(self.claims.remove(agent)),
            Event::CapacityHeld { workload, hold } => {
                self.holds.insert(workload.clone(), hold.clone());
            }
            Event::CapacityReleased { workload } => drop(self.holds.remove(workload)),
            Event::GangTaskEnded { job, run, index, end, .. } => {
                self.run_mut(job, *run)?.gang_ends.push_back((*index, end.clone()));
            }
            Event::AgentHealthChanged { agent, fault } => {
                self.faults.remove(agent);
                self.faults.insert(*agent, fault.clone()?);
            }
            Event::ClusterTakenOver { agents } => self.take_over(at, agents),
            Event::ClusterHandedBack {} => self.hand_back(at),
            Event::AgentMarkApplied { agent_id } => {
                self.takeover.as_mut()?.agents.marks.remove(agent_id);
            }
        }
        Some(())
    }

    fn claim(&mut self, eviction: &Arc<Eviction>) -> Option<()> {
        self.claims.insert(eviction.agent, eviction.clone());
        self.evictions.push_back(eviction.clone());
        self.index_victims(eviction);
        let oldest =
            (self.evictions.len() > EVICTIONS_MAX).then(|| self.evictions.pop_front())??;
        for victim in &oldest.victims {
            if self.victims.get(&victim.task) == Some(&oldest) {
                self.victims.remove(&victim.task);
            }
        }
        Some(())
    }

    fn service_mut(&mut self, id: &Path) -> Option<&mut Service> {
        self.services.get_mut(id).map(Arc::make_mut)
    }

    fn deployment_mut(&mut self, id: Uuid) -> Option<&mut Deployment> {
        self.deployments.get_mut(&id).map(Arc::make_mut)
    }

    fn instance_mut(&mut self, service: &Path, id: Uuid) -> Option<&mut Instance> {
        self.service_mut(service)?.instances.get_mut(&id).map(Arc::make_mut)
    }

    fn task_mut(&mut self, service: &Path, id: Uuid, task: &TaskId) -> Option<&mut InstanceTask> {
        self.instance_mut(service, id)?.tasks.iter_mut().find(|it| it.id == *task)
    }

    fn remove_instance(&mut self, service: &Path, id: Uuid) -> Option<Arc<Instance>> {
        let removed = self.service_mut(service)?.instances.remove(&id)?;
        self.unindex_tasks(&removed.tasks);
        self.stateful.remove(&id);
        Some(removed)
    }

    fn unindex_tasks(&mut self, tasks: &[InstanceTask]) {
        for task in tasks {
            self.owners.remove(&task.id);
        }
    }

    /// Creates the groups that are missing, and sets their version.
    fn touch_groups(&mut self, groups: impl Iterator<Item = Path>, version: Time) {
        for group in groups {
            self.groups.entry(group).or_default().version = version;
        }
    }

    fn delete_group(&mut self, group: &Path, version: Time) {
        let nested: Vec<Path> = self.groups_in(group).map(|(id, _)| id.clone()).collect();
        for id in nested.iter().chain([group]) {
            self.groups.remove(id);
        }
        self.touch_groups(group.ancestors(), version);
    }

    fn define(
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

    fn start_deployment(
        &mut self,
        id: Uuid,
        version: Time,
        steps: &[Vec<Action>],
        rollback_of: Option<Uuid>,
    ) {
        let mut steps = steps.to_vec();
        for action in steps.iter_mut().flatten() {
            let Some(service) = self.service_mut(&action.service) else { continue };
            let stable = service.stable.and_then(|stable| service.versions.get(&stable));
            let previous = Some(stable.unwrap_or(&service.current)).filter(|_| !service.is_removed);
            action.previous = previous.cloned();
            service.rollout = Some(Rollout {
                previous: previous.map(|version| version.at),
                is_promoted: rollback_of.is_some(),
                ..queued(id)
            });
        }
        self.version = version;
        let deployment = Deployment {
            id,
            version,
            steps: Arc::new(steps),
            started_steps: 0,
            pending: OrdSet::new(),
            rollback_of,
            outcome: None,
            author: None,
        };
        self.deployments.insert(id, Arc::new(deployment));
    }

    fn advance(&mut self, id: Uuid, at: Time) -> Option<()> {
        let deployment = self.deployments.get(&id)?.clone();
        let mut pending = OrdSet::new();
        for action in deployment.steps.get(deployment.started_steps)? {
            let Some(service) = self.service_mut(&action.service) else { continue };
            if service.rollout.is_none_or(|it| it.deployment != id) {
                continue;
            }
            if service.is_removed || service.current.spec.lifecycle.waits_for.is_empty() {
                start_rollout(service, at);
            }
            pending.insert(action.service.clone());
        }
        let deployment = self.deployment_mut(id)?;
        deployment.started_steps += 1;
        deployment.pending = pending;
        Some(())
    }

    fn end_deployment(&mut self, id: Uuid, at: Time, outcome: &Outcome) -> Option<()> {
        let mut deployment = Arc::unwrap_or_clone(self.deployments.remove(&id)?);
        for action in Arc::make_mut(&mut deployment.steps).iter_mut().flatten() {
            action.previous = None;
            let Some(service) = self.service_mut(&action.service) else { continue };
            // A service that a successor has taken over switches its version when that one reaches it.
            let Some(rollout) = service.rollout.take_if(|it| it.deployment == id) else { continue };
            // One that still waited for its prerequisites keeps the version that had met them.
            let has_waited = rollout.phase == Phase::Queued
                && !service.current.spec.lifecycle.waits_for.is_empty();
            if !has_waited || service.is_new() {
                retarget(service);
            }
        }
        deployment.outcome = Some((at, outcome.clone()));
        self.finished.push_back(Arc::new(deployment));
        if self.finished.len() > FINISHED_DEPLOYMENTS_MAX {
            let oldest = self.finished.pop_front()?;
            self.prune_archive(&oldest);
        }
        Some(())
    }
}

fn queued(deployment: Uuid) -> Rollout {
    Rollout {
        deployment,
        phase: Phase::Queued,
        previous: None,
        is_promoted: false,
        healthy: 0,
        progress_at: Time(0),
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
        owner: None,
        keeps_volumes: false,
        failed_update: None,
        exits: None,
        dormant: None,
        ports: OrdMap::new(),
        has_newer_data: false,
        scaling: Scaling::default(),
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

fn record_health(task: &mut InstanceTask, at: Time, is_healthy: bool, cause: Option<&Arc<str>>) {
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
