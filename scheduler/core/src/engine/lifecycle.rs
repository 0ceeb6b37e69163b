//! Starts the rollouts whose prerequisites are met, and records the exits that a restart policy counts.

use std::sync::Arc;

use statemachine::{Status, TaskId};

use super::Step;
use crate::event::Event;
use crate::model::{Instance, Path, Service, Workload};
use crate::services::{awaited, count_exit, is_gated, stops_after};

impl Step<'_> {
    /// Wakes the services that wait for this one, and starts its own rollout if it may. Returns whether it did.
    pub(super) fn follow_prerequisites(&mut self, id: &Path) -> bool {
        let followers = self.scheduler.followers.remove(id).into_iter().flatten();
        let state = &self.scheduler.state;
        for follower in followers {
            let service = state.services.get(&follower);
            let running = service.and_then(|it| stops_after(state, self.host.view().cluster, it));
            // This service may in turn wait for the follower, and the two would wake each other forever.
            if running.as_ref() == Some(id) {
                self.scheduler.followers.entry(id.clone()).or_default().insert(follower);
            } else {
                self.scheduler.agenda.workloads.insert(Workload::Service(follower));
            }
        }
        let service =
            state.service(id).filter(|it| !it.current.spec.lifecycle.waits_for.is_empty());
        let Some(service) = service else { return false };
        if let Some(other) = awaited(state, self.host.view().cluster, service) {
            self.scheduler.followers.entry(other).or_default().insert(id.clone());
            return false;
        }
        let Some(rollout) = service.rollout.filter(|_| is_gated(state, service)) else {
            return false;
        };
        self.record(&Event::RolloutStarted { deployment: rollout.deployment, service: id.clone() });
        true
    }

    /// Records the end of a task that the scheduler had not stopped. Returns whether it is a success.
    pub(super) fn record_exit(
        &mut self,
        service: &Service,
        task: (&Instance, &TaskId),
        status: &Status,
    ) -> bool {
        let Some((exits, is_success)) = count_exit(&self.scheduler.state, service, task, status)
        else {
            return false;
        };
        self.record(&Event::ExitsChanged { service: service.id.clone(), exits: Arc::new(exits) });
        is_success
    }
}
