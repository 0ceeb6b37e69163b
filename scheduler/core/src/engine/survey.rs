//! Notices a restore, and what agents hold that the scheduler's state lacks.

use std::sync::Arc;

use statemachine::Time;
use statemachine::agent::Agent;

use super::Step;
use crate::event::Event;
use crate::model::{Instance, Retained, Workload};
use crate::volumes::{found_on, instance_of_task, locate};

impl Step<'_> {
    pub(super) fn survey_agents(&mut self) {
        let (state, cluster) = (&self.scheduler.state, self.host.view().cluster);
        let agenda = &mut self.scheduler.agenda;
        let is_complete = std::mem::take(&mut agenda.survey.is_complete);
        if is_complete {
            agenda.survey.agents.extend(cluster.agents.keys());
        }
        if std::mem::take(&mut agenda.survey.has_removals) || is_complete {
            let unknown = state.owners.keys().filter(|it| state.task(cluster, it).is_none());
            agenda.tasks.extend(unknown.cloned());
            agenda.workloads.extend(state.stateful.values().cloned().map(Workload::Service));
        }
        let elected_at = cluster.cluster.elected_at;
        if self.host.view().has_workloads_level()
            && std::mem::take(&mut self.scheduler.agenda.survey.is_restored)
        {
            self.note_restore(elected_at);
        }
        while !self.host.is_full()
            && let Some(id) = self.scheduler.agenda.survey.agents.pop_first()
        {
            let agent = self.host.view().cluster.agents.get(&id).cloned();
            if let Some(agent) = agent.filter(|_| self.host.view().has_workloads_level()) {
                self.survey_adoption(&agent);
                self.survey_volumes(&agent);
            }
        }
    }

    fn note_restore(&mut self, at: Time) {
        if self.scheduler.state.restored_at < Some(at) {
            self.record(&Event::RestoreDetected { at });
        }
    }

    fn survey_adoption(&mut self, agent: &Agent) {
        let Some(adoption) = agent.adoption else { return };
        self.scheduler.agenda.survey.has_adoptions = true;
        self.resume_framework(agent);
        let (state, cluster) = (&self.scheduler.state, self.host.view().cluster);
        let own = agent.tasks.iter().filter(|it| Some(it.framework) == state.framework);
        let services = own.filter_map(|it| instance_of_task(&it.task)).map(|it| it.0);
        self.scheduler.agenda.workloads.extend(services.map(Workload::Service));
        // A copy of a data directory is recognized only by the agents that are ahead of it.
        let epoch = cluster.cluster.epoch_that_skipped(adoption.position);
        if let Some((at, _)) = epoch.filter(|_| !state.is_unused()) {
            self.note_restore(at);
        }
    }

    /// Continues as the framework that the scheduler had after the backup, if it has none in the backup.
    fn resume_framework(&mut self, agent: &Agent) {
        if self.framework().is_some() {
            return;
        }
        let (view, name) = (self.host.view(), &self.scheduler.options.framework_name);
        let frameworks =
            agent.tasks.iter().filter_map(|it| view.cluster.frameworks.get(&it.framework));
        let own = frameworks.filter(|it| !it.connection.is_connected()).find(|framework| {
            let found = &framework.description;
            let expected = view.wire.framework(name, &found.user, &found.roles);
            (&found.payload, &found.principal, found.failover_timeout_ms)
                == (&expected.payload, &None, expected.failover_timeout_ms)
        });
        if let Some(framework) = own.map(|it| it.id) {
            self.record(&Event::SchedulerRegistered { framework });
            self.scheduler.agenda.subscription = true;
        }
    }

    fn survey_volumes(&mut self, agent: &Agent) {
        for (id, found) in found_on(self.host.view().cluster, agent) {
            let (state, cluster) = (&self.scheduler.state, self.host.view().cluster);
            let retained = match (state.stateful.get(&id), state.retained.get(&id)) {
                (Some(service), _) => {
                    self.scheduler.agenda.workloads.insert(Workload::Service(service.clone()));
                    continue;
                }
                (None, Some(known)) => {
                    let holder = locate(cluster, &known.instance).map(|it| it.agent.id);
                    let Some(agent) = holder.filter(|it| *it != known.instance.agent) else {
                        continue;
                    };
                    let instance = Instance { agent, ..known.instance.clone() };
                    Retained { instance, ..Retained::clone(known) }
                }
                (None, None) if state.releases.contains_key(&id) => continue,
                (None, None) => {
                    // An adopted framework reserves with its own principal.
                    let own = self.framework().and_then(|it| it.description.principal.clone());
                    Retained { owner: found.owner.filter(|it| Some(it) != own.as_ref()), ..found }
                }
            };
            self.record(&Event::VolumesRetained { retained: Arc::new(retained) });
        }
    }
}
