//! Maintains CPU and memory limits set by a previous agent run whose isolators are now disabled. The limits remain in
//! force, so they are still resized and OOM kills are still reported.

use agent_model::allocation::Allocation;
use agent_model::exit::Limitation;
use agent_model::launch::IsolateError;
use futures::future::BoxFuture;

use super::cpu::Cpu;
use super::mem::Memory;
use crate::isolators::Isolator;

#[derive(Debug)]
pub(crate) struct InheritedLimits {
    pub(crate) cpu: Option<Cpu>,
    pub(crate) memory: Option<Memory>,
}

impl InheritedLimits {
    /// Returns the memory isolator if the container has a limit. On cgroups v2, unlimited containers have the files
    /// too.
    fn memory(&self, container_id: &str) -> Option<&Memory> {
        self.memory.as_ref().filter(|memory| memory.limits(container_id))
    }
}

impl Isolator for InheritedLimits {
    fn name(&self) -> &'static str {
        "cgroups/former"
    }

    fn watch(&self, container_id: &str) -> Option<BoxFuture<'static, Limitation>> {
        self.memory(container_id)?.watch(container_id)
    }

    fn exceeded_limit(&self, container_id: &str) -> Option<Limitation> {
        self.memory(container_id)?.exceeded_limit(container_id)
    }

    fn share(&self, container_id: &str, share: &Allocation) -> Result<(), IsolateError> {
        self.update(container_id, share)
    }

    fn update(&self, container_id: &str, share: &Allocation) -> Result<(), IsolateError> {
        self.cpu.as_ref().map_or(Ok(()), |cpu| cpu.update(container_id, share))?;
        self.memory(container_id).map_or(Ok(()), |memory| memory.update(container_id, share))
    }

    fn cleanup(&self, container_id: &str) -> Result<(), IsolateError> {
        self.memory.as_ref().map_or(Ok(()), |memory| memory.cleanup(container_id))
    }
}
