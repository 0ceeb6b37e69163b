//! Decides the next stage of a release from the state alone.

use std::collections::BTreeSet;
use std::sync::Arc;

use platform_state::backups::{self, Phase};
use statemachine::cluster::FeatureLevel;
use statemachine::{Principal, Time};

use super::snapshot;
use crate::event::Event;
use crate::host::View;
use crate::jobs;
use crate::model::releases::{Definition, History, Kind, Release, Request, Snapshot, Stage};
use crate::model::{Instance, JobName, Outcome, Path, Reply, Service, Spec, State, Timeline, Uuid};
use crate::services::{self, Change, Command, Rejection, monitor};

/// What a release waits for before it changes anything.
#[derive(Clone, Copy, Debug)]
pub enum Obstacle<'a> {
    Release(&'a Release),
    Step(&'a Service),
}

/// The next stage of a release, and the work that starts with it.
#[derive(Debug)]
pub(crate) struct Move {
    pub(crate) stage: Stage,
    pub(crate) events: Vec<Event>,
    pub(crate) snapshot: Option<Snapshot>,
    /// The command that has caused the events, if they start transfers.
    pub(crate) transfers: Option<backups::Command>,
}

/// A deployment that is decided, but not recorded.
pub(super) struct Started {
    pub(super) id: Uuid,
    pub(super) version: Time,
    pub(super) events: Vec<Event>,
}

impl Move {
    pub(crate) fn to(stage: Stage, events: Vec<Event>) -> Self {
        Self { stage, events, snapshot: None, transfers: None }
    }

    pub(crate) fn failure(cause: &impl ToString) -> Self {
        Self::to(Stage::Failed(cause.to_string().into()), Vec::new())
    }
}

/// Iterates over the steps of a project, such as migrations, whose process may be running. That process can outlive its
/// deployment, and even the removal of its service.
pub fn running_steps<'a>(
    state: &'a State,
    project: &Path,
) -> impl Iterator<Item = &'a Service> + use<'a> {
    state.all_project_services(project).map(Arc::as_ref).filter(|service| {
        service.instances.values().any(|instance| may_run_step(service, instance))
    })
}

/// Returns whether an instance runs a step, and is neither withdrawn nor lost.
fn may_run_step(service: &Service, instance: &Instance) -> bool {
    // A server never exits by itself, so it counts only once a rollout runs it as a step.
    let is_started_as_step =
        service.version_of(instance).spec.lifecycle.step || service.active_rollout().is_some();
    is_started_as_step
        && service.policy_of(instance).lifecycle.step
        && !instance.is_stopped()
        && instance.stopping.is_none()
        && instance.silence.is_none_or(|silence| !silence.is_lost)
}

/// Returns what keeps a pending release from its next stage. An earlier release that only waits for its instances does not.
pub fn obstacle<'a>(state: &'a State, project: &Path, release: &Release) -> Option<Obstacle<'a>> {
    let mut earlier =
        state.projects.get(project)?.active().filter(|other| other.number < release.number);
    let waits = !release.request.as_ref()?.interrupts && !crate::planted("ReleaseInterruptsStep");
    let first =
        earlier.find(|other| !matches!(other.stage, Stage::Deploying(_))).map(Obstacle::Release);
    first.or_else(|| running_steps(state, project).next().filter(|_| waits).map(Obstacle::Step))
}

/// Decides a deployment as if its author had requested it now.
pub(super) fn deployment_of(
    state: &State,
    view: View<'_>,
    seed: u64,
    change: Change,
    author: Option<&Principal>,
) -> Result<Started, Rejection> {
    let command = Command::Change(change);
    let services::Decision { mut events, reply } =
        services::decide(state, view.now, seed, &command)?;
    services::complete(state, author, &mut events)?;
    let Reply::Deployment { id, version } = reply else {
        return Err(Rejection::NotFound("its deployment".into()));
    };
    Ok(Started { id, version, events })
}

/// Returns what an active release does now, if anything.
pub(crate) fn next(
    state: &State,
    view: View<'_>,
    seed: u64,
    project: &Path,
    number: u64,
    timeline: Timeline,
) -> Option<Move> {
    let history = state.projects.get(project)?;
    let release = history.get(number)?;
    let request = release.request.as_deref()?;
    // The lost part of the journal may have completed it, and the volumes may have later writes.
    if request.timeline != timeline && !matches!(release.stage, Stage::Deploying(_)) {
        return Some(Move::to(
            Stage::Cancelled("the masters were restored from a backup".into()),
            Vec::new(),
        ));
    }
    Driver { state, view, seed, project, history, release, request }
        .next()
        .unwrap_or_else(|cause| Some(Move::failure(&cause)))
}

struct Driver<'a> {
    state: &'a State,
    view: View<'a>,
    seed: u64,
    project: &'a Path,
    history: &'a History,
    release: &'a Release,
    request: &'a Request,
}

impl Driver<'_> {
    fn next(&self) -> Result<Option<Move>, Rejection> {
        let Self { state, view, project, release, .. } = *self;
        if let Some(id) = release.stage.deployment() {
            let deployment = state
                .deployment(id)
                .ok_or_else(|| Rejection::NotFound(format!("deployment {id}")))?;
            let Some((_, outcome)) = &deployment.outcome else { return Ok(None) };
            if let Some(stage) = self.unless_succeeded(outcome) {
                return Ok(Some(Move::to(stage, Vec::new())));
            }
        }
        let is_blocked = release.stage.is_pending() && obstacle(state, project, release).is_some();
        Ok(Some(match &release.stage {
            Stage::Waiting if !is_blocked => self.begin()?,
            // The backups could have half of that step's writes, and the transfers would stop the services that it uses.
            Stage::Saving(_) | Stage::Extracting(_) if is_blocked => {
                Move::to(Stage::Waiting, Vec::new())
            }
            Stage::Extracting(transfers) => {
                self.check_extractions("nothing has changed")?;
                let is_extracted = |phase: Option<&Phase>| phase.is_some_and(Phase::is_holding);
                if !self.phases(transfers).all(is_extracted) {
                    return Ok(None);
                }
                self.stop()?
            }
            Stage::Saving(since) => {
                match snapshot::taken(state, view, project, *since).map_err(Rejection::Conflict)? {
                    None => return Ok(None),
                    snapshot => Move { snapshot, ..self.deploy(self.change()?, Stage::Deploying)? },
                }
            }
            Stage::Stopping(_) if release.extractions.is_empty() => {
                self.restore(Stage::Restoring)?
            }
            Stage::Stopping(_) => {
                self.check_extractions("the project is stopped, and its data is unchanged")?;
                Move::to(Stage::Restoring(release.extractions.clone()), Vec::new())
            }
            Stage::Restoring(transfers) => return self.revert(transfers),
            Stage::Reverting(_) => self.deploy(self.change()?, Stage::Deploying)?,
            Stage::Deploying(_) => {
                Move::to(Stage::Succeeded, [self.remove_dropped()?, self.define_jobs()?].concat())
            }
            _ => return Ok(None),
        }))
    }

    /// Returns the stage that follows a deployment which has not succeeded.
    fn unless_succeeded(&self, outcome: &Outcome) -> Option<Stage> {
        Some(match outcome {
            Outcome::Succeeded => return None,
            Outcome::Failed { .. } if crate::planted("FailedReleaseSucceeds") => return None,
            Outcome::Failed { service, cause, .. } => {
                Stage::Failed(format!("{service}: {cause}").into())
            }
            Outcome::Superseded(by) if self.is_continued_by(*by) => Stage::Deploying(*by),
            Outcome::Superseded(by) => {
                Stage::Cancelled(format!("deployment {by} has replaced its own").into())
            }
            Outcome::Cancelled => Stage::Cancelled("its deployment was cancelled".into()),
            Outcome::RolledBack(_) => Stage::Cancelled("its deployment was rolled back".into()),
        })
    }

    /// Returns whether another deployment does all of the remaining work, as it does after scaling beside a canary.
    fn is_continued_by(&self, deployment: Uuid) -> bool {
        matches!(self.release.stage, Stage::Deploying(_))
            && self.request.services.iter().all(|wanted| {
                self.state.service(&wanted.id).is_some_and(|service| {
                    let is_covered =
                        service.rollout.is_some_and(|rollout| rollout.deployment == deployment);
                    service.current.spec == wanted.spec
                        && (is_covered || service.stable == Some(service.current.at))
                })
            })
    }

    fn begin(&self) -> Result<Move, Rejection> {
        let Self { state, view, project, history, release, request, .. } = *self;
        let was_awaited =
            |other: &Release| other.kind.is_rollback() && other.ended_at > Some(release.at);
        if history.has_unmatched_data && history.all().any(was_awaited) {
            return Err(Rejection::Conflict(
                "the rollback before it has not restored all volumes".into(),
            ));
        }
        if request.data.is_some() {
            snapshot::check(state, view, project, request).map_err(Rejection::Conflict)?;
            if view.cluster.cluster.feature_level < FeatureLevel::SAFE_DEFAULTS {
                return self.stop();
            }
            self.restore(Stage::Extracting)
        } else if request.takes_snapshot {
            Ok(Move::to(
                Stage::Saving(view.now),
                snapshot::order(state, view, project).map_err(Rejection::Conflict)?,
            ))
        } else {
            self.deploy(self.change()?, Stage::Deploying)
        }
    }

    /// Adapts the request to what has changed since its admission.
    fn change(&self) -> Result<Change, Rejection> {
        let is_unexpected = |service: &&Arc<Service>| {
            !self.request.known.contains(&service.id) && !self.release.named.contains(&service.id)
        };
        for other in self.state.project_services(self.project).filter(is_unexpected) {
            let mut written = self
                .request
                .services
                .iter()
                .flat_map(|service| service.spec.template.written_volumes());
            if let Some(volume) = written.find(|volume| {
                volume.exclusive && other.current.spec.template.is_exclusive_on(volume)
            }) {
                let cause = format!(
                    "{} has begun to write to the volume '{}'; repeat the command",
                    other.id, volume.name
                );
                return Err(Rejection::Conflict(cause));
            }
        }
        let mut change = Change::of_release(self.request);
        for id in std::mem::take(&mut change.deleted) {
            let Some(service) = self.state.service(&id) else { continue };
            if self.request.data.is_none()
                && services::can_stay(self.state, service, &change.services)
            {
                change.dropped.push(id);
            } else {
                change.deleted.push(id);
            }
        }
        Ok(change)
    }

    /// Starts to remove the dropped services that have kept running, which hands their addresses over.
    fn remove_dropped(&self) -> Result<Vec<Event>, Rejection> {
        let removed = self.request.removed.iter().filter(|id| self.state.service(id).is_some());
        let request = Request {
            removed: removed.cloned().collect(),
            undoes: self.request.undoes,
            ..Request::default()
        };
        if request.removed.is_empty() {
            return Ok(Vec::new());
        }
        let change = Change::of_release(&request);
        let Started { mut events, .. } =
            deployment_of(self.state, self.view, self.seed, change, self.release.author.as_ref())?;
        let abandoned = self.abandoned_updates(&events);
        events.extend(abandoned);
        Ok(events)
    }

    /// Starts a deployment, and ends the earlier releases that work on any of its services.
    fn deploy(&self, change: Change, stage: fn(Uuid) -> Stage) -> Result<Move, Rejection> {
        let Started { id, mut events, .. } =
            deployment_of(self.state, self.view, self.seed, change, self.release.author.as_ref())?;
        let is_own = |service: &Path| {
            self.release.named.contains(service) || self.request.removed.contains(service)
        };
        for earlier in self.history.active().filter(|other| other.number < self.release.number) {
            let Some(running) =
                earlier.stage.deployment().and_then(|id| self.state.deployments.get(&id))
            else {
                continue;
            };
            let mut dropped = earlier.request.iter().flat_map(|request| &request.removed);
            if self.release.kind == Kind::Up
                && !dropped.any(is_own)
                && !running.actions().any(|action| is_own(&action.service))
            {
                continue;
            }
            // Its failure would otherwise roll back the services that this release has found up to date.
            let ended =
                Event::DeploymentEnded { deployment: running.id, outcome: Outcome::Superseded(id) };
            if !events.contains(&ended) {
                events.push(ended);
            }
            events.push(Event::release_advanced(
                self.project,
                earlier.number,
                Stage::Superseded(self.release.number),
            ));
        }
        let abandoned = self.abandoned_updates(&events);
        events.extend(abandoned);
        Ok(Move::to(stage(id), events))
    }

    /// Fails the unfinished updates that `events` supersede without taking over their services, such as that of a dropped
    /// service. No deployment would finish or revert them, so two versions would keep serving.
    fn abandoned_updates(&self, events: &[Event]) -> Vec<Event> {
        let (mut taken, mut superseded) = (BTreeSet::<&Path>::new(), BTreeSet::<Uuid>::new());
        for event in events {
            match event {
                Event::DeploymentStarted { steps, .. } => {
                    taken.extend(steps.iter().flatten().map(|action| &action.service));
                }
                Event::DeploymentEnded { deployment, outcome: Outcome::Superseded(_) } => {
                    superseded.insert(*deployment);
                }
                _ => {}
            }
        }
        let is_abandoned = |service: &Service| {
            // A finished update is the stable version, and a step does not serve.
            let is_unfinished = service.updated_by(&service.current).is_some()
                || monitor::recovery(service).is_some();
            is_unfinished
                && !service.current.spec.lifecycle.step
                && !taken.contains(&service.id)
                && service.rollout.is_some_and(|rollout| superseded.contains(&rollout.deployment))
        };
        let mut failures = Vec::new();
        for deployment in superseded.iter().filter_map(|id| self.state.deployments.get(id)) {
            for action in deployment.actions() {
                if let Some(service) = self.state.service(&action.service)
                    && is_abandoned(service)
                {
                    let cause = format!(
                        "release {} superseded it before it had finished",
                        self.release.number
                    );
                    failures.extend(monitor::mark_failed(service, cause.into()));
                }
            }
        }
        failures
    }

    /// Stops the services whose volumes a rollback replaces.
    fn stop(&self) -> Result<Move, Rejection> {
        let Self { state, view, project, release, request, .. } = *self;
        let stop = |service: &Arc<Service>| Definition {
            id: service.id.clone(),
            spec: stopped(service.started_spec(view.cluster)),
            scale: service.current.scale,
            restart: false,
            restores: Some(service.current.at),
        };
        let is_own = |service: &&Arc<Service>| {
            release.named.contains(&service.id) || request.removed.contains(&service.id)
        };
        let services = state.project_services(project).filter(is_own).map(stop).collect();
        self.deploy(Change { services, deleted: Vec::new(), ..self.change()? }, Stage::Stopping)
    }

    fn phases(&self, transfers: &[u64]) -> impl Iterator<Item = Option<&Phase>> {
        let known = &self.state.platform.backups.transfers;
        transfers.iter().map(|number| known.get(number).map(|transfer| &transfer.phase))
    }

    /// Fails if a transfer has ended before it could install its data. `result` describes the project then.
    fn check_extractions(&self, result: &str) -> Result<(), Rejection> {
        let mut phases = self.phases(&self.release.extractions);
        phases.find(|phase| !phase.is_some_and(Phase::is_active)).map_or(Ok(()), |phase| {
            Err(Rejection::Conflict(format!(
                "cannot extract a volume: {}; {result}, so repeat the rollback",
                cause_of(phase)
            )))
        })
    }

    fn restore(&self, stage: fn(Vec<u64>) -> Stage) -> Result<Move, Rejection> {
        let data =
            self.request.data.as_ref().ok_or_else(|| Rejection::NotFound("its snapshot".into()))?;
        let transfers = snapshot::restores(self.state, self.view, self.project, data)
            .map_err(Rejection::Conflict)?;
        let started = self.state.start_transfers(self.view.now, transfers)?;
        let events = started.events.into_iter().map(Event::Platform).collect();
        Ok(Move { transfers: Some(started.command), ..Move::to(stage(started.numbers), events) })
    }

    /// Gives the services and jobs their earlier definitions, once all volumes have their earlier data.
    fn revert(&self, transfers: &[u64]) -> Result<Option<Move>, Rejection> {
        let phases = || self.phases(transfers);
        if phases().flatten().any(Phase::is_active) {
            return Ok(None);
        } else if let Some(phase) = phases().find(|phase| !matches!(phase, Some(Phase::Done(_)))) {
            let cause = cause_of(phase);
            return Err(Rejection::Conflict(format!(
                "cannot restore a volume: {cause}; the project stays stopped, so repeat the rollback"
            )));
        }
        let mut change = self.change()?;
        for service in &mut change.services {
            service.spec = stopped(service.spec.started());
        }
        let mut next = self.deploy(change, Stage::Reverting)?;
        // A run that has waited for the volumes has the later definition.
        for job in self.request.jobs.iter().filter_map(|(name, _)| self.state.job(name)) {
            next.events.extend(jobs::decide(
                self.state,
                self.view,
                &jobs::Command::Stop(job.name.clone()),
            )?);
        }
        next.events.extend(self.define_jobs()?);
        Ok(Some(next))
    }

    /// Defines and deletes the jobs, except those that a later release has already defined.
    fn define_jobs(&self) -> Result<Vec<Event>, Rejection> {
        let is_overtaken = self.history.current > Some(self.release.number);
        let is_newer = |name: &JobName| {
            is_overtaken && self.state.job(name).is_some_and(|job| job.defined_at > self.release.at)
        };
        let defined =
            self.request.jobs.iter().filter(|(name, _)| !is_newer(name)).cloned().collect();
        let deleted = self
            .request
            .removed_jobs
            .iter()
            .filter(|name| self.state.job(name).is_some() && !is_newer(name))
            .cloned()
            .collect();
        jobs::decide(self.state, self.view, &jobs::Command::Change { defined, deleted })
    }
}

fn cause_of(phase: Option<&Phase>) -> &str {
    if let Some(Phase::Failed(cause)) = phase { cause } else { "its result is no longer known" }
}

pub(super) fn stopped(mut spec: Spec) -> Arc<Spec> {
    spec.lifecycle.stopped = true;
    Arc::new(spec)
}
