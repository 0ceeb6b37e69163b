//! Limits the CPU and memory of DOCKER containers even if `--isolation` does not, and applies their resource parameters.
//!
//! The parameters are persisted in the container's runtime directory, and reapplied after every resize.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use agent_config::Flags;
use agent_config::isolation::IsolatorKind;
use agent_model::allocation::Allocation;
use agent_model::exit::Limitation;
use agent_model::launch::IsolateError;
use agent_shim::cgroups::{Cgroups, Subsystem, files};
use agent_shim::container::spec::Spec;
use agent_sys::kernel_files;
use container_model::LimitOptions;
use futures::future::BoxFuture;
use protocol::v1;

use super::cpu::Cpu;
use super::mem::Memory;
use crate::container::Container;
use crate::isolators::Isolator;
use crate::isolators::docker::reject;

const RECORD: &str = "docker-limits";

/// A parameter's name, and the subsystem, file and value that implement it.
type Setting = (&'static str, Subsystem, &'static str, String);

#[derive(Debug)]
pub(crate) struct DockerLimits {
    cgroups: Option<Arc<Cgroups>>,
    runtime_dir: PathBuf,
    /// The CPU and memory isolators that `--isolation` omits.
    implied: Vec<Box<dyn Isolator>>,
    has_subsystems: OnceLock<bool>,
}

impl DockerLimits {
    pub(crate) fn new(
        config: &Flags,
        cgroups: Option<&Arc<Cgroups>>,
        selected: &[IsolatorKind],
    ) -> Self {
        let missing = |kind| cgroups.filter(|_| !selected.contains(&kind)).cloned();
        let mut implied: Vec<Box<dyn Isolator>> = Vec::new();
        if let Some(cgroups) = missing(IsolatorKind::Cpu) {
            implied.push(Box::new(Cpu::new(cgroups, &config.isolation)));
        }
        if let Some(cgroups) = missing(IsolatorKind::Memory) {
            implied.push(Box::new(Memory::new(cgroups, config.isolation.cgroups_limit_swap)));
        }
        Self {
            cgroups: cgroups.cloned(),
            runtime_dir: config.runtime_dir(),
            implied,
            has_subsystems: OnceLock::new(),
        }
    }

    fn record(&self, container_id: &str) -> PathBuf {
        self.runtime_dir.join(container_id).join(RECORD)
    }

    fn implied_for(&self, container_id: &str) -> &[Box<dyn Isolator>] {
        if !self.implied.is_empty() && self.record(container_id).exists() {
            &self.implied
        } else {
            &[]
        }
    }

    fn has_subsystems(&self, cgroups: &Cgroups) -> bool {
        *self.has_subsystems.get_or_init(|| {
            let mut all = [Subsystem::Cpu, Subsystem::Cpuacct, Subsystem::Memory].into_iter();
            all.try_for_each(|subsystem| cgroups.open(subsystem))
                .inspect_err(|why| {
                    tracing::warn!(why, "cannot limit the CPU and memory of DOCKER containers");
                })
                .is_ok()
        })
    }
}

impl Isolator for DockerLimits {
    fn name(&self) -> &'static str {
        "docker/limits"
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        let options = &container.settings.limits;
        if spec.docker.is_none() || self.implied.is_empty() && *options == LimitOptions::default() {
            return Ok(());
        }
        let is_usable = |cgroups: &&Cgroups| {
            container.parent_sandbox().is_none() && self.has_subsystems(cgroups)
        };
        let Some(cgroups) = self.cgroups.as_deref().filter(is_usable) else {
            let why = "requires cgroups and a top-level container";
            return v1_settings(options).first().map_or(Ok(()), |(key, ..)| Err(reject(key, why)));
        };
        self.implied.iter().try_for_each(|isolator| isolator.prepare(container, spec))?;
        let mut written = Vec::new();
        for (key, subsystem, file, value) in settings(options, cgroups, &container.id)? {
            if key == "cpu-shares" && container.message.is_preemptible {
                return Err(reject(key, "cannot raise the idle priority of a preemptible job"));
            }
            let failed = |why: String| reject(key, format!("cannot be applied: {why}"));
            cgroups.open(subsystem).map_err(failed)?;
            super::prepare(cgroups, subsystem, container, spec)?;
            let file = cgroups.directory(subsystem, &container.id).join(file);
            // Like Docker, tolerate a kernel without swap accounting.
            if key != "memory-swap" || file.exists() {
                kernel_files::write(&file, &value).map_err(|error| failed(error.to_string()))?;
                written.push((file, value));
            }
        }
        let record = self.record(&container.id);
        let persist = || {
            fs::create_dir_all(self.runtime_dir.join(&container.id))?;
            fs::write(&record, serde_json::to_vec(&written)?)
        };
        persist().map_err(cannot_write(&record))
    }

    fn update(&self, container_id: &str, share: &Allocation) -> Result<(), IsolateError> {
        let Ok(record) = fs::read(self.record(container_id)) else { return Ok(()) };
        self.implied.iter().try_for_each(|isolator| isolator.update(container_id, share))?;
        let written: Vec<(PathBuf, String)> = serde_json::from_slice(&record).unwrap_or_default();
        for (file, value) in written {
            // An executor may have outgrown its `memory-swap`.
            if let Err(error) = kernel_files::write(&file, &value) {
                tracing::warn!(container_id, file = %file.display(), %error, "cannot reapply a Docker parameter");
            }
        }
        Ok(())
    }

    fn before_kill(&self, container_id: &str) {
        self.implied_for(container_id)
            .iter()
            .for_each(|isolator| isolator.before_kill(container_id));
    }

    fn watch(&self, container_id: &str) -> Option<BoxFuture<'static, Limitation>> {
        self.implied_for(container_id).iter().find_map(|isolator| isolator.watch(container_id))
    }

    fn exceeded_limit(&self, container_id: &str) -> Option<Limitation> {
        self.implied_for(container_id)
            .iter()
            .find_map(|isolator| isolator.exceeded_limit(container_id))
    }

    fn usage(
        &self,
        container_id: &str,
        processes: &[i32],
        statistics: &mut v1::ResourceStatistics,
    ) {
        for isolator in self.implied_for(container_id) {
            isolator.usage(container_id, processes, statistics);
        }
    }

    fn cleanup(&self, container_id: &str) -> Result<(), IsolateError> {
        self.implied.iter().try_for_each(|isolator| isolator.cleanup(container_id))
    }
}

/// Returns whether a container has the parameter `cpu-shares`.
pub fn has_explicit_weight(runtime_dir: &Path, container_id: &str) -> bool {
    let record = fs::read(runtime_dir.join(container_id).join(RECORD)).unwrap_or_default();
    let written: Vec<(PathBuf, String)> = serde_json::from_slice(&record).unwrap_or_default();
    written.iter().any(|(file, _)| file.ends_with("cpu.shares") || file.ends_with("cpu.weight"))
}

fn cannot_write(file: &Path) -> impl FnOnce(std::io::Error) -> IsolateError {
    move |source| IsolateError::Io { doing: format!("cannot write {}", file.display()), source }
}

/// Validates the options against the container's current limits, and returns the files to write, in order.
fn settings(
    options: &LimitOptions,
    cgroups: &Cgroups,
    id: &str,
) -> Result<Vec<Setting>, IsolateError> {
    let current = |subsystem, file| {
        let number = files::number(&cgroups.directory(subsystem, id), file)?;
        i64::try_from(number).ok().filter(|number| *number < i64::MAX / 2)
    };
    if let Some(maximum) =
        current(Subsystem::Pids, "pids.max").filter(|it| options.pids > Some(*it))
    {
        return Err(reject(
            "pids-limit",
            format!("exceeds the agent's limit of {maximum} (--cgroups-pids-max)"),
        ));
    }
    let file = if cgroups.is_unified() { "memory.max" } else { "memory.limit_in_bytes" };
    let memory = options.memory.or_else(|| current(Subsystem::Memory, file)).unwrap_or(i64::MAX);
    if options.memory_swap.is_some_and(|total| (0..memory).contains(&total)) {
        return Err(reject("memory-swap", "must be at least the memory limit"));
    }
    if cgroups.is_unified() {
        let cpu = kernel_files::read(cgroups.directory(Subsystem::Cpu, id).join("cpu.max"))
            .unwrap_or_default();
        return Ok(v2_settings(
            options,
            memory,
            cpu.split(' ').next().and_then(|it| it.parse().ok()),
        ));
    }
    let limits_swap = current(Subsystem::Memory, "memory.memsw.limit_in_bytes").is_some();
    let memory_swap = options.memory_swap.or(options.memory.filter(|_| limits_swap));
    Ok(v1_settings(&LimitOptions { memory_swap, ..options.clone() }))
}

fn v1_settings(options: &LimitOptions) -> Vec<Setting> {
    let numbers = [
        // The total may never be below the memory limit, so it is lifted first.
        (
            "memory-swap",
            Subsystem::Memory,
            "memory.memsw.limit_in_bytes",
            options.memory.and(options.memory_swap).and(Some(-1)),
        ),
        ("memory", Subsystem::Memory, "memory.limit_in_bytes", options.memory),
        ("memory-swap", Subsystem::Memory, "memory.memsw.limit_in_bytes", options.memory_swap),
        (
            "memory-reservation",
            Subsystem::Memory,
            "memory.soft_limit_in_bytes",
            options.memory_reservation,
        ),
        ("memory-swappiness", Subsystem::Memory, "memory.swappiness", options.memory_swappiness),
        ("cpu-shares", Subsystem::Cpu, "cpu.shares", options.cpu_shares),
        ("cpu-period", Subsystem::Cpu, "cpu.cfs_period_us", options.cpu_period),
        ("cpu-quota", Subsystem::Cpu, "cpu.cfs_quota_us", options.cpu_quota),
    ];
    with_common(
        options,
        numbers.map(|(key, subsystem, file, value)| {
            (key, subsystem, file, value.map(|it| it.to_string()))
        }),
    )
}

fn v2_settings(options: &LimitOptions, memory: i64, current_quota: Option<i64>) -> Vec<Setting> {
    let text = |number: i64| if number < 0 { "max".to_owned() } else { number.to_string() };
    let quota = text(options.cpu_quota.or(current_quota).unwrap_or(-1));
    let bandwidth = format!("{quota} {}", options.cpu_period.unwrap_or(100_000));
    let weight = options.cpu_shares.map(|shares| (shares * 100 / 1024).clamp(1, 10_000));
    let settings = [
        ("memory", Subsystem::Memory, "memory.max", options.memory.map(text)),
        (
            "memory-swap",
            Subsystem::Memory,
            "memory.swap.max",
            options.memory_swap.map(|it| text(it - memory)),
        ),
        (
            "memory-reservation",
            Subsystem::Memory,
            "memory.low",
            options.memory_reservation.map(text),
        ),
        ("cpu-shares", Subsystem::Cpu, "cpu.weight", weight.map(text)),
        (
            "cpu-quota",
            Subsystem::Cpu,
            "cpu.max",
            options.cpu_quota.or(options.cpu_period).and(Some(bandwidth)),
        ),
    ];
    with_common(options, settings)
}

/// Adds the files that both cgroup versions share, and drops unset values.
fn with_common(
    options: &LimitOptions,
    settings: impl IntoIterator<Item = (&'static str, Subsystem, &'static str, Option<String>)>,
) -> Vec<Setting> {
    let common = [
        ("cpuset-cpus", Subsystem::Cpuset, "cpuset.cpus", options.cpuset_cpus.clone()),
        ("cpuset-mems", Subsystem::Cpuset, "cpuset.mems", options.cpuset_mems.clone()),
        ("pids-limit", Subsystem::Pids, "pids.max", options.pids.map(|it| it.to_string())),
    ];
    let all = settings.into_iter().chain(common);
    all.filter_map(|(key, subsystem, file, value)| Some((key, subsystem, file, value?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cgroups_v2_counts_swap_separately_and_joins_quota_and_period() {
        for (total, swap) in [(96, "32"), (64, "0"), (-1, "max")] {
            let options = LimitOptions {
                memory_swap: Some(total),
                cpu_period: Some(50_000),
                ..LimitOptions::default()
            };
            let settings = v2_settings(&options, 64, None);
            let found: Vec<_> =
                settings.iter().map(|(.., file, value)| (*file, value.as_str())).collect();
            assert_eq!(found, [("memory.swap.max", swap), ("cpu.max", "max 50000")]);
        }
    }
}
