//! What the tasks of one framework use beyond their allocations. It is not offered again, and it counts for shares.

use std::collections::BTreeMap;

use imbl::OrdMap;

use crate::types::id::{AgentId, FrameworkId, Role};
use crate::types::resources::{Quantities, Scalar};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Overuse {
    /// It is still offered the memory, because only it can decide which of its tasks may return there.
    pub(super) framework: FrameworkId,
    pub(super) memory: OrdMap<AgentId, Scalar>,
    pub(super) roles: BTreeMap<Role, Quantities>,
}
