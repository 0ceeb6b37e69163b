//! Applies the events of releases.

use std::sync::Arc;

use platform_state::Sealed;
use statemachine::{Principal, Time};

use crate::model::releases::{Kind, RELEASES_MAX, Release, Request, Snapshot, Stage};
use crate::model::{Path, State};

impl Release {
    pub(super) fn new(
        number: u64,
        at: Time,
        kind: Kind,
        request: &Arc<Request>,
        author: Option<Principal>,
    ) -> Self {
        Self {
            number,
            at,
            author,
            kind,
            stage: Stage::Waiting,
            request: Some(request.clone()),
            named: request.services.iter().map(|service| service.id.clone()).collect(),
            content: Arc::default(),
            deployment: None,
            snapshot: None,
            previous: None,
            original: number,
            fallback: None,
            ended_at: None,
            extractions: Vec::new(),
            plan: request.plan.clone(),
        }
    }
}

impl State {
    pub(super) fn add_release(&mut self, project: &Path, mut release: Release) {
        let history = Arc::make_mut(self.projects.entry(project.clone()).or_default());
        let (sources, mut kept) = (&mut self.platform.projects.sources, Vec::new());
        if let Kind::Rollback { to, data_of } = release.kind
            && let Some(target) = history.get(to)
        {
            (release.original, release.fallback) = (target.original, target.fallback);
            sources.set(
                project.as_str(),
                release.number,
                sources.get(project.as_str(), to).cloned(),
            );
            kept.extend([to].into_iter().chain(data_of));
        }
        history.releases.insert(release.number, Arc::new(release));
        kept.extend(history.active().chain(history.fallbacks()).map(|needed| needed.number));
        let oldest = history
            .releases
            .keys()
            .rev()
            .skip(RELEASES_MAX)
            .filter(|number| !kept.contains(number));
        for number in oldest.copied().collect::<Vec<_>>() {
            history.releases.remove(&number);
            sources.set(project.as_str(), number, None);
        }
    }

    pub(super) fn advance_release(
        &mut self,
        project: &Path,
        number: u64,
        at: Time,
        stage: &Stage,
        snapshot: Option<&Snapshot>,
    ) -> Option<()> {
        let mut history = Arc::unwrap_or_clone(self.projects.get(project)?.clone());
        let mut release = history.get(number)?.clone();
        if release.deployment.is_none() && matches!(stage, Stage::Deploying(_) | Stage::Succeeded) {
            release.previous = history.current;
        }
        match stage {
            Stage::Extracting(transfers) => release.extractions.clone_from(transfers),
            Stage::Restoring(_) => {
                release.extractions.clear();
                history.has_unmatched_data = true;
            }
            Stage::Deploying(deployment) => {
                let mut content = self.deployed_content(project);
                content.services.extend(
                    release
                        .named
                        .iter()
                        .filter_map(|id| Some((id.clone(), self.service(id)?.current.clone()))),
                );
                content
                    .jobs
                    .extend(release.request.iter().flat_map(|request| request.jobs.clone()));
                (release.content, release.deployment) = (Arc::new(content), Some(*deployment));
                history.has_unmatched_data = false;
            }
            Stage::Succeeded => {
                // By now, the versions have the digests that their agents have resolved.
                let mut content = self.deployed_content(project);
                content.services.extend(release.named.iter().filter_map(|id| {
                    let own = release.content.services.get(id)?;
                    Some((
                        id.clone(),
                        self.service(id)
                            .and_then(|service| service.versions.get(&own.at))
                            .unwrap_or(own)
                            .clone(),
                    ))
                }));
                if !release.kind.is_rollback() {
                    let repeated =
                        history.current().filter(|current| current.content.is_like(&content));
                    (release.original, release.fallback) = repeated
                        .map_or((number, history.current), |same| (same.original, same.fallback));
                }
                (release.content, history.current) = (Arc::new(content), Some(number));
            }
            _ => {}
        }
        if !stage.is_active() {
            (release.request, release.ended_at) = (None, Some(at));
        }
        (release.stage, release.snapshot) = (stage.clone(), snapshot.cloned().or(release.snapshot));
        history.releases.insert(number, Arc::new(release));
        self.projects.insert(project.clone(), Arc::new(history));
        Some(())
    }

    pub(super) fn store_source(
        &mut self,
        project: &Path,
        number: u64,
        source: &Sealed,
    ) -> Option<()> {
        self.projects.get(project)?.get(number)?;
        self.platform.projects.sources.set(project.as_str(), number, Some(source.clone()));
        Some(())
    }

    pub(super) fn delete_releases(&mut self, project: &Path) -> Option<()> {
        for number in self.projects.remove(project)?.releases.keys() {
            self.platform.projects.sources.set(project.as_str(), *number, None);
        }
        Some(())
    }
}
