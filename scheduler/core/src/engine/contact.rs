//! Handles agents that fall silent or return, and records what that means for instances and for placement.

use std::collections::BTreeMap;

use statemachine::agent::TaskReport;
use statemachine::{AgentId, FrameworkId, Session, TaskId, TaskKey, TaskState, Time};

use super::{Scheduler, Step};
use crate::event::Event;
use crate::model::{Path, Workload};
use crate::placement::Demand;
use crate::volumes::restore::may_lack_events;
use crate::volumes::{former_frameworks, instance_of_task};

/// A smaller growth of the lag is not worth a scan of the agents.
const LAG_STEP_MS: u64 = 250;

impl Scheduler {
    /// Notes how far the journal's time has fallen behind the monotonic clock since the election, so that a slow
    /// journal does not keep a dead host in discovery.
    pub fn report_lag(&mut self, cluster: &statemachine::State, lag_ms: u64) {
        if lag_ms < self.contacts.lag_ms + LAG_STEP_MS || self.state.is_unused() {
            return;
        }
        for agent in cluster.agents.values() {
            if self.contacts.absent_from(cluster, agent, false) > Some(cluster.cluster.now) {
                self.agenda.note_agent(&self.state, cluster, agent.id);
                self.agenda.survey.agents.extend(agent.adoption.map(|_| agent.id));
            }
        }
        self.contacts.lag_ms = lag_ms;
    }

    /// Replaces the agents that do not respond on their open session. The master closes such a session only after
    /// the ping timeouts, which is too late for discovery.
    pub fn report_silence(
        &mut self,
        cluster: &statemachine::State,
        silent: BTreeMap<AgentId, Session>,
    ) {
        let earlier = std::mem::replace(&mut self.contacts.silent, silent);
        let silent = &self.contacts.silent;
        let agents = earlier.keys().chain(silent.keys());
        for agent in agents.filter(|it| earlier.get(it) != silent.get(it)) {
            self.agenda.note_agent(&self.state, cluster, *agent);
            self.agenda.survey.agents.extend(may_lack_events(&self.state).then_some(*agent));
        }
        self.agenda.search_all();
    }

    /// Lists the tasks of a registering agent whose latest update a restore may have lost. Agents report only changes,
    /// so such a task would look unstarted or unhealthy forever.
    pub fn doubtful_tasks(
        &self,
        cluster: &statemachine::State,
        reports: &[TaskReport],
    ) -> BTreeMap<FrameworkId, Vec<(TaskId, TaskState)>> {
        let mut doubtful: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for report in reports.iter().filter(|it| it.state == TaskState::Running) {
            let Some(framework) = cluster.framework_by_wire_id(&report.framework) else { continue };
            let key = TaskKey { framework: framework.id, task: report.task.clone() };
            let Some(task) = cluster.tasks.get(&key) else { continue };
            let own = self.state.framework.filter(|it| *it == key.framework);
            let instance = own.and_then(|_| self.state.instance_of(&key.task));
            let is_unready =
                instance.is_some_and(|(_, it)| it.stopping.is_none() && !it.is_ready());
            if is_unready || matches!(task.state, TaskState::Staging | TaskState::Starting) {
                doubtful.entry(key.framework).or_default().push((key.task, task.state));
            }
        }
        doubtful
    }
}

impl Step<'_> {
    /// Records which instances of a service are out of contact. Returns when that may change without an event.
    pub(super) fn review_contact(&mut self, id: &Path) -> Option<Time> {
        let Scheduler { state, contacts, options, .. } = &*self.scheduler;
        let service = state.services.get(id)?;
        let (events, wake) =
            contacts.review((state, self.host.view()), service, options.ping_timeout_ms);
        for event in &events {
            self.record(event);
        }
        wake
    }

    /// Records whether an agent's tasks of services that a restore has lost are out of contact.
    pub(super) fn review_strays(&mut self, id: AgentId) {
        let (Scheduler { state, contacts, agenda, .. }, view) =
            (&mut *self.scheduler, self.host.view());
        let (earlier, mut tasks) = (state.absent_strays.get(&id), Vec::new());
        if let Some(agent) = view.cluster.agents.get(&id).filter(|agent| agent.adoption.is_some())
            && let Some(deadline) = contacts.absent_from(view.cluster, agent, earlier.is_some())
        {
            let former = former_frameworks(state, view);
            let strays = agent.tasks.iter().filter(|key| {
                (Some(key.framework) == state.framework || former.contains(&key.framework))
                    && !state.owners.contains_key(&key.task)
                    && instance_of_task(&key.task).is_some()
            });
            tasks.extend(strays.map(|key| key.task.clone()));
            if deadline > view.now && !tasks.is_empty() {
                agenda.survey.postponed.insert((deadline, id));
                return;
            }
        }
        if earlier.map_or(&[][..], Vec::as_slice) != tasks {
            self.record(&Event::StrayContactChanged { agent: id, absent: tasks });
        }
    }

    /// Adds the agents that a workload avoids to its demand.
    pub(super) fn steer(&self, workload: &Workload, demand: &mut Demand) {
        let avoidance = self.scheduler.failures.avoidance(workload, self.now());
        (demand.avoidance.failed, demand.avoidance.latest) = (avoidance.failed, avoidance.latest);
    }
}
