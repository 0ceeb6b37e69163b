//! Replays one deployment and its rollback: what happened to the instances, and how many were serving.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use history::Moment;
use history::states::States;
use scheduler_core::model::{Deployment, Instance, Outcome, Path, Service, Uuid, Version};
use scheduler_core::services::is_serving;
use scheduler_core::{Event, Record};
use serde::Serialize;
use statemachine::{AgentId, Time};

use crate::request::Error;
use crate::store::Store;

/// The maximum number of entries that one request replays.
const ENTRIES_MAX: u64 = 200_000;
/// The maximum number of steps of instances. Failures have as many again.
const STEPS_MAX: usize = 2000;
const SAMPLES_MAX: usize = 10_000;
/// A version can be later than the entry that created it, because versions never repeat.
const VERSION_LEAD_MS: u64 = 5000;

/// The course of a deployment. Times are Unix milliseconds.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Rollout {
    /// The entry that started it, unless that is no longer retained.
    start: Option<u64>,
    /// Whether it and its rollback have ended.
    has_ended: bool,
    /// Whether a limit left steps or samples out.
    is_truncated: bool,
    steps: Vec<Step>,
    samples: Vec<Sample>,
}

#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Step {
    index: u64,
    time: u64,
    kind: &'static str,
    principal: Option<String>,
    deployment: Option<String>,
    service: Option<String>,
    task_ids: Vec<String>,
    host: Option<String>,
    /// Whether the instance runs the definition that is deployed.
    is_new: bool,
    message: Option<String>,
}

/// The instances of one service after an entry.
#[derive(Debug, Serialize)]
struct Sample {
    index: u64,
    time: u64,
    service: String,
    #[serde(flatten)]
    counts: Counts,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
struct Counts {
    /// Serving an earlier definition.
    old: usize,
    /// Serving the deployed definition.
    new: usize,
    /// Launched and not withdrawn, but not serving.
    starting: usize,
}

/// A service of the deployment.
struct Followed {
    /// `None` if the deployment removes the service.
    version: Option<Arc<Version>>,
    counts: Option<Counts>,
}

#[derive(Default)]
struct Recorder {
    rollout: Rollout,
    /// The deployment and its rollback, until they end.
    running: BTreeSet<Uuid>,
    services: BTreeMap<Path, Followed>,
    /// What the steps of each instance share, with the latest cause of a failed health check as the message.
    instances: BTreeMap<Uuid, Step>,
}

/// Replays the entries from the start of a deployment to the end of its rollback.
pub(crate) fn replay(store: &Store, deployment: &Deployment) -> Result<Rollout, Error> {
    let (journal, committed) = store.journal(Moment::Now)?;
    let first = journal.first_since(Time(deployment.version.0.saturating_sub(VERSION_LEAD_MS)))?;
    let before = Moment::Index(first.saturating_sub(1).min(committed));
    let mut states = match store.frame(before, u64::MAX) {
        Ok(frame) => frame.states(),
        Err(Error::NotFound(_)) => States::of(&journal, journal.oldest()?)?,
        Err(error) => return Err(error),
    };
    let mut recorder = Recorder::default();
    if let Some(known) = states.scheduler.deployment(deployment.id) {
        if known.outcome.is_some() {
            return Ok(Rollout { has_ended: true, ..Rollout::default() });
        }
        recorder.follow(&states, deployment);
    }
    let last = committed.min(states.index.saturating_add(ENTRIES_MAX));
    for entry in journal.decoded(states.index + 1..=last).with_records() {
        let (decoded, records) = entry?;
        states.apply(decoded.place.index, &decoded.batch, &records);
        recorder.add_entry(&states, &records, deployment);
        if recorder.rollout.has_ended {
            return Ok(recorder.rollout);
        }
    }
    recorder.rollout.is_truncated |= last < committed;
    Ok(recorder.rollout)
}

fn hostname(states: &States, agent: AgentId) -> Option<String> {
    states.cluster.agents.get(&agent).map(|it| it.description.hostname.to_string())
}

impl Followed {
    fn is_new(&self, service: &Service, instance: &Instance) -> bool {
        self.version.as_ref().is_some_and(|it| !service.is_outdated(instance, it))
    }

    fn count(&self, states: &States, service: &Service) -> Counts {
        let mut counts = Counts::default();
        for instance in service.instances.values() {
            match is_serving(&states.scheduler, &states.cluster, instance) {
                true if self.is_new(service, instance) => counts.new += 1,
                true => counts.old += 1,
                false if instance.stopping.is_none() && !instance.is_stopped() => {
                    counts.starting += 1;
                }
                false => {}
            }
        }
        counts
    }
}

impl Recorder {
    fn follow(&mut self, states: &States, deployment: &Deployment) {
        self.running.insert(deployment.id);
        for id in deployment.actions().map(|it| &it.service) {
            let service = states.scheduler.services.get(id);
            let version = service.filter(|it| !it.is_removed).map(|it| it.current.clone());
            self.services.insert(id.clone(), Followed { version, counts: None });
            for instance in service.into_iter().flat_map(|it| it.instances.values()) {
                self.learn(states, id, instance);
            }
            self.sample(states, id);
        }
    }

    fn learn(&mut self, states: &States, id: &Path, instance: &Instance) {
        let both = self.services.get(id).zip(states.scheduler.services.get(id));
        let step = Step {
            task_ids: instance.tasks.iter().map(|it| it.id.to_string()).collect(),
            host: hostname(states, instance.agent),
            is_new: both.is_some_and(|(followed, service)| followed.is_new(service, instance)),
            ..Step::default()
        };
        self.instances.insert(instance.id, step);
    }

    /// Records an entry that `states` includes.
    fn add_entry(&mut self, states: &States, records: &[Record], deployment: &Deployment) {
        let mut changed = BTreeSet::new();
        for (record, event) in records.iter().flat_map(|it| it.events.iter().map(move |e| (it, e)))
        {
            if matches!(event, Event::DeploymentStarted { deployment: id, .. } if *id == deployment.id)
            {
                self.rollout.start = Some(states.index);
                self.follow(states, deployment);
            }
            let step = match event.service() {
                Some(id) if self.services.contains_key(id) => {
                    changed.insert(id);
                    let step = self.step_of_service(states, id, event);
                    step.map(|it| Step { service: Some(id.to_string()), ..it })
                }
                Some(_) => None,
                None => self.step_of_deployment(deployment.id, event),
            };
            if let Some(step) = step {
                let principal = record.principal.as_ref().map(ToString::to_string);
                self.push(Step { index: states.index, time: states.time.0, principal, ..step });
            }
        }
        for id in changed {
            self.sample(states, id);
        }
        let has_started = self.rollout.start.is_some() || !self.services.is_empty();
        self.rollout.has_ended = has_started && self.running.is_empty();
    }

    fn step_of_deployment(&mut self, own: Uuid, event: &Event) -> Option<Step> {
        let (id, kind, message) = match event {
            Event::DeploymentStarted { deployment, .. } if *deployment == own => {
                (deployment, "started", None)
            }
            Event::DeploymentStarted { deployment, rollback_of, .. }
                if *rollback_of == Some(own) =>
            {
                self.running.insert(*deployment);
                (deployment, "rollback", None)
            }
            Event::DeploymentEnded { deployment, outcome, .. } => {
                self.running.take(deployment)?;
                match outcome {
                    Outcome::Succeeded => (deployment, "succeeded", None),
                    Outcome::Cancelled => (deployment, "cancelled", None),
                    Outcome::RolledBack(_) => (deployment, "rolled-back", None),
                    Outcome::Superseded(_) => (deployment, "superseded", None),
                    Outcome::Failed { cause, .. } => {
                        (deployment, "failed", Some(cause.to_string()))
                    }
                }
            }
            _ => return None,
        };
        Some(Step { kind, message, deployment: Some(id.to_string()), ..Step::default() })
    }

    fn step_of_service(&mut self, states: &States, id: &Path, event: &Event) -> Option<Step> {
        let plain = |kind, message| Some(Step { kind, message, ..Step::default() });
        let (instance, kind, message) = match event {
            Event::CanariesPromoted { .. } => return plain("promoted", None),
            Event::RolloutFinished { .. } => return plain("finished", None),
            Event::FailureRecorded { failure, .. } => {
                let deployed = self.services.get(id)?.version.as_ref();
                let service = states.scheduler.services.get(id);
                let own = service.and_then(|it| it.versions.get(&failure.version));
                return Some(Step {
                    kind: "task-failed",
                    task_ids: vec![failure.task.to_string()],
                    host: hostname(states, failure.agent),
                    is_new: deployed.zip(own).is_some_and(|(a, b)| a.changed_at == b.changed_at),
                    message: Some(failure.message.to_string()),
                    ..Step::default()
                });
            }
            Event::InstanceLaunched { instance, .. } => {
                self.learn(states, id, instance);
                (&instance.id, "launched", None)
            }
            Event::InstanceReady { instance, .. } => (instance, "ready", None),
            Event::HealthReported { instance, is_healthy, cause, .. } => {
                let cause = (!is_healthy).then(|| cause.as_deref().unwrap_or_default().to_owned());
                let known = &mut self.instances.get_mut(instance)?.message;
                if std::mem::replace(known, cause.clone()) == cause {
                    return None;
                }
                (instance, if *is_healthy { "healthy" } else { "unhealthy" }, cause)
            }
            Event::InstanceContactChanged { instance, silence, .. } => {
                (instance, if silence.is_some() { "disconnected" } else { "reconnected" }, None)
            }
            Event::InstanceWithdrawn { instance, stopping, .. } => {
                (instance, "withdrawn", Some(format!("{:?}", stopping.cause)))
            }
            _ => return None,
        };
        Some(Step { kind, message, ..self.instances.get(instance)?.clone() })
    }

    fn push(&mut self, step: Step) {
        let limit = if step.kind == "task-failed" { 2 * STEPS_MAX } else { STEPS_MAX };
        if step.deployment.is_some() || self.rollout.steps.len() < limit {
            self.rollout.steps.push(step);
        } else {
            self.rollout.is_truncated = true;
        }
    }

    fn sample(&mut self, states: &States, id: &Path) {
        let Some(followed) = self.services.get_mut(id) else { return };
        let service = states.scheduler.services.get(id);
        let counts = service.map_or_default(|it| followed.count(states, it));
        if followed.counts.replace(counts) == Some(counts) {
            return;
        } else if self.rollout.samples.len() >= SAMPLES_MAX {
            self.rollout.is_truncated = true;
            return;
        }
        let (index, time) = (states.index, states.time.0);
        self.rollout.samples.push(Sample { index, time, service: id.to_string(), counts });
    }
}
