//! Reads the counters of a container: five files of its cgroups, or else its isolators' statistics.

use std::path::Path;
use std::sync::Arc;

use agent_containers::containerizer::Containerizer;
use agent_containers::containerizer::mesos::MesosContainerizer;
use agent_core::state::State;
use agent_model::keys::ExecutorKey;
use agent_shim::cgroups::files::{self, Numbers};
use agent_shim::cgroups::{Cgroups, Subsystem};
use task_samples::frame::Key;

use super::idle_cache::IdleCache;

/// Limits from here on mean that there is none.
const NO_LIMIT: u64 = 1 << 60;

/// An executor that runs.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) key: Key,
    pub(super) executor_id: String,
    pub(super) container_id: String,
    /// Its containers that have processes.
    containers: Vec<String>,
}

/// The counters of a container since its start, and its present memory.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Reading {
    pub(super) cpu_ms: u64,
    pub(super) memory_bytes: u64,
    pub(super) limit_bytes: u64,
    pub(super) oom_kills: u64,
    /// The kernel's high-water mark, which includes caches. It is read only once there are OOM kills.
    pub(super) peak_bytes: u64,
    /// The periods of its CPU limit in which it had work, and those in which it was throttled.
    pub(super) periods: (u64, u64),
}

#[derive(Clone, Debug)]
pub(crate) struct Meter {
    pub(crate) cgroups: Option<Arc<Cgroups>>,
    pub(crate) containerizer: Arc<MesosContainerizer>,
}

/// Returns the key under which an executor's usage is stored.
pub(super) fn key_of(state: &State, executor: &ExecutorKey) -> Key {
    let workload = state.framework_workload(&executor.framework_id);
    Key::of_executor(&executor.framework_id, &executor.executor_id).in_framework(workload)
}

pub(super) fn running(state: &State) -> Vec<Target> {
    let executors = state.executors.iter().filter(|(_, executor)| !executor.has_ended);
    let targets = executors.map(|(key, executor)| Target {
        key: key_of(state, key),
        executor_id: key.executor_id.clone(),
        container_id: executor.container_id.clone(),
        containers: executor.running_containers(),
    });
    targets.collect()
}

impl Meter {
    /// Returns `None` if the container has not started yet, or has been removed.
    pub(super) fn read(&self, target: &Target, idle: &mut IdleCache<Reading>) -> Option<Reading> {
        let id = &target.container_id;
        let cpu_ns = self.cpu_ns(id);
        idle.get_or_read(id, cpu_ns, || self.read_all(target, cpu_ns.map(|it| it / 1_000_000)))
    }

    fn read_all(&self, target: &Target, cpu_ms: Option<u64>) -> Option<Reading> {
        let id = &target.container_id;
        let (cpu_ms, (memory_bytes, limit_bytes)) = match (cpu_ms, self.memory(id)) {
            (Some(cpu_ms), Some(memory)) => (cpu_ms, memory),
            (cpu_ms, memory) => {
                let (total_ms, bytes) = self.statistics(target)?;
                (cpu_ms.unwrap_or(total_ms), memory.unwrap_or((bytes, 0)))
            }
        };
        let oom_kills = self.oom_kills(id);
        let peak_bytes = if oom_kills > 0 { self.peak_bytes(id).unwrap_or(0) } else { 0 };
        let periods = self.periods(id).unwrap_or_default();
        Some(Reading { cpu_ms, memory_bytes, limit_bytes, oom_kills, peak_bytes, periods })
    }

    fn periods(&self, id: &str) -> Option<(u64, u64)> {
        let directory = self.cgroups.as_ref()?.directory(Subsystem::Cpu, id);
        let numbers = Numbers::read(&directory, "cpu.stat")?;
        numbers.get("nr_periods").zip(numbers.get("nr_throttled"))
    }

    fn peak_bytes(&self, id: &str) -> Option<u64> {
        let cgroups = self.cgroups.as_ref()?;
        let file = if cgroups.is_unified() { "memory.peak" } else { "memory.max_usage_in_bytes" };
        files::number(&cgroups.directory(Subsystem::Memory, id), file)
    }

    /// Returns the CPU time of a container's cgroup.
    pub(crate) fn cpu_ms(&self, id: &str) -> Option<u64> {
        self.cgroups.as_ref()?.cpu_ms(id)
    }

    pub(super) fn cpu_ns(&self, id: &str) -> Option<u64> {
        self.cgroups.as_ref()?.cpu_ns(id)
    }

    /// Returns the memory that eviction also counts, and the limit or 0.
    fn memory(&self, id: &str) -> Option<(u64, u64)> {
        let cgroups = self.cgroups.as_ref()?;
        let directory = cgroups.directory(Subsystem::Memory, id);
        let file = if cgroups.is_unified() { "memory.max" } else { "memory.limit_in_bytes" };
        let limit = files::number(&directory, file)?;
        Some((cgroups.used_bytes(&directory), if limit < NO_LIMIT { limit } else { 0 }))
    }

    /// Counts the processes that were OOM-killed in a container and in those nested in it.
    pub(super) fn oom_kills(&self, id: &str) -> u64 {
        let Some(cgroups) = &self.cgroups else { return 0 };
        let directory = cgroups.directory(Subsystem::Memory, id);
        let count = |directory: &Path, file| Numbers::read(directory, file)?.get("oom_kill");
        if cgroups.is_unified() {
            return count(&directory, "memory.events").unwrap_or(0);
        }
        // Cgroups v1 counts a kill only in the victim's own cgroup.
        let children = files::directories(&directory).unwrap_or_default();
        children.iter().chain([&directory]).filter_map(|it| count(it, "memory.oom_control")).sum()
    }

    fn statistics(&self, target: &Target) -> Option<(u64, u64)> {
        let parts = target.containers.iter().filter_map(|id| {
            let usage = self.containerizer.usage(id);
            let seconds = usage.cpus_user_time_secs() + usage.cpus_system_time_secs();
            Some(((seconds * 1000.0) as u64, usage.mem_rss_bytes?))
        });
        parts.reduce(|sum, part| (sum.0 + part.0, sum.1 + part.1))
    }
}
