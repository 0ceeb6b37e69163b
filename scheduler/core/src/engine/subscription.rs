//! Subscribes the scheduler's framework, and keeps its roles and their suppression current.

use std::collections::BTreeSet;

use statemachine::framework::{Framework, ROLES_MAX, Revive, Subscribe, Suppress, Teardown};
use statemachine::offer::OfferConstraints;
use statemachine::{FrameworkId, LeaderSettings, Reply, Role};

use super::{SESSION, Step};
use crate::event::Event;
use crate::model::{Spec, State, Workload};
use crate::services::Rejection;

/// The number of one job's runs that can be new since the last step.
const NEW_RUNS_MAX: usize = 256;

impl Step<'_> {
    /// Subscribes after an election, and when a changed workload has a new role.
    pub(super) fn subscribe(&mut self) {
        if !std::mem::take(&mut self.scheduler.agenda.subscription) {
            return;
        }
        let (state, framework, view) = (&self.scheduler.state, self.framework(), self.host.view());
        let changed = self.scheduler.agenda.workloads.iter().flat_map(|id| newest_specs(state, id));
        let mut changed_roles =
            changed.map(|it| &it.needs.role).filter(|it| is_allowed(view.settings, it));
        let is_current = match &framework {
            Some(it) => {
                it.session() == Some(SESSION)
                    && changed_roles.all(|role| it.description.roles.contains(role))
            }
            None => !self.scheduler.has_workloads(),
        };
        if is_current {
            return;
        }
        if let (Ok(id), None) = (self.subscribe_as(framework.as_deref()), framework) {
            self.record(&Event::SchedulerRegistered { framework: id });
        }
    }

    /// Subscribes as another framework, records the events of its adoption, and removes the former framework.
    pub(super) fn adopt(&mut self, id: FrameworkId, events: &[Event]) -> Result<(), Rejection> {
        let adopted = self.host.view().cluster.frameworks.get(&id).cloned();
        let adopted = adopted.ok_or_else(|| Rejection::NotFound("the framework".into()))?;
        let former = self.framework().map(|it| it.id);
        self.subscribe_as(Some(&adopted))?;
        for event in events {
            self.record(event);
        }
        if let Some(framework) = former {
            self.send(Teardown { framework });
        }
        Ok(())
    }

    /// Subscribes with the roles of all workloads, as this framework or a new one.
    fn subscribe_as(&mut self, framework: Option<&Framework>) -> Result<FrameworkId, Rejection> {
        let (state, view) = (&self.scheduler.state, self.host.view());
        let versions = state.services.values().flat_map(|it| it.versions.values());
        let jobs = state.jobs.values().flat_map(|it| it.specs()).map(|it| &it.task);
        let specs = versions.map(|it| &it.spec).chain(jobs);
        let roles: BTreeSet<&Role> =
            specs.map(|it| &it.needs.role).filter(|it| is_allowed(view.settings, it)).collect();
        let roles: Vec<Role> = roles.into_iter().take(ROLES_MAX).cloned().collect();
        let user = if view.settings.root_submissions { "" } else { "nobody" };
        let mut description =
            view.wire.framework(&self.scheduler.options.framework_name, user, &roles);
        // An adopted framework has a principal, which cannot change.
        description.principal = framework.and_then(|it| it.description.principal.clone());
        let subscribe = Subscribe {
            wire_id: framework.map(|it| it.wire_id.clone()),
            description,
            suppressed: roles,
            constraints: OfferConstraints::default(),
            session: SESSION,
        };
        let (reply, _) = self.call(subscribe).map_err(|it| Rejection::Conflict(it.to_string()))?;
        let Reply::Subscribed(id, _) = reply else {
            return Err(Rejection::Conflict("the scheduler cannot subscribe".into()));
        };
        let pending = self.host.view().cluster.tasks_of(id).filter(|task| task.pending.is_some());
        self.scheduler.agenda.tasks.extend(pending.map(|task| task.key.task.clone()));
        self.scheduler.agenda.roles = true;
        Ok(id)
    }

    /// Suppresses the roles in which nothing can be launched, and revives the others if they are suppressed or in
    /// `refreshed`.
    pub(super) fn update_suppression(&mut self, refreshed: &BTreeSet<Role>) {
        let Some(own) = self.framework() else { return };
        let queue = &self.scheduler.agenda.waiting;
        let (mut revived, mut suppressed) = (Vec::new(), Vec::new());
        for role in own.description.roles.iter() {
            match (queue.first_ready(role).is_some(), own.suppressed.contains(role)) {
                (true, is_suppressed) if is_suppressed || refreshed.contains(role) => {
                    revived.push(role.clone());
                }
                (false, false) => suppressed.push(role.clone()),
                _ => {}
            }
        }
        if !revived.is_empty() {
            self.send(Revive { framework: own.id, roles: revived });
        }
        if !suppressed.is_empty() {
            self.send(Suppress { framework: own.id, roles: suppressed });
        }
    }
}

/// Returns a workload's current definition, and those of a job's latest runs. Earlier runs were checked before.
fn newest_specs<'a>(state: &'a State, id: &Workload) -> Vec<&'a Spec> {
    let Workload::Job(name) = id else { return Vec::from_iter(state.spec_of(id).map(|it| &**it)) };
    let Some(job) = state.jobs.get(name) else { return Vec::new() };
    let runs = job.active.values().rev().take(NEW_RUNS_MAX).map(|it| job.spec_of(it));
    runs.chain([&job.spec]).map(|it| &*it.task).collect()
}

fn is_allowed(settings: &LeaderSettings, role: &Role) -> bool {
    &**role == "*" || settings.roles.as_ref().is_none_or(|it| it.contains(role))
}
