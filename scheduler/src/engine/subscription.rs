//! Subscribes the scheduler's framework, and keeps its roles and their suppression current.

use std::collections::BTreeSet;

use statemachine::framework::{ROLES_MAX, Revive, Subscribe, Suppress};
use statemachine::offer::OfferConstraints;
use statemachine::{Reply, Role};

use super::{SESSION, Step};
use crate::event::Event;

impl Step<'_> {
    /// Subscribes after an election, and when a changed workload has a new role.
    pub(super) fn subscribe(&mut self) {
        if !std::mem::take(&mut self.scheduler.agenda.subscription) {
            return;
        }
        let (state, framework, view) = (&self.scheduler.state, self.framework(), self.host.view());
        let is_allowed = |role: &&Role| {
            &***role == "*" || view.settings.roles.as_ref().is_none_or(|it| it.contains(*role))
        };
        let changed = self.scheduler.agenda.workloads.iter().filter_map(|id| state.spec_of(id));
        let mut changed_roles = changed.map(|it| &it.needs.role).filter(is_allowed);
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
        let versions = state.services.values().flat_map(|it| it.versions.values());
        let specs = versions.map(|it| &it.spec).chain(state.jobs.values().map(|it| &it.spec.task));
        let roles: BTreeSet<&Role> = specs.map(|it| &it.needs.role).filter(is_allowed).collect();
        let roles: Vec<Role> = roles.into_iter().take(ROLES_MAX).cloned().collect();
        let user = if view.settings.root_submissions { "" } else { "nobody" };
        let subscribe = Subscribe {
            wire_id: framework.as_ref().map(|it| it.wire_id.clone()),
            description: view.wire.framework(&self.scheduler.options.framework_name, user, &roles),
            suppressed: roles,
            constraints: OfferConstraints::default(),
            session: SESSION,
        };
        let Ok((Reply::Subscribed(id, _), _)) = self.call(subscribe) else { return };
        if framework.is_none() {
            self.record(&Event::SchedulerRegistered { framework: id });
        }
        let pending = self.host.view().cluster.tasks_of(id).filter(|task| task.pending.is_some());
        self.scheduler.agenda.tasks.extend(pending.map(|task| task.key.task.clone()));
        self.scheduler.agenda.roles = true;
    }

    /// Suppresses the roles in which nothing can be launched, and revives the others if they are suppressed or in
    /// `refreshed`.
    pub(super) fn update_suppression(&mut self, refreshed: &BTreeSet<Role>) {
        let Some(own) = self.framework() else { return };
        let placeable = self.scheduler.agenda.waiting.values().filter(|it| !it.is_blocked);
        let wanted: BTreeSet<&Role> = placeable.map(|it| &it.demand.needs.role).collect();
        let (mut revived, mut suppressed) = (Vec::new(), Vec::new());
        for role in own.description.roles.iter() {
            match (wanted.contains(role), own.suppressed.contains(role)) {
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
