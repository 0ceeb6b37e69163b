//! An agent deletes a persistent volume only after a client has requested DESTROY.

use std::collections::BTreeSet;
use std::sync::Arc;

use statemachine::resources::Resources;

use super::{Violation, require};

/// The ids of the volumes that may be deleted. Simulated schedulers never reuse an id.
#[derive(Debug, Default)]
pub struct Volumes(BTreeSet<Arc<str>>);

impl Volumes {
    /// Records a DESTROY operation.
    pub fn destroy_requested(&mut self, volumes: &Resources) {
        self.0.extend(volumes.iter().filter_map(|it| Some(it.volume_id()?.1.clone())));
    }

    /// Checks the deletion of a volume's data.
    pub fn deleted(&self, agent: u8, id: &str) -> Result<(), Violation> {
        require(self.0.contains(id), "only DESTROY deletes a volume", || {
            format!("volume {id} on agent {agent}")
        })
    }
}
