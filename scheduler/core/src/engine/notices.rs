//! Receives the notices of agents. The next step acts on them.

use statemachine::{AgentId, Session};
use task_orders::Notice;
use task_preparation::observation::Observation;

use super::Scheduler;

impl Scheduler {
    /// Notes a message that arrived in an agent's session, if it is about this scheduler's tasks.
    pub fn receive(
        &mut self,
        cluster: &statemachine::State,
        agent: AgentId,
        session: Session,
        notice: Notice,
    ) {
        let own = self.framework(cluster);
        let is_foreign =
            own.is_none_or(|own| notice.framework().is_some_and(|id| *own.wire_id != *id));
        // A host waits for the response even if the scheduler was never used.
        if is_foreign && notice != Notice::HostStopping {
            return;
        }
        match notice {
            Notice::SlotsProgressed { reports, .. } => {
                let known = self.reports.entry(agent).or_default();
                known.extend(reports.into_iter().map(|report| (report.task.clone(), report)));
            }
            Notice::Prepared { verdict, .. } => {
                self.receive_successor_verdict((agent, session), &verdict);
                self.receive_verdict(agent, session, verdict);
            }
            Notice::DataUnclaimed { data, .. } => drop(self.agenda.unclaimed.insert(agent, data)),
            Notice::Observed {
                task,
                observation: Observation::StopChecked { status, description },
                ..
            } => drop(self.receive_consent(agent, &task, (status, &description))),
            Notice::Observed { task, observation, .. } => {
                self.receive_observation(agent, &task, &observation);
            }
            Notice::HostStopping => drop(self.agenda.shutdowns.insert(agent, session)),
            Notice::Visited { visits } => self.receive_visits(visits),
            Notice::VolumesListed { volumes } => drop(self.agenda.records.insert(agent, volumes)),
        }
    }
}
