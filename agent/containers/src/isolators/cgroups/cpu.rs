//! Isolator `cgroups/cpu`: sets CPU shares from requests and CFS quotas from limits.
//!
//! The task of a preemptible job gets `cpu.idle`: it runs only while no other container wants its CPU.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use agent_config::isolation::IsolationFlags;
use agent_model::allocation::{Allocation, scalar};
use agent_model::launch::IsolateError;
use agent_shim::cgroups::files::{self, Numbers};
use agent_shim::cgroups::{Cgroups, IDLE_FILE, Subsystem};
use agent_shim::container::spec::Spec;
use cgroups_rs::cpu::CpuController;
use protocol::v1;
use task_usage::load::NORMAL_MILLICPUS;

use super::{not_set, prepare};
use crate::container::Container;
use crate::isolators::Isolator;

/// `cpu.shares` per CPU.
const SHARES: f64 = 1024.0;
/// `cpu.shares` per revocable CPU.
const REVOCABLE_SHARES: f64 = 10.0;
/// The kernel's minimum for `cpu.shares`.
const SHARES_MIN: f64 = 2.0;
/// `cpu.weight` per CPU on cgroups v2, where the default is 100.
const UNIFIED_SHARES: f64 = 100.0;
const REVOCABLE_UNIFIED_SHARES: f64 = 1.0;
const UNIFIED_BOUNDS: (f64, f64) = (1.0, 10_000.0);
/// The kernel's default CFS period.
const PERIOD_US: f64 = 100_000.0;
/// The kernel's minimum CFS quota.
const QUOTA_US_MIN: f64 = 1_000.0;
/// The kernel's maximum CFS quota. A larger limit is treated as unlimited.
const QUOTA_US_MAX: f64 = ((1_u64 << 44) - 1) as f64;
const MICROSECONDS: f64 = 1e6;
const NANOSECONDS: f64 = 1e9;

#[derive(Debug)]
pub(crate) struct Cpu {
    cgroups: Arc<Cgroups>,
    /// Whether the request is also the limit if the task sets none.
    limits_requests: bool,
    deprioritizes_revocable: bool,
    /// Whether the allowance of command tasks has no weight. That of many small tasks would outweigh a reservation.
    weighs_only_reservations: bool,
}

impl Cpu {
    pub(crate) fn new(cgroups: Arc<Cgroups>, flags: &IsolationFlags) -> Self {
        Self {
            cgroups,
            limits_requests: flags.cgroups_enable_cfs,
            deprioritizes_revocable: flags.revocable_cpu_low_priority,
            weighs_only_reservations: false,
        }
    }

    pub(crate) fn weighing_only_reservations(self, weighs_only_reservations: bool) -> Self {
        Self { weighs_only_reservations, ..self }
    }

    fn apply(&self, directory: &Path, share: &Allocation) -> Result<(), IsolateError> {
        let is_unified = self.cgroups.is_unified();
        let controller = CpuController::new(directory.to_owned(), is_unified);
        let failed = not_set(directory);
        let resources =
            if self.weighs_only_reservations { share.reserved() } else { &share.resources[..] };
        let shares = if self.deprioritizes_revocable {
            weight(resources, is_unified)
        } else {
            weight(&[v1::Resource::scalar("cpus", scalar(resources, "cpus"))], is_unified)
        };
        // A command task never grows, so it keeps the minimum that stands in for `cpu.idle`.
        let has_minimum = || {
            share.unreserved > 0
                && controller.shares().is_ok_and(|now| now == weight(&[], is_unified))
        };
        if !files::number(directory, IDLE_FILE).map_or_else(has_minimum, |idle| idle == 1) {
            controller.set_shares(shares).map_err(&failed)?;
        }
        let limit = share.limits.cpus.or(self.limits_requests.then(|| share.cpus()));
        let mut quota = quota_us(limit);
        if !is_unified
            && quota > 0
            && let Some(max) = directory.ancestors().skip(1).take(2).find_map(quota_of)
        {
            quota = quota.min(max);
        }
        // Each write makes the kernel validate all cgroups.
        if controller.cfs_quota().is_ok_and(|now| now == quota) {
            return Ok(());
        }
        if !is_unified && quota > 0 {
            lower_child_quotas(directory, quota).map_err(&failed)?;
        }
        controller.set_cfs_quota(quota).map_err(&failed)
    }
}

impl Isolator for Cpu {
    fn name(&self) -> &'static str {
        "cgroups/cpu"
    }

    /// Runs before any isolator creates a cgroup, since on v2 all of them use the same.
    fn register(&self, container: &Container) {
        if container.message.is_preemptible
            && container.parent_sandbox().is_none()
            && let Err(error) = self.cgroups.make_idle(&container.id)
        {
            tracing::warn!(container_id = container.id, %error, "cannot create a cgroup below the idle parent");
        }
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        prepare(&self.cgroups, Subsystem::Cpuacct, container, spec)?;
        let Some(directory) = prepare(&self.cgroups, Subsystem::Cpu, container, spec)? else {
            return Ok(());
        };
        self.apply(&directory, &container.share)?;
        if container.message.is_preemptible && fs::write(directory.join(IDLE_FILE), "1").is_err() {
            let is_unified = self.cgroups.is_unified();
            let controller = CpuController::new(directory.clone(), is_unified);
            controller.set_shares(weight(&[], is_unified)).map_err(not_set(&directory))?;
        }
        if self.weighs_only_reservations && starts_with_normal_weight(container) {
            let doing = format!("cannot set the weight of cgroup {}", directory.display());
            self.cgroups
                .set_weight(&container.id, NORMAL_MILLICPUS)
                .map_err(|source| IsolateError::Io { doing, source })?;
        }
        Ok(())
    }

    /// An idle task on a busy host could neither handle its signal nor release its memory.
    fn before_kill(&self, container_id: &str) {
        if let Err(error) = self.cgroups.end_idle_priority(container_id) {
            tracing::debug!(container_id, %error, "cannot end the idle CPU priority");
        }
    }

    fn share(&self, container_id: &str, share: &Allocation) -> Result<(), IsolateError> {
        let directory = self.cgroups.directory(Subsystem::Cpu, container_id);
        let created = self.cgroups.make(Subsystem::Cpu, container_id);
        created.map_err(super::failed(&directory))?;
        self.apply(&directory, share)
    }

    fn update(&self, container_id: &str, share: &Allocation) -> Result<(), IsolateError> {
        match self.cgroups.resizable(Subsystem::Cpu, container_id) {
            Some(directory) => self.apply(&directory, share),
            None => Ok(()),
        }
    }

    fn usage(&self, container_id: &str, _: &[i32], statistics: &mut v1::ResourceStatistics) {
        if let Some(directory) = self.cgroups.own(Subsystem::Cpu, container_id) {
            read_throttling(&directory, self.cgroups.is_unified(), statistics);
        }
        if let Some(directory) = self.cgroups.own(Subsystem::Cpuacct, container_id) {
            read_times(&directory, self.cgroups.is_unified(), statistics);
        }
    }
}

/// Returns whether a container is a small service. The agent's runtime adjusts its weight afterwards.
fn starts_with_normal_weight(container: &Container) -> bool {
    let reserved = container.share.reserved();
    container.is_service()
        && container.parent_sandbox().is_none()
        && reserved.iter().all(|resource| resource.revocable.is_none())
        && scalar(reserved, "cpus") * 1000.0 < NORMAL_MILLICPUS as f64
}

/// Returns the quota of a v1 cgroup, if it has one.
fn quota_of(directory: &Path) -> Option<i64> {
    let quota = CpuController::new(directory.to_owned(), false).cfs_quota();
    quota.ok().filter(|quota| *quota > 0)
}

/// Lowers the quotas of child cgroups to `quota`: cgroups v1 rejects a parent quota below a child's.
fn lower_child_quotas(directory: &Path, quota: i64) -> cgroups_rs::error::Result<()> {
    let children = files::directories(directory).unwrap_or_default();
    let too_high = children.into_iter().filter(|it| quota_of(it).is_some_and(|own| own > quota));
    too_high.into_iter().try_for_each(|it| CpuController::new(it, false).set_cfs_quota(quota))
}

fn read_times(directory: &Path, is_unified: bool, statistics: &mut v1::ResourceStatistics) {
    let (user, system) = if is_unified {
        let Some(stat) = Numbers::read(directory, "cpu.stat") else { return };
        let seconds = |name| stat.get(name).map(|time| time as f64 / MICROSECONDS);
        (seconds("user_usec"), seconds("system_usec"))
    } else {
        let seconds = |file| files::number(directory, file).map(|time| time as f64 / NANOSECONDS);
        (seconds("cpuacct.usage_user"), seconds("cpuacct.usage_sys"))
    };
    statistics.cpus_user_time_secs = user.or(statistics.cpus_user_time_secs);
    statistics.cpus_system_time_secs = system.or(statistics.cpus_system_time_secs);
}

fn read_throttling(directory: &Path, is_unified: bool, statistics: &mut v1::ResourceStatistics) {
    let Some(stat) = Numbers::read(directory, "cpu.stat") else { return };
    let count = |name| stat.get(name).map(|count| u32::try_from(count).unwrap_or(u32::MAX));
    statistics.cpus_nr_periods = count("nr_periods");
    statistics.cpus_nr_throttled = count("nr_throttled");
    let throttled = if is_unified {
        stat.get("throttled_usec").map(|time| time as f64 / MICROSECONDS)
    } else {
        stat.get("throttled_time").map(|time| time as f64 / NANOSECONDS)
    };
    statistics.cpus_throttled_time_secs = throttled;
    let quota = CpuController::new(directory.to_owned(), is_unified).cfs_quota();
    let limit = quota.ok().filter(|quota| *quota > 0).map(|quota| quota as f64 / PERIOD_US);
    statistics.cpus_limit = limit;
}

/// Returns the CPU shares or weight for the resources.
fn weight(resources: &[v1::Resource], is_unified: bool) -> u64 {
    let (revocable, non_revocable): (Vec<_>, Vec<_>) =
        resources.iter().cloned().partition(|resource| resource.revocable.is_some());
    let (each, each_revocable, min, max) = if is_unified {
        (UNIFIED_SHARES, REVOCABLE_UNIFIED_SHARES, UNIFIED_BOUNDS.0, UNIFIED_BOUNDS.1)
    } else {
        (SHARES, REVOCABLE_SHARES, SHARES_MIN, f64::MAX)
    };
    let weight =
        scalar(&non_revocable, "cpus") * each + scalar(&revocable, "cpus") * each_revocable;
    weight.clamp(min, max) as u64
}

/// Returns the CFS quota for a limit, or -1 for unlimited.
fn quota_us(limit: Option<f64>) -> i64 {
    match limit.map(|limit| limit * PERIOD_US) {
        Some(quota) if quota <= QUOTA_US_MAX => quota.max(QUOTA_US_MIN) as i64,
        _ => -1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(cpus: f64, is_revocable: bool, expected: (u64, u64)) {
        let revocable = is_revocable.then(v1::resource::RevocableInfo::default);
        let cpus = v1::Resource { revocable, ..v1::Resource::scalar("cpus", cpus) };
        let weights =
            [false, true].map(|is_unified| weight(std::slice::from_ref(&cpus), is_unified));
        assert_eq!((weights[0], weights[1]), expected);
    }

    #[test]
    fn cpu_weights_match_mesos() {
        check(1.0, false, (1024, 100));
        check(0.1, false, (102, 10));
        check(0.0, false, (2, 1));
        check(8.0, true, (80, 8));
        check(1000.0, false, (1_024_000, 10_000));
    }

    #[test]
    fn limits_are_quotas() {
        assert_eq!(quota_us(Some(0.5)), 50_000);
        assert_eq!(quota_us(Some(0.001)), 1_000, "the kernel's minimum");
        assert_eq!((quota_us(None), quota_us(Some(f64::INFINITY))), (-1, -1));
    }
}
