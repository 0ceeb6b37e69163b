//! Brings back the services that a failing release has already displaced.

use std::collections::BTreeMap;

use super::handover::{Named, shares_data};
use super::monitor::{recovery, writes_data};
use super::replicas::LAUNCH_FAILED;
use crate::model::releases::History;
use crate::model::{Action, ActionKind, Deployment, Path, Phase, Recovery, Service, State};

/// What a failing release does about the services whose place an unfinished one has already taken.
#[derive(Debug, Default)]
pub(crate) struct Reinstatement {
    /// The actions to reverse.
    pub(crate) actions: BTreeMap<Path, Action>,
    /// Describes what becomes of each displaced service.
    pub(crate) outlooks: Vec<String>,
}

/// A service that the failing deployment defines.
struct Changed<'a> {
    action: &'a Action,
    service: &'a Service,
}

impl Changed<'_> {
    fn is_done(&self) -> bool {
        self.service.rollout.is_none_or(|rollout| rollout.phase == Phase::Done)
    }

    /// Returns whether its new version may have changed the data of its old one. A finished update has no record of that.
    fn has_newer_data(&self) -> bool {
        let Self { action, service } = *self;
        recovery(service) == Some(Recovery::Keep)
            || service.data_users().next().is_some()
            || self.is_done()
                && action.kind == ActionKind::Restart
                && (writes_data(&service.current.spec.template) || service.has_anonymous_data())
    }

    fn may_have_run(&self) -> bool {
        let Self { action, service } = *self;
        let has_hooks = service.current.spec.template.has_hooks_or_joins();
        action.kind != ActionKind::Start
            || service.exits.is_some()
            || service.instances.values().any(|instance| !instance.is_stopped())
            || service
                .last_failure
                .as_ref()
                .is_some_and(|failure| has_hooks || failure.reason != Some(LAUNCH_FAILED))
    }
}

/// Chooses the displaced services of the current release that return, if `deployment` belongs to a later one of `project`. None
/// returns to data that a new version may have changed.
pub(crate) fn reinstatement(
    state: &State,
    project: &Path,
    deployment: &Deployment,
) -> Option<Reinstatement> {
    let history = state.projects.get(project).filter(|_| deployment.rollback_of.is_none())?;
    history.active().find(|release| release.deployment == Some(deployment.id))?;
    let (released, earlier) =
        (&history.current()?.content.services, earlier_removals(state, history, deployment));
    let defined = deployment.actions().filter(|action| action.kind != ActionKind::Stop);
    let changed: Vec<Changed<'_>> = defined
        .filter_map(|action| Some(Changed { action, service: state.service(&action.service)? }))
        .collect();
    let mut result = Reinstatement::default();
    for action in
        deployment.actions().chain(&earlier).filter(|action| released.contains_key(&action.service))
    {
        let (id, Some(previous)) = (&action.service, &action.previous) else { continue };
        let rivals: Vec<_> =
            changed.iter().filter(|new| Named::of(new.service).displaces(state, action)).collect();
        if previous.spec.lifecycle.step || rivals.iter().all(|rival| rival.is_done()) {
            continue;
        }
        let has_written = |rival: &&Changed<'_>| {
            rival.has_newer_data()
                || shares_data(&previous.spec, &rival.service.current.spec)
                    && (rival.may_have_run() || earlier.contains(action))
        };
        if rivals.iter().any(has_written)
            || changed.iter().any(|own| own.service.id == *id && own.has_newer_data())
        {
            result.outlooks.push(format!(
                "{id} does not return, because the new version may have changed the data: `mesolith compose rollback` starts it, \
                 and with `--with-data` restores the snapshot of `up --snapshot`"
            ));
            continue;
        }
        result.outlooks.push(format!("{id} returns to its previous version"));
        result.actions.insert(id.clone(), action.clone());
        for Changed { action, service } in rivals {
            // Without a previous version, it is deleted.
            let previous = action.previous.clone().filter(|_| released.contains_key(&service.id));
            result.actions.insert(service.id.clone(), Action { previous, ..Action::clone(action) });
        }
    }
    Some(result)
}

/// Lists the removals by the unsuccessful releases between the current one and that of `deployment`.
fn earlier_removals(state: &State, history: &History, deployment: &Deployment) -> Vec<Action> {
    let released =
        history.current().into_iter().flat_map(|current| current.content.services.keys());
    let removals = released.filter_map(|id| {
        let archived =
            state.archive.get(id).filter(|archived| archived.deployment != deployment.id)?;
        history.all().find(|release| release.deployment == Some(archived.deployment))?;
        let (service_kind, previous) = (archived.version.spec.kind, Some(archived.version.clone()));
        Some(Action { service: id.clone(), service_kind, kind: ActionKind::Stop, previous })
    });
    removals.collect()
}
