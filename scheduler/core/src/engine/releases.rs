//! Records the stages of releases.

use std::sync::Arc;

use platform_state::backups::{self, Phase};
use statemachine::Principal;

use super::Step;
use crate::event::Event;
use crate::model::operations::Id;
use crate::model::releases::Stage;
use crate::model::{Path, Reply};
use crate::operations::too_late;
use crate::releases::{self, Move};
use crate::services::{Proposal, Rejection};

impl Step<'_> {
    /// Records a release, and takes it as far as it can go in the entry of its request.
    pub(super) fn start_release(
        &mut self,
        proposal: &Proposal,
        author: Option<&Principal>,
    ) -> Result<Reply, Rejection> {
        let (seed, view) = (self.host.random(), self.host.view());
        let decision = releases::decide(
            &self.scheduler.state,
            view,
            seed,
            proposal,
            author,
            self.scheduler.timeline(view.cluster),
        )?;
        decision.events.iter().for_each(|event| self.record(event));
        let Reply::Release { number, is_new: true, .. } = decision.reply else {
            return Ok(decision.reply);
        };
        self.end_abandoned_extractions(&proposal.project);
        self.advance_release(&proposal.project, number);
        let state = &self.scheduler.state;
        let started = state
            .projects
            .get(&proposal.project)
            .and_then(|history| state.deployment(history.get(number)?.deployment?));
        Ok(Reply::Release {
            number,
            is_new: true,
            deployment: started.map(|deployment| (deployment.id, deployment.version)),
        })
    }

    /// Ends a release, fails its deployment, and returns the secrets that it has set.
    pub(super) fn cancel_release(
        &mut self,
        project: &Path,
        number: u64,
        cause: Arc<str>,
    ) -> Result<(), Rejection> {
        let (state, id) = (&self.scheduler.state, Id::Release(project.clone(), number));
        let release = state.projects.get(project).and_then(|history| history.get(number));
        let release = release.ok_or_else(|| Rejection::NotFound(format!("operation {id}")))?;
        let release = release.clone();
        let culprit = releases::culprit(state, &release).map_err(|why| too_late(&id, why))?;
        if let Some((deployment, service)) = culprit {
            let cause = format!("release {number} was cancelled {cause}");
            self.abort_deployment(&service, deployment, &cause, None);
        }
        self.record(&Event::release_advanced(project, number, Stage::Cancelled(cause)));
        let (state, now) = (&self.scheduler.state, self.now());
        for event in releases::returned_secrets(state, now, project, &release) {
            self.record(&event);
        }
        Ok(())
    }

    /// Advances one release of a project, which is then due again. A project without workloads loses its releases.
    pub(super) fn supervise_project(&mut self, project: &Path) {
        self.end_abandoned_extractions(project);
        let state = &self.scheduler.state;
        let Some(history) = state.projects.get(project).cloned() else { return };
        let is_empty = state.project_services(project).next().is_none()
            && state.project_jobs(project).next().is_none();
        if is_empty && history.active().next().is_none() {
            return self.record(&Event::ReleasesDeleted { project: project.clone() });
        }
        for release in history.active() {
            if self.advance_release(project, release.number) {
                return;
            }
        }
    }

    /// Fails the transfers of the rollbacks that will not install their data.
    fn end_abandoned_extractions(&mut self, project: &Path) {
        let state = &self.scheduler.state;
        let abandoned = state.projects.get(project).into_iter().flat_map(|history| {
            let is_active =
                |number: &u64| state.platform.backups.active().any(|it| it.0 == *number);
            history.abandoned_extractions().filter(is_active)
        });
        for number in abandoned.collect::<Vec<_>>() {
            let phase = Phase::Failed("its rollback no longer needs it".into());
            let failure = backups::Event::TransferAdvanced { number, phase };
            self.record(&Event::Platform(platform_state::Event::Backups(failure)));
            self.plan_volume_users();
        }
    }

    /// Returns whether the release has reached another stage.
    fn advance_release(&mut self, project: &Path, release: u64) -> bool {
        let (seed, view, state) = (self.host.random(), self.host.view(), &self.scheduler.state);
        let author =
            state.projects.get(project).and_then(|history| history.get(release)?.author.clone());
        let Some(mut next) = releases::next(
            state,
            view,
            seed,
            project,
            release,
            self.scheduler.timeline(view.cluster),
        ) else {
            return false;
        };
        if let Some(Err(rejection)) =
            next.transfers.as_ref().map(|command| self.prepare_transfer(command))
        {
            next = Move::failure(&rejection);
        }
        for event in next.events {
            self.record(
                &author.as_ref().and_then(|author| event.authored_by(author)).unwrap_or(event),
            );
        }
        self.record(&Event::ReleaseAdvanced {
            project: project.clone(),
            release,
            stage: next.stage,
            snapshot: next.snapshot,
        });
        true
    }
}
