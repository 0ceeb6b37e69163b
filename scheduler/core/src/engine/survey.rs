//! Notices a restore, and what agents hold that the scheduler's state lacks.

use std::sync::Arc;

use statemachine::Time;
use statemachine::agent::Agent;
use statemachine::task::Acknowledge;

use super::Step;
use crate::event::Event;
use crate::model::{JobTask, VolumeRecord, Workload};
use crate::volumes::restore::{confirmation, detection, early_runs, lost_history_end};
use crate::volumes::tombstones;
use crate::volumes::{
    destroyed_namesake, former_frameworks, found_on, instance_of_task, locate_at, resembles,
};

impl Step<'_> {
    pub(super) fn survey_agents(&mut self) {
        let (state, cluster) = (&self.scheduler.state, self.host.view().cluster);
        let agenda = &mut self.scheduler.agenda;
        let is_complete = std::mem::take(&mut agenda.survey.is_complete);
        if is_complete {
            agenda.survey.agents.extend(cluster.agents.keys());
        }
        while agenda.survey.postponed.first().is_some_and(|(at, _)| *at <= self.host.view().now) {
            agenda.survey.agents.extend(agenda.survey.postponed.pop_first().map(|(_, id)| id));
        }
        if agenda.survey.has_removals || !agenda.survey.agents.is_empty() {
            agenda.survey.agents.append(&mut agenda.survey.undecided);
        }
        if std::mem::take(&mut agenda.survey.has_removals) || is_complete {
            agenda.survey.agents.extend(state.absent_strays.keys());
            let unknown = state.owners.keys().filter(|it| state.task(cluster, it).is_none());
            agenda.tasks.extend(unknown.cloned());
            agenda.workloads.extend(state.stateful.values().cloned().map(Workload::Service));
        }
        let elected_at = cluster.cluster.elected_at;
        if std::mem::take(&mut self.scheduler.agenda.survey.is_restored) {
            self.note_restore(elected_at);
        }
        while !self.host.is_full()
            && let Some(id) = self.scheduler.agenda.survey.agents.pop_first()
        {
            if let Some(agent) = self.host.view().cluster.agents.get(&id).cloned() {
                self.survey_adoption(&agent);
                self.acknowledge_former(&agent);
                self.follow_lost_transfers(&agent);
                self.survey_volumes(&agent);
                self.release_orphans(&agent);
            }
            self.review_strays(id);
        }
    }

    fn note_restore(&mut self, at: Time) {
        let events = detection(&self.scheduler.state, at);
        for event in &events {
            self.record(event);
        }
        if !events.is_empty() {
            self.revoke_join_tokens();
        }
    }

    /// Ends the wait for the agents that a restored backup lacks.
    pub(super) fn confirm_restore(&mut self) {
        if let Some(event) = confirmation(&self.scheduler.state) {
            self.record(&event);
        }
    }

    fn survey_adoption(&mut self, agent: &Agent) {
        if agent.adoption.is_none() {
            return;
        }
        self.scheduler.agenda.survey.has_adoptions = true;
        self.resume_framework(agent);
        let (state, cluster) = (&self.scheduler.state, self.host.view().cluster);
        let services = agent.tasks.iter().filter_map(|it| instance_of_task(&it.task));
        let services = services.map(|it| it.0).filter(|it| state.services.contains_key(it));
        self.scheduler.agenda.workloads.extend(services.map(Workload::Service));
        let jobs = agent.tasks.iter().filter_map(|it| state.job(JobTask::parse(&it.task)?.job));
        self.scheduler.agenda.workloads.extend(jobs.map(|it| Workload::Job(it.name.clone())));
        // A copy of a data directory is recognized only by the agents that are ahead of it.
        if let Some(at) = lost_history_end(cluster, agent).filter(|_| !state.is_unused()) {
            self.note_restore(at);
        }
        for event in early_runs(&self.scheduler.state, agent) {
            self.record(&event);
        }
    }

    /// Continues as the framework that the scheduler had after the backup, if it has none in the backup.
    fn resume_framework(&mut self, agent: &Agent) {
        if self.framework().is_some() {
            return;
        }
        let (view, name) = (self.host.view(), &self.scheduler.options.framework_name);
        let mut frameworks =
            agent.tasks.iter().filter_map(|it| view.cluster.frameworks.get(&it.framework));
        let own = frameworks.find(|it| resembles(view, name, it));
        if let Some(framework) = own.map(|it| it.id) {
            self.record(&Event::SchedulerRegistered { framework });
            self.scheduler.agenda.subscription = true;
        }
    }

    /// Acknowledges the updates of the scheduler's former frameworks, which nothing else would.
    fn acknowledge_former(&mut self, agent: &Agent) {
        let view = self.host.view();
        let mut calls = Vec::new();
        for framework in former_frameworks(&self.scheduler.state, view) {
            for key in agent.tasks.iter().filter(|it| it.framework == framework) {
                let pending = view.cluster.tasks.get(key).and_then(|it| it.pending.as_ref());
                let (agent, task) = (Some(agent.id), key.task.clone());
                let update = pending.and_then(|it| it.update);
                calls.extend(update.map(|update| Acknowledge { framework, agent, task, update }));
            }
        }
        for call in calls {
            self.send(call);
        }
    }

    fn survey_volumes(&mut self, agent: &Agent) {
        for (id, found) in found_on(&self.scheduler.state, self.host.view().cluster, agent) {
            let (state, cluster) = (&self.scheduler.state, self.host.view().cluster);
            let retained = match (state.stateful.get(&id), state.retained.get(&id)) {
                (Some(service), _) => {
                    self.scheduler.agenda.workloads.insert(Workload::Service(service.clone()));
                    continue;
                }
                (None, Some(known)) => {
                    let holder = locate_at(cluster, known.place()).map(|it| it.agent.id);
                    let Some(agent) = holder.filter(|it| *it != known.agent) else {
                        continue;
                    };
                    VolumeRecord { agent, ..VolumeRecord::clone(known) }
                }
                (None, None) if state.releases.contains_key(&id) => continue,
                // Its last report may list volumes that were since destroyed, under its host's next id.
                (None, None) if !agent.connection.is_connected() => continue,
                (None, None) => {
                    let tombstone = state.tombstones.get(&id);
                    if tombstone.is_some_and(|it| tombstones::is_former(state, cluster, agent, it))
                    {
                        continue;
                    }
                    // The copies on all other hosts stay outdated.
                    let home = tombstone.map(|_| agent.description.hostname.clone());
                    if let Some(instance) = destroyed_namesake(state, cluster, &found) {
                        self.record(&Event::ReservationReleased { instance });
                    }
                    // An adopted framework reserves with its own principal.
                    let own = self.framework().and_then(|it| it.description.principal.clone());
                    VolumeRecord {
                        principal: found.principal.filter(|it| Some(it) != own.as_ref()),
                        home,
                        ..found
                    }
                }
            };
            self.record(&Event::VolumesRetained { retained: Arc::new(retained) });
        }
    }
}
