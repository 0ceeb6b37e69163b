//! Finds the deployments that a backup may not match, such as that of a new password.

use std::collections::BTreeMap;

use platform_state::backups::Backup;
use statemachine::Time;

use crate::model::{Deployment, Path, Service, State, Workload};
use crate::volumes::units::Unit;

/// A service whose tasks differ from those that ran when a backup was taken.
#[derive(Clone, Copy, Debug)]
pub(super) struct Redeployed<'a> {
    pub(super) service: &'a Path,
    /// `None` while its deployment runs.
    pub(super) ended_at: Option<Time>,
}

/// Lists such services among the users of a unit and the other services of their projects.
pub(super) fn redeployed<'a>(
    state: &'a State,
    unit: &Unit,
    backup: &Backup,
) -> Vec<Redeployed<'a>> {
    let mut services = BTreeMap::<&Path, &Service>::new();
    for user in unit.users.keys() {
        let Workload::Service(id) = user else { continue };
        let project = id.parent().filter(|project| state.projects.contains_key(project));
        let others = project.iter().flat_map(|project| state.project_services(project));
        for service in others.chain(state.services.get(id).filter(|own| !own.is_removed)) {
            services.insert(&service.id, service);
        }
    }
    let ended = |deployment: &Deployment| deployment.outcome.as_ref().map(|(at, _)| *at);
    let finished = state.finished.iter().rev().map(|deployment| &**deployment);
    let later: Vec<&Deployment> = finished.take_while(|it| ended(it) > Some(backup.at)).collect();
    let changed = services.into_values().filter_map(|service| {
        let has_service = |it: &&Deployment| it.actions().any(|own| own.service == service.id);
        let running =
            service.rollout.and_then(|rollout| state.deployments.get(&rollout.deployment));
        let own: Vec<&Deployment> = later.iter().copied().filter(has_service).collect();
        // A backup from during a deployment may lack what the new tasks do to the data.
        let began = own.iter().map(|it| it.version).chain(running.map(|it| it.version));
        let limit = began.fold(backup.at.after_ms(1), Time::min);
        let current = &service.current;
        let differs = match service.versions.range(..limit).next_back() {
            Some((_, saved)) => {
                saved.spec.fingerprint != current.spec.fingerprint
                    || saved.images.conflicts_with(&current.images)
            }
            None => unit.users.contains_key(&Workload::Service(service.id.clone())),
        };
        let ended_at = own.into_iter().filter_map(ended).fold(current.at, Time::max);
        let ended_at = running.is_none().then_some(ended_at);
        differs.then_some(Redeployed { service: &service.id, ended_at })
    });
    changed.collect()
}
