//! Answers the built-in scheduler's [inquiries](task_preparation::observation) about running tasks, and passes on how
//! instances respond to visitors. Nothing is checkpointed, because the scheduler repeats its inquiries.

use std::time::Duration;

use agent_model::keys::ExecutorKey;
use task_orders::Notice;
use task_preparation::observation::{Inquiry, Observation, Visits};

use super::{Effect, Transition};

/// How long after a service's last server error its requests are still passed on.
const VISITS_RETENTION: Duration = Duration::from_secs(15);

impl Transition<'_> {
    /// Starts an observation, unless the same one is in progress.
    pub(super) fn observe(
        &mut self,
        framework: String,
        task: String,
        inquiry: Inquiry,
    ) -> Option<()> {
        let (executor, container_id) = self.started_command(framework, task)?;
        let subject = inquiry.subject();
        let effect = match inquiry {
            Inquiry::Data => Effect::InspectData { executor, container_id: container_id.clone() },
            Inquiry::MayStop { command, timeout_ms } => {
                let container = Box::new(self.container(&executor, &container_id)?);
                let limit = Duration::from_millis(timeout_ms);
                Effect::CheckStop { executor, container, command, limit }
            }
            Inquiry::Route(request) => {
                let planned = self.live.containers.get(&container_id)?.checked.planned.as_ref()?;
                let port = planned.port(&request.port)?.clone();
                let container = Box::new(self.container(&executor, &container_id)?);
                let target = Box::new((self.task_ip(&container_id), port));
                Effect::RequestRoute { executor, container, target, request: Box::new(request) }
            }
        };
        if self.live.containers.get_mut(&container_id)?.inquiries.insert(subject) {
            self.effect(effect);
        }
        Some(())
    }

    /// Sends the result of an observation.
    pub(super) fn observed(
        &mut self,
        key: ExecutorKey,
        container_id: &str,
        observation: Observation,
    ) {
        if let Some(live) = self.live.containers.get_mut(container_id) {
            live.inquiries.remove(&observation.subject());
        }
        let (framework, task) = (key.framework_id, key.executor_id);
        self.notify(Notice::Observed { framework, task, observation });
    }

    /// Has the terminal update of a container report that it has changed nothing in its writable mounts.
    pub(super) fn data_spared(&mut self, container_id: &str) {
        if let Some(live) = self.live.containers.get_mut(container_id) {
            live.has_spared_data = true;
        }
    }

    /// Passes on the counts of the services that have recently had a server error. The others cannot fail an update.
    pub(super) fn visited(&mut self, mut visits: Vec<Visits>) {
        let (now, failing) = (self.now, &mut self.live.failing_services);
        failing.retain(|_, at| now.saturating_duration_since(*at) < VISITS_RETENTION);
        let failed = visits.iter().filter(|own| own.errors > 0 && !own.instance.is_empty());
        failing.extend(failed.map(|own| (own.service.clone(), now)));
        visits.retain(|own| failing.contains_key(&own.service));
        if !visits.is_empty() {
            self.notify(Notice::Visited { visits });
        }
    }
}
