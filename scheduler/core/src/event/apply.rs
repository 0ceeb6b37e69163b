//! Applies events to the scheduler's state. It cannot fail, and does not read the cluster's state.

use std::sync::Arc;

use statemachine::Time;

use super::lifecycle::start_rollout;
use super::services::record_health;
use super::{Event, replicas};
use crate::model::{EVICTIONS_MAX, Eviction, Phase, Release, State, TOMBSTONES_MAX, Tombstone};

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
                self.service_mut(service)?.record_failure(failure);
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
                service.trial = None;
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
            Event::OperationStarted { operation } => self.operations.start(operation),
            Event::OperationAdvanced { number, work, .. } => {
                self.operations.advance(*number, at, work)?;
            }
            Event::OperationEnded { number, verdict, .. } => {
                self.operations.end(*number, at, verdict)?;
            }
            Event::InventoryRecorded { agent, inventory } => self.set_inventory(*agent, inventory),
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
                let service = self.service_mut(service)?;
                service.has_newer_data = true;
                Arc::make_mut(service.trial.as_mut()?).data_users.clear();
            }
            Event::UpdateObserved { service, evidence } => {
                let trial = self.service_mut(service)?.trial.get_or_insert_default();
                Arc::make_mut(trial).add(at, evidence);
            }
            Event::InstanceReady { service, instance } => {
                self.instance_mut(service, *instance)?.ready_at = Some(at);
            }
            Event::InstanceContactChanged { service, instance, silence } => {
                self.instance_mut(service, *instance)?.silence = *silence;
            }
            Event::StopRefusalChanged { service, task, refusal } => {
                let refusals = &mut self.service_mut(service)?.refusals;
                refusals.remove(task);
                refusals.insert(task.clone(), refusal.clone()?);
            }
            Event::HostShutdownChanged { service, agent, shutdown } => {
                let shutdowns = &mut self.service_mut(service)?.shutdowns;
                shutdowns.remove(agent);
                shutdowns.insert(*agent, (*shutdown)?);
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
                self.generations.remove(instance);
            }
            Event::TombstoneRecorded { instance, labels, home } => {
                let tombstone = Tombstone { labels: labels.clone(), home: home.clone(), at };
                self.tombstones.insert(*instance, tombstone);
                if self.tombstones.len() > TOMBSTONES_MAX {
                    let oldest = *self.tombstones.iter().min_by_key(|(_, it)| it.at)?.0;
                    self.tombstones.remove(&oldest);
                }
            }
            Event::LaunchCountKept { launches } => self.kept_launch_count = Some(*launches),
            Event::InstanceIndexed { service, instance, index } => {
                self.instance_mut(service, *instance)?.index = Some(*index);
            }
            Event::InstanceDetached { service, instance } => {
                self.remove_instance(service, *instance)?;
            }
            Event::VolumesRetained { retained } => {
                self.retained.insert(retained.id, retained.clone());
                if !retained.is_discarded {
                    self.tombstones.remove(&retained.id);
                }
            }
            Event::VolumeCopyReported { instance, volume, agent, generation } => {
                let volumes = self.generations.entry(*instance).or_default();
                volumes.entry(volume.clone()).or_default().report(*agent, *generation, at);
            }
            Event::VolumeCopyAccepted { instance, volume, .. } => {
                self.generations.get_mut(instance)?.get_mut(volume)?.accept();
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
            Event::HostsAbandoned { at } => self.abandoned_at = Some(*at),
            Event::RestoreConfirmed {} => self.is_restore_unconfirmed = false,
            Event::StrayContactChanged { agent, absent } => {
                self.absent_strays.remove(agent);
                self.absent_strays.extend((!absent.is_empty()).then(|| (*agent, absent.clone())));
            }
            Event::EarlyRunAdopted { job, due } => {
                self.early_runs.insert((job.clone(), *due));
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
}
