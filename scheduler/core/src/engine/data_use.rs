//! Records whether the tasks of an update may have changed the data of its service. Without evidence, they have.

use statemachine::{Status, TaskId, Time};
use task_preparation::observation::Inquiry;

use super::Step;
use crate::event::Event;
use crate::model::{Evidence, Path, Recovery};
use crate::services::baseline::can_inquire;
use crate::services::monitor;
use crate::services::responses::is_observable;

/// The pause before the first inspection of an instance that is not ready, and between inspections.
const PAUSE_MS: u64 = 3000;

impl Step<'_> {
    /// Records what a status update shows about the data of its task's service.
    pub(super) fn record_data_access(&mut self, task: &TaskId, status: &Status) {
        let view = self.host.view();
        let Some((service, instance)) = self.scheduler.state.instance_of(task) else { return };
        let (id, task) = (service.id.clone(), task.clone());
        let is_user = service.data_users().any(|(user, _)| *user == task);
        if !is_user && !monitor::reaches_data(service, instance, status) {
            return;
        }
        let is_terminal = status.state.is_terminal();
        let is_observed = is_observable(view, service, instance)
            && !monitor::may_have_unseen_writes(&self.scheduler.state, service);
        let evidence = if is_terminal && is_observed && view.wire.is_data_unchanged(status) {
            is_user.then_some(Evidence::DataSpared { task })
        } else if is_terminal || !is_observed {
            return self.record_newer_data(&id);
        } else {
            (!is_user).then_some(Evidence::DataUsed { task, is_unchanged: false })
        };
        if let Some(evidence) = evidence {
            self.record(&Event::UpdateObserved { service: id, evidence });
        }
    }

    /// Records the inspection of a running task.
    pub(super) fn record_data(&mut self, id: &Path, task: TaskId, is_unchanged: bool) {
        let service = self.scheduler.state.service(id);
        let known = service.and_then(|own| own.trial.as_ref()?.data_users.get(&task).copied());
        if known.is_some() && !is_unchanged {
            self.record_newer_data(id);
        } else if known == Some(false) {
            let evidence = Evidence::DataUsed { task, is_unchanged };
            self.record(&Event::UpdateObserved { service: id.clone(), evidence });
        }
    }

    /// Gives up on the tasks that were removed without a terminal update of their agent.
    pub(super) fn review_data_users(&mut self, id: &Path) {
        let state = &self.scheduler.state;
        let mut users = state.service(id).into_iter().flat_map(|service| service.data_users());
        let has_lost = users.any(|(task, _)| state.instance_of(task).is_none());
        drop(users);
        if has_lost {
            self.record_newer_data(id);
        }
    }

    /// Has the data inspected while a new instance is slow to become ready, so that its failure finds recent evidence.
    /// Returns when the next inspection is due.
    pub(super) fn inspect_data(&mut self, id: &Path) -> Option<Time> {
        let (state, view) = (&self.scheduler.state, self.host.view());
        let service = state.service(id)?;
        let instance = service.instance_with(service.data_users().next()?.0)?.clone();
        if instance.ready_at.is_some() || !can_inquire(state, view, service, &instance) {
            return None;
        }
        let first_at = instance.launched_at.after_ms(PAUSE_MS);
        if first_at > view.now {
            return Some(first_at);
        }
        self.inquire(id, &instance, Inquiry::Data, PAUSE_MS)
    }

    /// Records that the data may have changed. A service that was returning to its stable version stays on the new one.
    fn record_newer_data(&mut self, id: &Path) {
        self.record(&Event::UpdateReachedData { service: id.clone() });
        let Some(service) = self.scheduler.state.service(id) else { return };
        let is_returning = service.recovery() == Some(Recovery::Revert);
        if let Some(failure) = service.failed_update.as_ref().filter(|_| is_returning) {
            let outlook = monitor::describe_recovery(service, Recovery::Keep);
            let cause = format!("{}; {outlook}", failure.cause);
            for event in monitor::mark_failed(service, cause.into()) {
                self.record(&event);
            }
        }
    }
}
