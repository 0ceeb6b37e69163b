//! The records of the volumes on a simulated host.

use agent_core::decide::Input;
use agent_model::volume::Volume;
use task_preparation::volume::{Advance, Reported};

use super::Agent;

impl Agent {
    pub(super) fn advance_record(&mut self, advance: Advance) {
        let id = advance.record.id.clone();
        let generation = self.records.get(&id).map_or(0, |record| record.generation);
        if self.volumes.keys().any(|volume| volume.id == id) && advance.applies_to(generation) {
            self.records.insert(id, advance.record);
            self.report_records();
        }
    }

    pub(super) fn report_records(&mut self) {
        let report = |Volume { id, role, .. }: &Volume| Reported {
            id: id.clone(),
            role: role.clone(),
            record: self.records.get(id).cloned(),
            is_chosen: false,
        };
        let volumes: Vec<_> = self.volumes.keys().map(report).collect();
        if !volumes.is_empty() {
            self.inputs.push_back(Input::VolumesListed(volumes));
        }
    }
}
