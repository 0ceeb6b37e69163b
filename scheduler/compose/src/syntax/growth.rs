//! Bounds the data that short references expand to, such as port ranges and files that many services share.

use crate::node::{Node, Place, Result};
use crate::yaml;

const BYTES_MAX: usize = 128 << 20;

/// The approximate memory that expansions have added to a project.
#[derive(Default)]
pub(crate) struct Growth {
    bytes: usize,
}

impl Growth {
    /// Counts the expansion at `place`, and fails once the total exceeds the limit.
    pub(crate) fn add(&mut self, bytes: usize, place: &Place) -> Result<()> {
        self.bytes = self.bytes.saturating_add(bytes);
        if self.bytes > BYTES_MAX {
            let limit = BYTES_MAX >> 20;
            return Err(place.report(format!("the project expands to more than {limit} MiB")));
        }
        Ok(())
    }

    /// Counts a new or copied value.
    pub(crate) fn add_node(&mut self, node: &Node) -> Result<()> {
        self.add(yaml::memory(node, 0).map_err(|cause| node.error(cause))?, &node.place)
    }
}
