//! Creates the volumes for data that an agent reports after the scheduler has given up its replica.

use statemachine::{AgentId, Time};
use task_preparation::replica::Unclaimed;

use super::Step;
use super::replicas::VOLUME_SIZE;
use crate::model::{Needs, VolumeOwner, VolumeRecord, Workload};
use crate::services::volume_owner;
use crate::stored::identify;
use crate::volumes::restore::unclaimed_data;

impl Step<'_> {
    /// Creates the volumes of a report. The agent repeats it if that fails.
    pub(super) fn claim_data(&mut self, agent: AgentId, data: &Unclaimed) {
        for (id, role) in &data.volumes {
            if !self.host.is_full() && self.framework().is_some() {
                self.claim_volume(agent, id, role);
            }
        }
    }

    fn claim_volume(&mut self, agent: AgentId, id: &str, role: &str) -> Option<()> {
        let (state, (service, replica, name)) = (&self.scheduler.state, unclaimed_data(id)?);
        if state.is_known_reservation(replica) || role == "*" {
            return None;
        }
        let (group, defined) = (service.parent()?, state.service(&service));
        let author = defined.and_then(|it| it.current.author.clone());
        let owner = volume_owner(state, &group).or(author);
        let needs = self.volume_needs(&Needs::of_role(role.into()), name, VOLUME_SIZE);
        let own = (VolumeOwner::Group, &group);
        // As after a restore, the service takes it up unless the successor has data too.
        let record = VolumeRecord {
            is_found: defined.is_some(),
            ..VolumeRecord::new(own, owner.as_ref(), &needs, (replica, agent), Time(0))
        };
        self.create_volume(identify(record), &needs)?;
        self.scheduler.agenda.workloads.insert(Workload::Service(service));
        Some(())
    }
}
