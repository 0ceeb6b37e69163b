//! Removes the services and jobs of a project at once, waits until they have stopped, and then deletes all that its plan
//! names in one journal entry. If any of it is in use again by then, it deletes nothing.

mod artifacts;
mod select;
mod volumes;

use std::sync::Arc;

use platform_state::projects::{self, Record};
use platform_state::{images, secrets};

pub use self::select::{Images, Scope, Selection, Visibility, Volumes, select};
use super::driver::{Action, Context, Driver, Move, Next};
use super::request::{Admitted, Earlier};
use super::wait::{Done, Wait};
use crate::event::{Event, apply};
use crate::host::View;
use crate::jobs;
use crate::model::operations::{
    Absence, Deletions, Effect, NamedVolume, Plan, Removal, Target, Verdict, Work,
};
use crate::model::releases::Stage;
use crate::model::{Path, Service, State, Workload};
use crate::services::secrets::in_use;
use crate::services::{self, Change, Command, Definition, Rejection};

fn exists(state: &State, workload: &Workload) -> bool {
    match workload {
        Workload::Service(id) => state.service(id).is_some(),
        Workload::Job(name) => state.job(name).is_some(),
    }
}

/// Returns the state after the first step of a removal.
fn withdrawn(state: &State, view: View<'_>, removal: &Removal) -> Result<State, Rejection> {
    let mut after = state.clone();
    for action in removal.withdrawal(state, view) {
        let events = match action {
            Action::Services(command) => services::decide(&after, view.now, 0, &command)?.events,
            Action::Jobs(command) => jobs::decide(&after, view, &command)?,
            Action::Record(event) => vec![*event],
            Action::Cluster(_) | Action::Inspect(_) => Vec::new(),
        };
        for event in &events {
            apply(&mut after, view.now, event);
        }
    }
    Ok(after)
}

impl Removal {
    /// Returns the command that deletes its jobs, if any still exists.
    pub fn job_deletion(&self, state: &State) -> Option<jobs::Command> {
        let deleted: Vec<_> =
            self.jobs.iter().filter(|it| state.job(it).is_some()).cloned().collect();
        (!deleted.is_empty()).then(|| jobs::Command::Change { defined: Vec::new(), deleted })
    }

    /// Returns the command that deletes its services, if any still exists. It retains all volumes.
    pub fn service_deletion(&self, state: &State) -> Option<Command> {
        let deleted: Vec<Path> = self.present(state).map(|it| it.id.clone()).collect();
        let (archives, defaults) = (self.archives, Change::default());
        let change = Change { deleted, keeps_volumes: true, force: true, archives, ..defaults };
        (!change.deleted.is_empty()).then_some(Command::Change(change))
    }

    fn present<'a>(&'a self, state: &'a State) -> impl Iterator<Item = &'a Arc<Service>> {
        self.services.iter().filter_map(|id| state.service(id))
    }

    /// Returns the actions of its first step.
    fn withdrawal(&self, state: &State, view: View<'_>) -> Vec<Action> {
        let releases = state.releases_of(Some(&self.project));
        let pending = releases.filter(|it| self.deletions.project && it.stage.is_pending());
        let mut actions: Vec<Action> = pending
            .map(|release| {
                let cancelled = Stage::Cancelled("its project was deleted".into());
                Action::Record(Box::new(Event::release_advanced(
                    &self.project,
                    release.number,
                    cancelled,
                )))
            })
            .collect();
        actions.extend(self.job_deletion(state).map(|command| Action::Jobs(Box::new(command))));
        // A removed service stops with the grace period of its last definition.
        let stopped = self.present(state).filter(|_| self.stop_timeout.is_some()).map(|service| {
            let (mut spec, current) = (service.started_spec(view.cluster), &service.current);
            (spec.lifecycle.stopped, spec.lifecycle.stop_timeout) = (true, self.stop_timeout);
            let (id, spec) = (service.id.clone(), Arc::new(spec));
            Definition {
                id,
                spec,
                scale: current.scale,
                restart: false,
                restores: Some(current.at),
            }
        });
        let stop = Change { services: stopped.collect(), force: true, ..Change::default() };
        let stop = (!stop.services.is_empty()).then_some(Command::Change(stop));
        let commands = stop.into_iter().chain(self.service_deletion(state));
        actions.extend(commands.map(|command| Action::Services(Box::new(command))));
        actions
    }

    /// Describes what another request has deployed, or has begun to use, since the first step.
    fn reuse(&self, state: &State) -> Option<String> {
        let project = &self.project;
        let services = state.project_services(project).map(|it| Workload::Service(it.id.clone()));
        let jobs = select::jobs_of(state, project).map(|it| Workload::Job(it.name.clone()));
        let others = self.deletions.project.then(|| services.chain(jobs)).into_iter().flatten();
        if let Some(workload) = self.workloads().chain(others).find(|it| exists(state, it)) {
            return Some(format!("{workload} was deployed meanwhile"));
        }
        let mut releases = state.releases_of(Some(project)).filter(|_| self.deletions.project);
        if let Some(release) = releases.find(|it| it.stage.is_pending()) {
            return Some(format!("release {} was requested meanwhile", release.number));
        }
        self.deletions.volumes.iter().find_map(|NamedVolume { owner, id, name }| {
            let record = state.retained.get(id).filter(|it| !it.is_discarded)?;
            if record.service != *owner || volumes::is_used(state, record) {
                return Some(format!("the volume {name} is in use again"));
            }
            let labels = record.labels.as_ref()?;
            let (number, _) =
                state.platform.backups.active().find(|(_, it)| it.includes(labels))?;
            Some(format!("transfer {number} moves or restores the volume {name}"))
        })
    }

    /// Lists the workloads whose tasks, deployments or releases must end before the last step.
    fn remaining(&self, state: &State) -> Vec<Workload> {
        let Deletions { secrets, images, project: purges, .. } = &self.deletions;
        let services = self.services.iter().filter(|id| state.services.contains_key(*id));
        let mut remaining: Vec<_> = services.cloned().map(Workload::Service).collect();
        if *purges {
            let jobs = select::jobs_of(state, &self.project);
            remaining.extend(jobs.map(|job| Workload::Job(job.name.clone())));
            let actions = state.deployments.values().flat_map(|it| it.actions());
            let ids = state.all_project_services(&self.project).map(|it| &it.id);
            let ids = ids.chain(actions.map(|it| &it.service));
            let own = ids.filter(|id| id.parent().as_ref() == Some(&self.project));
            remaining.extend(own.cloned().map(Workload::Service));
        }
        if !secrets.is_empty() || !images.is_empty() {
            let users = in_use(state).map(|(workload, _)| workload);
            remaining.extend(users.filter(|it| artifacts::is_ended_by(self, it)));
        }
        remaining.sort();
        remaining.dedup();
        remaining
    }

    /// Returns the commands of its last step. Another request may have deleted some of the objects.
    fn last_commands(&self, state: &State) -> Vec<Command> {
        let Deletions { volumes, secrets, images, digests, project: purges } = &self.deletions;
        let (platform, project) = (&state.platform, Arc::<str>::from(self.project.as_str()));
        let mut own: Vec<platform_state::Command> = Vec::new();
        for name in secrets.iter().filter(|name| platform.secrets.secrets.contains_key(*name)) {
            own.push(secrets::Command::RemoveSecret { name: name.clone() }.into());
        }
        for (repository, tag) in images.iter().cloned() {
            let stored = platform.images.repositories.get(&repository);
            if stored.is_some_and(|it| it.tags.contains_key(&tag)) {
                own.push(images::Command::RemoveImage { repository, tag }.into());
            }
        }
        if *purges {
            own.push(projects::Command::DeleteProject { project }.into());
        } else if !digests.is_empty() {
            let records = digests.iter().cloned().map(|name| Record::Image { name, digest: None });
            own.push(
                projects::Command::ChangeProject { project, records: records.collect() }.into(),
            );
        }
        let retained = volumes
            .iter()
            .filter(|volume| state.retained.get(&volume.id).is_some_and(|it| !it.is_discarded));
        let wiped: Vec<_> = retained.map(|volume| (volume.owner.clone(), volume.id)).collect();
        let wipe = (!wiped.is_empty()).then_some(Command::Wipe(wiped));
        wipe.into_iter().chain(own.into_iter().map(Command::Platform)).collect()
    }

    /// Joins a waiting removal that it repeats, and supersedes those that would destroy a volume that its plan keeps.
    fn earlier(&self, state: &State) -> Earlier {
        let running = || {
            state.operations.running.values().filter_map(|other| match &other.work {
                Work::Removal(own) if own.project == self.project => Some((other.number, own)),
                _ => None,
            })
        };
        let keeps = |destroyed: &NamedVolume| {
            let is_it = |it: &Effect| matches!(it, Effect::VolumeKept { volume, .. } if *volume == destroyed.name);
            self.kept.iter().any(is_it)
        };
        let contradicted = running().filter(|(_, other)| other.deletions.volumes.iter().any(keeps));
        let contradicted: Vec<u64> = contradicted.map(|(number, _)| number).collect();
        if !contradicted.is_empty() {
            return Earlier::Superseded(contradicted, Vec::new());
        }
        let is_withdrawn = self.workloads().all(|workload| !exists(state, &workload));
        let same = running().find(|(_, other)| {
            is_withdrawn
                && other.deletions == self.deletions
                && !self.services.is_empty()
                && self.services.is_subset(&other.services)
        });
        same.map_or(Earlier::Unaffected, |(number, _)| Earlier::Joined(number))
    }

    fn plan(&self, state: &State, after: &State) -> Plan {
        let (project, deletions) = (&self.project, &self.deletions);
        let mut effects: Vec<Effect> = self.workloads().map(Effect::Removed).collect();
        let is_emptied = after.project_services(project).next().is_none()
            && after.project_jobs(project).next().is_none();
        effects.extend(
            (is_emptied && state.projects.contains_key(project)).then_some(Effect::ReleasesDeleted),
        );
        effects.extend(deletions.volumes.iter().map(|it| Effect::VolumeDestroyed(it.name.clone())));
        effects.extend(deletions.secrets.iter().cloned().map(Effect::SecretDeleted));
        let images = deletions.images.iter().map(|(repository, tag)| format!("{repository}:{tag}"));
        effects.extend(images.map(|image| Effect::ImageDeleted(image.into())));
        effects.extend((!deletions.digests.is_empty()).then_some(Effect::DigestsDeleted));
        let has_records = state.platform.projects.projects.contains_key(project.as_str());
        if deletions.project && (has_records || !effects.is_empty()) {
            effects.push(Effect::ProjectDeleted(project.clone()));
        } else if deletions.project {
            effects.push(Effect::NothingFound(Absence::Project(project.clone())));
        }
        effects.extend(self.kept.iter().cloned());
        Plan { effects }
    }
}

impl Driver for Removal {
    fn kind(&self) -> &'static str {
        "removal"
    }

    fn stage(&self) -> &'static str {
        if self.is_stopping { "stopping" } else { "starting" }
    }

    fn admit(&self, state: &State, view: View<'_>) -> Result<Admitted, Rejection> {
        let after = withdrawn(state, view, self)?;
        if let Some(cause) = self.reuse(&after) {
            return Err(Rejection::Conflict(format!("{cause}, so nothing was removed")));
        }
        Ok(Admitted {
            target: Target::Path(self.project.clone()),
            plan: self.plan(state, &after),
            work: Work::Removal(Box::new(Self { kept: Vec::new(), ..self.clone() })),
            earlier: self.earlier(state),
        })
    }

    fn next(&self, Context { state, view, .. }: Context<'_>) -> Result<Option<Move>, Rejection> {
        if !self.is_stopping {
            let work = Work::Removal(Box::new(Self { is_stopping: true, ..self.clone() }));
            return Ok(Some(Move::to(work, self.withdrawal(state, view))));
        } else if let Some(cause) = self.reuse(state) {
            let cause = format!("{cause}, so no data was destroyed");
            return Ok(Some(Move::end(Verdict::Cancelled(cause.into()))));
        } else if !self.remaining(state).is_empty() {
            return Ok(None);
        }
        let commands = self.last_commands(state);
        // One rejected command must not follow others that have deleted something.
        for command in &commands {
            services::decide(state, view.now, 0, command)?;
        }
        let actions = commands.into_iter().map(|it| Action::Services(Box::new(it))).collect();
        Ok(Some(Move { actions, next: Next::End(Verdict::Succeeded) }))
    }

    fn waits(&self, Context { state, view, .. }: Context<'_>) -> Vec<Wait> {
        let wait = |workload: Workload| {
            let Workload::Service(id) = &workload else {
                return Wait::Removal { workload, reason: None };
            };
            let service = state.services.get(id);
            let reason = service.and_then(|it| services::status(state, view, it).wait(state, view));
            Wait::Removal { workload, reason }
        };
        self.remaining(state).into_iter().map(wait).collect()
    }

    fn done(&self, Context { operation, .. }: Context<'_>) -> Vec<Done> {
        let has_deleted = operation.verdict == Some(Verdict::Succeeded);
        let effects = operation.plan.effects.iter().filter(|_| has_deleted);
        let done = |effect: &Effect| match effect {
            Effect::CopyKept { volume, copy } => {
                Some(Done::Kept { volume: volume.to_string(), copy: copy.clone() })
            }
            _ => effect.deleted().map(|_| Done::Deleted(effect.clone())),
        };
        effects.filter_map(done).collect()
    }

    /// The services and jobs stay removed, and nothing is deleted.
    fn cancel(&self, _: Context<'_>) -> Result<Vec<Action>, Rejection> {
        Ok(Vec::new())
    }
}
