//! Applies the events that start a rollout, and that keep the definition of a removed service.

use std::sync::Arc;

use platform_state::namespaces::{self, prefix_of};
use platform_state::projects;
use statemachine::Time;

use crate::model::{Archived, Deployment, Path, Phase, Service, State, Uuid};

/// Makes a service's current version its target.
pub(super) fn start_rollout(service: &mut Service, at: Time) -> Option<()> {
    let rollout = service.rollout.as_mut()?;
    (rollout.phase, rollout.progress_at) = (Phase::Active, at);
    service.exits = None;
    if let Some(mut trial) = service.trial.take() {
        Arc::make_mut(&mut trial).restart(|task| service.instance_with(task).is_some());
        service.trial = Some(trial);
    }
    retarget(service);
    Some(())
}

/// Sets the target, unless a removal would thereby skip the prerequisites of the current version. A service that is
/// deployed again in the middle of its removal launches its target.
pub(super) fn retarget(service: &mut Service) {
    let skips = service.is_removed && !service.current.spec.lifecycle.waits_for.is_empty();
    service.target = service.target.filter(|_| skips).or(Some(service.current.at));
}

impl State {
    pub(super) fn archive_service(&mut self, id: &Path, deployment: Uuid) -> Option<()> {
        let service = self.services.get(id)?;
        let stable = service.stable.and_then(|it| service.versions.get(&it));
        let version = Arc::clone(stable.unwrap_or(&service.current));
        self.archive.insert(id.clone(), Archived { deployment, version });
        Some(())
    }

    /// Prunes the definitions that a deployment has removed, when the deployment itself is pruned.
    pub(super) fn prune_archive(&mut self, deployment: &Deployment) {
        for id in deployment.actions().map(|it| &it.service) {
            if self.archive.get(id).is_some_and(|it| it.deployment == deployment.id) {
                self.archive.remove(id);
            }
        }
    }

    /// Keeps the members of a new namespace from restoring the definitions of its name's earlier users, and drops those
    /// of a deleted project.
    pub(super) fn note_platform_event(&mut self, event: &platform_state::Event) {
        use namespaces::Event::{NamespaceCreated, NamespaceDeleted};
        if let platform_state::Event::Projects(projects::Event::ProjectDeleted { project }) = event
        {
            let own = self
                .archive
                .keys()
                .filter(|id| id.parent().is_some_and(|group| group.as_str() == &**project));
            for id in own.cloned().collect::<Vec<_>>() {
                self.archive.remove(&id);
            }
        }
        if let platform_state::Event::Namespaces(
            NamespaceCreated { name } | NamespaceDeleted { name },
        ) = event
        {
            self.job_usage.remove(&**name);
            for project in
                self.projects.clone().keys().filter(|id| prefix_of(id.as_str()) == &**name)
            {
                self.delete_releases(project);
            }
            let own = self.archive.keys().filter(|it| prefix_of(it.as_str()) == &**name);
            for id in own.cloned().collect::<Vec<_>>() {
                self.archive.remove(&id);
            }
        }
    }
}
