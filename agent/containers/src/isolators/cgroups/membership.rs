//! Isolators `cgroups/cpuset`, `cgroups/hugetlb` and `cgroups/perf_event`: create a cgroup per container for external
//! tools. The agent sets no limits in them.

use std::sync::Arc;

use agent_model::allocation::Allocation;
use agent_model::launch::IsolateError;
use agent_shim::cgroups::{Cgroups, Subsystem};
use agent_shim::container::spec::Spec;

use super::{failed, prepare};
use crate::container::Container;
use crate::isolators::Isolator;

#[derive(Debug)]
pub(crate) struct CgroupMembership {
    cgroups: Arc<Cgroups>,
    subsystem: Subsystem,
    name: &'static str,
}

impl CgroupMembership {
    /// Fails if the controller is unavailable.
    pub(crate) fn new(
        cgroups: Arc<Cgroups>,
        subsystem: Subsystem,
        name: &'static str,
    ) -> Result<Self, String> {
        cgroups.open(subsystem)?;
        Ok(Self { cgroups, subsystem, name })
    }
}

impl Isolator for CgroupMembership {
    fn name(&self) -> &'static str {
        self.name
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        prepare(&self.cgroups, self.subsystem, container, spec).map(drop)
    }

    fn share(&self, container_id: &str, _: &Allocation) -> Result<(), IsolateError> {
        let directory = self.cgroups.directory(self.subsystem, container_id);
        self.cgroups.make(self.subsystem, container_id).map(drop).map_err(failed(&directory))
    }
}
