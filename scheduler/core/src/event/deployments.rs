//! Applies the events that start, advance and end deployments.

use std::sync::Arc;

use imbl::OrdSet;
use statemachine::Time;

use super::lifecycle::{retarget, start_rollout};
use crate::model::{
    Action, Deployment, FINISHED_DEPLOYMENTS_MAX, Outcome, Phase, Rollout, State, Uuid,
};

impl State {
    pub(super) fn deployment_mut(&mut self, id: Uuid) -> Option<&mut Deployment> {
        self.deployments.get_mut(&id).map(Arc::make_mut)
    }

    pub(super) fn start_deployment(
        &mut self,
        id: Uuid,
        version: Time,
        steps: &[Vec<Action>],
        rollback_of: Option<Uuid>,
    ) {
        let mut steps = steps.to_vec();
        for action in steps.iter_mut().flatten() {
            let Some(service) = self.service_mut(&action.service) else { continue };
            let stable = service.stable.and_then(|stable| service.versions.get(&stable));
            let previous = (!service.is_removed).then(|| stable.unwrap_or(&service.current));
            action.previous = previous.cloned();
            service.rollout = Some(Rollout {
                previous: previous.map(|version| version.at),
                is_promoted: rollback_of.is_some(),
                ..queued(id)
            });
        }
        self.version = version;
        let deployment = Deployment {
            id,
            version,
            steps: Arc::new(steps),
            started_steps: 0,
            pending: OrdSet::new(),
            rollback_of,
            outcome: None,
            author: None,
        };
        self.deployments.insert(id, Arc::new(deployment));
    }

    pub(super) fn advance(&mut self, id: Uuid, at: Time) -> Option<()> {
        let deployment = self.deployments.get(&id)?.clone();
        let mut pending = OrdSet::new();
        for action in deployment.steps.get(deployment.started_steps)? {
            let Some(service) = self.service_mut(&action.service) else { continue };
            if service.rollout.is_none_or(|it| it.deployment != id) {
                continue;
            }
            if service.is_removed || service.current.spec.lifecycle.waits_for.is_empty() {
                start_rollout(service, at);
            }
            pending.insert(action.service.clone());
        }
        let deployment = self.deployment_mut(id)?;
        deployment.started_steps += 1;
        deployment.pending = pending;
        Some(())
    }

    pub(super) fn end_deployment(&mut self, id: Uuid, at: Time, outcome: &Outcome) -> Option<()> {
        let mut deployment = Arc::unwrap_or_clone(self.deployments.remove(&id)?);
        for action in Arc::make_mut(&mut deployment.steps).iter_mut().flatten() {
            action.previous = None;
            let Some(service) = self.service_mut(&action.service) else { continue };
            // A service that a successor has taken over switches its version when that one reaches it.
            let Some(rollout) = service.rollout.take_if(|it| it.deployment == id) else { continue };
            // One that still waited for its prerequisites keeps the version that had met them.
            let has_waited = rollout.phase == Phase::Queued
                && !service.current.spec.lifecycle.waits_for.is_empty();
            if !has_waited || service.is_new() {
                retarget(service);
            }
        }
        deployment.outcome = Some((at, outcome.clone()));
        self.finished.push_back(Arc::new(deployment));
        if self.finished.len() > FINISHED_DEPLOYMENTS_MAX {
            let oldest = self.finished.pop_front()?;
            self.prune_archive(&oldest);
        }
        Some(())
    }
}

pub(super) fn queued(deployment: Uuid) -> Rollout {
    Rollout {
        deployment,
        phase: Phase::Queued,
        previous: None,
        is_promoted: false,
        healthy: 0,
        progress_at: Time(0),
    }
}
