//! Isolator `cgroups/cpu`: sets CPU shares from requests and CFS quotas from limits.

use std::path::Path;
use std::sync::Arc;

use agent_config::isolation::IsolationFlags;
use agent_model::allocation::{Allocation, scalar};
use agent_model::launch::IsolateError;
use agent_shim::cgroups::files::{self, Numbers};
use agent_shim::cgroups::{Cgroups, Subsystem};
use agent_shim::container::spec::Spec;
use cgroups_rs::cpu::CpuController;
use protocol::v1;

use super::{not_set, prepare};
use crate::container::Container;
use crate::isolators::Isolator;

/// Weight of one processor that was asked for.
const SHARES: f64 = 1024.0;
/// Weight of one processor that may be taken back.
const REVOCABLE_SHARES: f64 = 10.0;
/// Least weight that the kernel takes in v1.
const LEAST_SHARES: f64 = 2.0;
/// The same in v2, where a group that says nothing has 100.
const UNIFIED_SHARES: f64 = 100.0;
const REVOCABLE_UNIFIED_SHARES: f64 = 1.0;
const UNIFIED_BOUNDS: (f64, f64) = (1.0, 10_000.0);
/// Time over which a limit counts, in microseconds: what the kernel has when it is told nothing.
const PERIOD_US: f64 = 100_000.0;
/// Least quota that the kernel takes, in microseconds.
const LEAST_QUOTA_US: f64 = 1_000.0;
/// The most that it takes: beyond it a limit is none.
const MOST_QUOTA_US: f64 = ((1_u64 << 44) - 1) as f64;
const MICROSECONDS: f64 = 1e6;
const NANOSECONDS: f64 = 1e9;

#[derive(Debug)]
pub(crate) struct Cpu {
    cgroups: Arc<Cgroups>,
    /// Whether what was asked for is a limit too, if none was named.
    limits_requests: bool,
    deprioritizes_revocable: bool,
}

impl Cpu {
    pub(crate) fn new(cgroups: Arc<Cgroups>, flags: &IsolationFlags) -> Self {
        Self {
            cgroups,
            limits_requests: flags.cgroups_enable_cfs,
            deprioritizes_revocable: flags.revocable_cpu_low_priority,
        }
    }

    fn apply(&self, directory: &Path, share: &Allocation) -> Result<(), IsolateError> {
        let is_unified = self.cgroups.is_unified();
        let controller = CpuController::new(directory.to_owned(), is_unified);
        let failed = not_set(directory);
        let shares = if self.deprioritizes_revocable {
            weight(&share.resources, is_unified)
        } else {
            weight(&[v1::Resource::scalar("cpus", share.cpus())], is_unified)
        };
        controller.set_shares(shares).map_err(&failed)?;
        let limit = share.limits.cpus.or(self.limits_requests.then(|| share.cpus()));
        let mut quota = quota_us(limit);
        if !is_unified
            && quota > 0
            && let Some(most) = directory.parent().and_then(quota_of)
        {
            quota = quota.min(most);
        }
        // Each change has the kernel look at all groups that there are.
        if controller.cfs_quota().is_ok_and(|now| now == quota) {
            return Ok(());
        }
        if !is_unified && quota > 0 {
            lower_below(directory, quota).map_err(&failed)?;
        }
        controller.set_cfs_quota(quota).map_err(&failed)
    }
}

impl Isolator for Cpu {
    fn name(&self) -> &'static str {
        "cgroups/cpu"
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        prepare(&self.cgroups, Subsystem::Cpuacct, container, spec)?;
        match prepare(&self.cgroups, Subsystem::Cpu, container, spec)? {
            Some(directory) => self.apply(&directory, &container.share),
            None => Ok(()),
        }
    }

    fn share(&self, container_id: &str, share: &Allocation) -> Result<(), IsolateError> {
        let directory = self.cgroups.directory(Subsystem::Cpu, container_id);
        let made = self.cgroups.make(Subsystem::Cpu, container_id);
        made.map_err(super::failed(&directory))?;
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

/// The quota of a group, if it has one (v1).
fn quota_of(directory: &Path) -> Option<i64> {
    let quota = CpuController::new(directory.to_owned(), false).cfs_quota();
    quota.ok().filter(|quota| *quota > 0)
}

/// Sees to it that no group right below one has a larger quota, which v1 does not allow, though it would be of no use.
fn lower_below(directory: &Path, quota: i64) -> cgroups_rs::error::Result<()> {
    let below = files::directories(directory).unwrap_or_default();
    let above_it = below.into_iter().filter(|it| quota_of(it).is_some_and(|own| own > quota));
    above_it.into_iter().try_for_each(|it| CpuController::new(it, false).set_cfs_quota(quota))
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

/// What the resources weigh against those of others.
fn weight(resources: &[v1::Resource], is_unified: bool) -> u64 {
    let (revocable, firm): (Vec<_>, Vec<_>) =
        resources.iter().cloned().partition(|resource| resource.revocable.is_some());
    let (each, each_revocable, least, most) = if is_unified {
        (UNIFIED_SHARES, REVOCABLE_UNIFIED_SHARES, UNIFIED_BOUNDS.0, UNIFIED_BOUNDS.1)
    } else {
        (SHARES, REVOCABLE_SHARES, LEAST_SHARES, f64::MAX)
    };
    let weight = scalar(&firm, "cpus") * each + scalar(&revocable, "cpus") * each_revocable;
    weight.clamp(least, most) as u64
}

/// Time in a period that a group may use; -1 for any.
fn quota_us(limit: Option<f64>) -> i64 {
    match limit.map(|limit| limit * PERIOD_US) {
        Some(quota) if quota <= MOST_QUOTA_US => quota.max(LEAST_QUOTA_US) as i64,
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
    fn processors_weigh_what_they_weigh_in_mesos() {
        check(1.0, false, (1024, 100));
        check(0.1, false, (102, 10));
        check(0.0, false, (2, 1));
        check(8.0, true, (80, 8));
        check(1000.0, false, (1_024_000, 10_000));
    }

    #[test]
    fn limits_are_quotas() {
        assert_eq!(quota_us(Some(0.5)), 50_000);
        assert_eq!(quota_us(Some(0.001)), 1_000, "the least that the kernel takes");
        assert_eq!((quota_us(None), quota_us(Some(f64::INFINITY))), (-1, -1));
    }
}
