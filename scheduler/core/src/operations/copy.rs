//! Creates the volumes of a project's copy, fills them from backups, and only then starts its services.

use std::sync::Arc;

use platform_state::projects::{self, Record};
use platform_state::restores;

use super::driver::{Action, Context, Driver, Move, Next};
use super::request::{Admitted, Earlier};
use super::restore::{Started, data_time};
use super::wait::{Done, Wait};
use crate::host::View;
use crate::model::operations::{CopyStage, Effect, Plan, ProjectCopy, Target, Verdict, Work};
use crate::model::releases::{Kind, Release, Request, Stage};
use crate::model::{Scale, Spec, State, project_of_job};
use crate::services::{self, Change, Command, Definition, Proposal, Rejection};
use crate::template::Network;
use crate::volumes::trials::redirect;
use crate::volumes::units::units;

impl ProjectCopy {
    /// Returns the release that starts its services. A restart makes it a release even if only their scale changes.
    pub fn release(&self) -> Proposal {
        let services = self.services.iter().map(|it| Definition { restart: true, ..it.clone() });
        let request = Request { services: services.collect(), ..Request::default() };
        Proposal::new(self.to.clone(), Kind::Up, request)
    }

    fn volume_users(&self) -> impl Iterator<Item = &Definition> {
        self.services.iter().filter(|it| it.spec.template.has_group_volumes())
    }

    /// Returns the change that names its volumes, and runs nothing.
    fn dormant(&self) -> Command {
        let dormant = self.volume_users().map(|service| {
            let mut spec = Spec::clone(&service.spec);
            spec.dependencies.clear();
            spec.lifecycle.waits_for.clear();
            if let Network::Cluster(network) = &mut Arc::make_mut(&mut spec.template).network {
                network.joins = None;
            }
            Definition { spec: Arc::new(spec), scale: Scale::Count(0), ..service.clone() }
        });
        Command::Change(Change {
            services: dormant.collect(),
            keeps_volumes: true,
            ..Change::default()
        })
    }

    /// Fails unless the copy is a new project beside the original.
    pub fn check_unused(&self, state: &State) -> Result<(), Rejection> {
        let to = self.to.as_str();
        let is_within =
            |id: &str| id.strip_prefix(to).is_some_and(|it| it.is_empty() || it.starts_with('/'));
        let mut owners = state.services.keys().chain(state.retained.values().map(|it| &it.service));
        let is_used = owners.any(|id| is_within(id.as_str()))
            || state.jobs.keys().any(|name| project_of_job(name).as_ref() == Some(&self.to))
            || state.projects.contains_key(&self.to);
        let cause = if is_within(self.from.as_str()) {
            "has the original"
        } else if state.platform.namespaces.namespace_of(to).is_some()
            && self.to.segments().count() == 1
        {
            "is a namespace"
        } else if is_used {
            "exists"
        } else {
            return Ok(());
        };
        Err(Rejection::Conflict(format!("{to} {cause}; choose another name")))
    }

    fn transfers<'a>(&'a self, state: &'a State) -> Started<'a> {
        let numbers =
            if let CopyStage::Restoring(numbers) = &self.stage { &numbers[..] } else { &[] };
        Started { state, numbers }
    }

    /// Returns its release, which is the first one since its last stage began.
    fn deployed<'a>(&self, Context { state, operation, .. }: Context<'a>) -> Option<&'a Release> {
        let mut releases = state.releases_of(Some(&self.to));
        releases.find(|release| release.kind == Kind::Up && release.at >= operation.since)
    }

    fn advance(&self, stage: CopyStage, actions: Vec<Action>) -> Move {
        let services =
            if stage == CopyStage::Deploying { Vec::new() } else { self.services.clone() };
        Move::to(Work::Copy(Box::new(Self { services, stage, ..self.clone() })), actions)
    }
}

fn command(command: Command) -> Action {
    Action::Services(Box::new(command))
}

impl Driver for ProjectCopy {
    fn kind(&self) -> &'static str {
        "copy"
    }

    fn stage(&self) -> &'static str {
        match self.stage {
            CopyStage::Starting | CopyStage::Defining | CopyStage::Provided => "starting",
            CopyStage::Restoring(_) => "restoring",
            CopyStage::Deploying => "deploying",
        }
    }

    fn admit(&self, state: &State, view: View<'_>) -> Result<Admitted, Rejection> {
        self.check_unused(state)?;
        services::decide(state, view.now, 0, &self.dormant())?;
        services::decide(state, view.now, 0, &Command::Change(self.release().change()))?;
        let mut effects: Vec<_> =
            self.services.iter().map(|it| Effect::Copied(it.id.clone())).collect();
        let mounted: Vec<_> =
            self.volume_users().flat_map(|it| it.spec.template.group_volumes()).collect();
        for restore in &self.restores {
            effects.extend(restore.volumes.iter().map(|(saved, _)| {
                let volume = saved.describe();
                if *saved.owner == *self.from.as_str()
                    && mounted.iter().any(|it| it.name == *saved.name)
                {
                    Effect::VolumeCopied { volume: volume.into(), at: data_time(restore) }
                } else {
                    Effect::NotRestored(
                        format!("{volume} has no counterpart in {}", self.to).into(),
                    )
                }
            }));
        }
        if !effects.iter().any(|effect| matches!(effect, Effect::VolumeCopied { .. })) {
            let cause = format!("no named volume of {} has such a backup", self.from);
            return Err(Rejection::Conflict(cause));
        }
        effects.extend(self.skipped.iter().cloned().map(Effect::NotRestored));
        effects.extend(
            state.project_jobs(&self.from).map(|job| Effect::JobNotCopied(job.name.clone())),
        );
        Ok(Admitted {
            target: Target::Path(self.to.clone()),
            plan: Plan { effects },
            work: Work::Copy(Box::new(Self { skipped: Vec::new(), ..self.clone() })),
            earlier: Earlier::Unaffected,
        })
    }

    fn next(&self, context: Context<'_>) -> Result<Option<Move>, Rejection> {
        let Context { state, view, .. } = context;
        let dormant = || self.volume_users().map(|it| state.service(&it.id));
        let is_changed = self.stage != CopyStage::Starting
            && dormant().any(|it| it.is_none_or(|it| it.current.scale != Scale::Count(0)));
        if is_changed {
            let actions = self.transfers(state).cancel(view.now).unwrap_or_default();
            let verdict = Verdict::Cancelled("its services were changed or removed".into());
            return Ok(Some(Move { actions, next: Next::End(verdict) }));
        }
        let project: Arc<str> = self.to.as_str().into();
        Ok(Some(match &self.stage {
            CopyStage::Starting => {
                let records = vec![Record::Isolation { is_isolated: true }];
                let isolation =
                    Action::platform(projects::Command::ChangeProject { project, records });
                self.advance(CopyStage::Defining, vec![isolation, command(self.dormant())])
            }
            CopyStage::Defining if dormant().flatten().all(|it| it.rollout.is_none()) => {
                let provision = restores::Command::ProvideVolumes { group: project };
                self.advance(CopyStage::Provided, vec![Action::platform(provision)])
            }
            CopyStage::Provided => {
                let groups = (self.from.as_str(), self.to.as_str());
                let (transfers, absent) =
                    redirect(&units(state, view.cluster), &self.restores, groups);
                if transfers.is_empty() {
                    return Err(Rejection::Conflict(absent.join("; ")));
                }
                let (numbers, action) = context.start_transfers(transfers)?;
                self.advance(CopyStage::Restoring(numbers), vec![action])
            }
            CopyStage::Restoring(_) if self.transfers(state).have_succeeded()? => {
                let release = Command::StartRelease(Box::new(self.release()));
                self.advance(CopyStage::Deploying, vec![command(release)])
            }
            CopyStage::Deploying => match self.deployed(context).map(|release| &release.stage) {
                Some(stage) if stage.is_active() => return Ok(None),
                Some(Stage::Succeeded) => Move::end(Verdict::Succeeded),
                stage => {
                    let cause = stage.and_then(Stage::cause);
                    return Err(Rejection::Conflict(
                        cause.unwrap_or("the copy was removed".into()),
                    ));
                }
            },
            CopyStage::Defining | CopyStage::Restoring(_) => return Ok(None),
        }))
    }

    fn waits(&self, Context { state, view, .. }: Context<'_>) -> Vec<Wait> {
        let deploying = state.project_services(&self.to).filter(|it| it.active_rollout().is_some());
        let services = deploying.map(|service| Wait::Recovery {
            service: service.id.clone(),
            reason: services::status(state, view, service).wait(state, view),
        });
        services.chain(self.transfers(state).waits()).collect()
    }

    fn done(&self, context: Context<'_>) -> Vec<Done> {
        self.transfers(context.state).done(context.view)
    }

    /// What the copy has so far stays until its project is removed.
    fn cancel(&self, context: Context<'_>) -> Result<Vec<Action>, Rejection> {
        let release = self.deployed(context).filter(|_| self.stage == CopyStage::Deploying);
        let deployment = release.and_then(|release| release.stage.deployment());
        let mut actions = self.transfers(context.state).cancel(context.view.now)?;
        actions.extend(deployment.map(|id| command(Command::Rollback(id))));
        Ok(actions)
    }
}
