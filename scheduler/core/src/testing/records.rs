//! The records on one agent's disk.

use std::collections::BTreeMap;

use statemachine::AgentId;
use task_orders::{Notice, Order};
use task_preparation::volume::{Record, Reported};

use super::Harness;

/// The records of an agent's volumes, by their persistence ids. A clone is a snapshot of its disk.
#[derive(Clone, Debug, Default)]
pub struct Records(pub BTreeMap<String, Record>);

impl Records {
    /// Returns the generation of a volume.
    pub fn generation(&self, id: &str) -> u64 {
        self.0.get(id).map_or(0, |record| record.generation)
    }

    /// Executes a connected agent's orders about records, and reports its volumes.
    pub fn exchange(&mut self, harness: &mut Harness, agent: AgentId) {
        let is_own = |(to, order): &mut (AgentId, Order)| {
            *to == agent && matches!(order, Order::AdvanceVolume { .. })
        };
        let orders: Vec<_> = harness.host.orders.extract_if(.., is_own).collect();
        let own = harness.cluster().agents.get(&agent).filter(|it| it.connection.is_connected());
        let Some(own) = own.cloned() else { return };
        for (_, order) in orders {
            if let Order::AdvanceVolume { advance } = order
                && advance.applies_to(self.generation(&advance.record.id))
            {
                self.0.insert(advance.record.id.clone(), advance.record);
            }
        }
        let ids = own.total.iter().filter_map(|it| it.volume_id());
        let volumes: Vec<_> = ids
            .map(|(role, id)| Reported {
                id: id.to_string(),
                role: role.to_string(),
                record: self.0.get(&**id).cloned(),
                is_chosen: false,
            })
            .collect();
        self.0.retain(|id, _| volumes.iter().any(|it| it.id == *id));
        harness.notify(agent, |_| Notice::VolumesListed { volumes });
    }
}
