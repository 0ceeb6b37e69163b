//! Asks agents about the instances of an update, and collects their observations. A new leader asks again.

use std::collections::{BTreeMap, BTreeSet};

use statemachine::{AgentId, TaskId, Time};
use task_orders::Order;
use task_preparation::observation::{Inquiry, Observation, Visits};

use super::watch::{Asked, Moment, Visitors, Watch};
use super::{Scheduler, Step};
use crate::model::{Instance, Path, Workload};

impl Scheduler {
    /// Notes an observation that was requested from this agent.
    pub(super) fn receive_observation(
        &mut self,
        agent: AgentId,
        task: &str,
        observation: &Observation,
    ) {
        let key: (TaskId, _) = (task.into(), observation.route().map(str::to_owned));
        for (id, watch) in &mut self.watches {
            if let Some(asked) = watch.asked.get_mut(&key).filter(|asked| asked.agent == agent) {
                asked.is_answered = true;
                watch.inbox.push((key.0.clone(), observation.clone()));
                self.agenda.workloads.insert(Workload::Service(id.clone()));
            }
        }
    }

    /// Notes the requests of visitors to the services that are being updated.
    pub(super) fn receive_visits(&mut self, visits: Vec<Visits>) {
        for counted in visits {
            if let Ok(id) = counted.service.parse::<Path>()
                && let Some(watch) = self.watches.get_mut(&id)
            {
                watch.visitors.inbox.push(counted);
                self.agenda.workloads.insert(Workload::Service(id));
            }
        }
    }
}

impl Step<'_> {
    /// Records the observations of a service's update, asks for the next ones, and fails the update if they demand that.
    /// Returns when it is due again.
    pub(super) fn review_update(&mut self, id: &Path) -> Option<Time> {
        self.review_data_users(id);
        let deployment = self.scheduler.state.service(id).and_then(|own| own.rollout);
        let deployment = deployment.map(|rollout| rollout.deployment);
        let watches = &mut self.scheduler.watches;
        if watches.get(id).is_some_and(|watch| Some(watch.deployment) != deployment) {
            watches.remove(id);
        }
        deployment?;
        let inbox = watches.get_mut(id).map_or_default(|watch| std::mem::take(&mut watch.inbox));
        for (task, observation) in inbox {
            let (route, error) = match observation {
                Observation::Data { is_unchanged } => {
                    self.record_data(id, task, is_unchanged);
                    continue;
                }
                Observation::StopChecked { .. } => continue,
                Observation::Response { route, status } => {
                    (route, (status >= 500).then(|| format!("responds with {status}")))
                }
                Observation::NoResponse { route, cause } => {
                    (route, Some(format!("fails with \"{cause}\"")))
                }
            };
            if let Some(labelled) = Moment::of(&route) {
                self.record_project_route(id, labelled, error);
            } else {
                self.record_response(id, task, route, error);
            }
        }
        [
            self.review_visitors(id),
            self.request_routes(id),
            self.review_project_routes(id),
            self.inspect_data(id),
            self.limit_errors(id),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Sends an inquiry for the update of the service `id`, unless it was sent within `pause_ms`. Returns when it is due again.
    pub(super) fn inquire(
        &mut self,
        id: &Path,
        instance: &Instance,
        inquiry: Inquiry,
        pause_ms: u64,
    ) -> Option<Time> {
        let (now, agent, task) = (self.now(), instance.agent, &instance.tasks.first()?.id);
        let framework = self.framework()?.wire_id.to_string();
        let deployment = self.scheduler.state.service(id)?.rollout?.deployment;
        let watch = self.scheduler.watches.entry(id.clone()).or_insert_with(|| Watch {
            deployment,
            asked: BTreeMap::new(),
            inbox: Vec::new(),
            old_tasks: BTreeSet::new(),
            visitors: Visitors::default(),
            confirmed: BTreeSet::new(),
        });
        let key = (task.clone(), inquiry.route().map(str::to_owned));
        let earlier = watch.asked.get(&key);
        let due = earlier.filter(|own| own.at <= now).map(|own| own.at.after_ms(pause_ms));
        if due.is_some_and(|due| due > now) {
            return due;
        }
        let is_answered = earlier.is_some_and(|own| own.is_answered);
        watch.asked.insert(key, Asked { agent, at: now, is_answered });
        self.host.order(agent, Order::Observe { framework, task: task.to_string(), inquiry });
        Some(now.after_ms(pause_ms))
    }
}
