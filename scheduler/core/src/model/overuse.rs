//! Reads what services use above their reservations, in the units of placement and of the allocator.

use std::collections::BTreeMap;

use statemachine::resources::{Name, Quantities, Resource, Value};
use statemachine::{AgentId, Role};

use super::state::State;

impl State {
    /// Returns the megabytes that services use above their reservations on an agent.
    pub fn overused_mb(&self, agent: AgentId) -> u64 {
        self.platform.usage.memory.get(&agent).map_or(0, |memory| memory.0.unsigned_abs() / 1000)
    }

    /// Returns what counts for each role's share besides its allocations.
    pub(crate) fn overuse_by_role(&self) -> BTreeMap<Role, Quantities> {
        let roles = self.platform.usage.roles.iter().filter(|_| !crate::planted("OveruseIsFree"));
        let charges = roles.map(|(role, overuse)| {
            let amounts = [(Name::Cpus, overuse.cpus()), (Name::Mem, overuse.memory())];
            let resources = amounts.map(|(name, amount)| Resource {
                name,
                value: Value::Scalar(amount),
                reservations: [].into(),
                disk: None,
                provider: None,
                shared: false,
                revocable: false,
            });
            (role.clone(), Quantities::of(&resources))
        });
        charges.collect()
    }
}
