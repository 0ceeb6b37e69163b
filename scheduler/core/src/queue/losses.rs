//! Finds when a service last lost an instance, which is when its replacement began to wait.

use std::collections::BTreeMap;

use statemachine::Time;

use crate::host::View;
use crate::model::{Instance, State, Workload};
use crate::placement::maintenance_period;

/// The losses of instances. The scheduler records only failures, so the others are read from the cluster's state.
pub(super) struct Losses<'a> {
    state: &'a State,
    view: View<'a>,
    /// The latest end of a completed task, by the id of its service.
    ends: BTreeMap<String, Time>,
}

impl<'a> Losses<'a> {
    pub(super) fn new(state: &'a State, view: View<'a>) -> Self {
        let framework = state.framework.and_then(|id| view.cluster.frameworks.get(&id));
        let mut ends = BTreeMap::<String, Time>::new();
        for task in framework.into_iter().flat_map(|framework| &framework.completed) {
            if let Some(((name, _), at)) =
                task.key.task.rsplit_once(".instance-").zip(task.completed_at)
            {
                let latest = ends.entry(format!("/{}", name.replace('_', "/"))).or_default();
                *latest = at.max(*latest);
            }
        }
        Self { state, view, ends }
    }

    /// Returns when a service's task last ended, or an instance's agent last went out of service. It is 0 for a job.
    pub(super) fn latest(&self, workload: &Workload) -> Time {
        let Workload::Service(id) = workload else { return Time(0) };
        let instances =
            self.state.services.get(id).into_iter().flat_map(|it| it.instances.values());
        let losses = instances.filter_map(|instance| self.out_of_service_since(instance));
        losses.chain(self.ends.get(id.as_str()).copied()).max().unwrap_or_default()
    }

    fn out_of_service_since(&self, instance: &Instance) -> Option<Time> {
        let agent = self.view.cluster.agents.get(&instance.agent)?;
        let maintenance = maintenance_period(self.view, instance.agent);
        let maintenance = maintenance.filter(|period| period.contains(&self.view.now));
        let drain = agent.drain.as_ref().map(|drain| drain.started_at);
        agent.unreachable_since.or(drain).or(maintenance.map(|period| period.start))
    }
}
