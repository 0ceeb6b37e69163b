//! Detects the host's CPUs, memory and disk space, and decides what an agent offers after they have changed.

use std::fs;
use std::path::{Path, PathBuf};

use agent_config::{Flags, ReconfigurationPolicy};
use agent_model::allocation::scalar;
use host_record::{Shortfall, is_similar};
use nix::sys::statvfs::statvfs;
use protocol::resource;
use protocol::v1::Resource;
use protocol::v1::value::Scalar;

/// Memory that is not offered, if the host has at least twice as much.
const SPARE_MEMORY_MB: u64 = 1024;
/// Disk space that is not offered, if the host has at least twice as much.
const SPARE_DISK_MB: u64 = 5 * 1024;

/// The resources whose sizes are detected, because `--resources` does not name them.
#[derive(Debug)]
pub(crate) struct Sizes {
    names: Vec<&'static str>,
    work_dir: PathBuf,
    may_grow: bool,
}

/// What the masters may have promised of an agent's resources.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Commitments<'a> {
    pub(crate) has_containers: bool,
    /// The dynamic reservations and the volumes.
    pub(crate) reserved: &'a [Resource],
}

impl Sizes {
    pub(crate) fn new(config: &Flags) -> Self {
        let configured =
            resource::parse(&config.resources, &config.default_role).unwrap_or_default();
        let names = ["cpus", "mem", "disk"]
            .into_iter()
            .filter(|name| configured.iter().all(|it| it.name != *name));
        Self {
            names: names.collect(),
            work_dir: config.work_dir.clone(),
            may_grow: config.reconfiguration_policy != ReconfigurationPolicy::Equal,
        }
    }

    /// Returns each resource with the amount that the host can offer now, if that is known.
    pub(crate) fn detect(&self) -> impl Iterator<Item = (&'static str, Option<u64>)> {
        self.names.iter().map(|&name| {
            let amount = match name {
                "cpus" => std::thread::available_parallelism().ok().map(|it| it.get() as u64),
                "mem" => meminfo_mb("MemTotal").map(|total| spare(total, SPARE_MEMORY_MB)),
                _ => disk_mb(&self.work_dir).map(|total| spare(total, SPARE_DISK_MB)),
            };
            (name, amount)
        })
    }

    /// Adjusts the detected sizes in `now` so that the masters readmit the agent. A size that still shrinks is lowered in
    /// `registered` too, because it is no reconfiguration.
    pub(crate) fn settle(
        &self,
        registered: &mut [Resource],
        now: &mut [Resource],
        commitments: Commitments<'_>,
    ) {
        for name in &self.names {
            let (Some(before), Some(after)) = (only(registered, name), only(now, name)) else {
                continue;
            };
            let is_negligible = is_similar(before.value as u64, after.value as u64);
            if after.value >= before.value {
                if is_negligible && !self.may_grow {
                    after.value = before.value;
                }
            } else if is_negligible || commitments.has_containers {
                after.value = before.value;
            } else {
                after.value = after.value.max(scalar(commitments.reserved, name).min(before.value));
                before.value = after.value;
            }
        }
    }

    /// Returns the resources of which the host has much less than is offered.
    pub(crate) fn shortfalls(&self, offered: &[Resource]) -> Vec<Shortfall> {
        let shortfall = |(name, found): (&str, Option<u64>)| {
            let (offered, found) = (scalar(offered, name) as u64, found?);
            (found < offered && !is_similar(offered, found))
                .then(|| Shortfall { resource: name.into(), offered })
        };
        self.detect().filter_map(shortfall).collect()
    }
}

/// Returns the amount of a resource, unless it is missing or divided between roles or disks.
fn only<'a>(resources: &'a mut [Resource], name: &str) -> Option<&'a mut Scalar> {
    let mut named = resources.iter_mut().filter(|it| it.name == name);
    let first = named.next()?;
    first.scalar.as_mut().filter(|_| named.next().is_none())
}

fn spare(total: u64, headroom: u64) -> u64 {
    if total > 2 * headroom { total - headroom } else { total / 2 }
}

/// Reads a field of `/proc/meminfo`.
pub(crate) fn meminfo_mb(field: &str) -> Option<u64> {
    let text = fs::read_to_string("/proc/meminfo").ok()?;
    let value = text.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'))?;
    Some(value.trim().trim_end_matches(" kB").parse::<u64>().ok()? / 1024)
}

fn disk_mb(directory: &Path) -> Option<u64> {
    statvfs(directory).ok().map(|disk| disk.blocks().saturating_mul(disk.fragment_size()) >> 20)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the offered memory of an agent that has registered with 1,000 MB, and whether that counts as unchanged.
    fn settled(detected: f64, has_containers: bool, reserved: f64, may_grow: bool) -> (u64, bool) {
        let sizes = Sizes { names: vec!["mem"], work_dir: PathBuf::new(), may_grow };
        let [mut registered, mut now, reserved] =
            [1000.0, detected, reserved].map(|it| [Resource::scalar("mem", it)]);
        sizes.settle(
            &mut registered,
            &mut now,
            Commitments { has_containers, reserved: &reserved },
        );
        (scalar(&now, "mem") as u64, registered == now)
    }

    #[test]
    fn a_smaller_host_still_covers_its_commitments() {
        assert_eq!(settled(964.0, false, 0.0, true), (1000, true));
        assert_eq!(settled(500.0, true, 0.0, true), (1000, true));
        assert_eq!(settled(500.0, false, 0.0, true), (500, true));
        assert_eq!(settled(500.0, false, 700.0, true), (700, true));
    }

    #[test]
    fn a_larger_host_follows_the_policy_unless_the_growth_is_negligible() {
        assert_eq!(settled(1020.0, true, 0.0, true), (1020, false));
        assert_eq!(settled(1020.0, true, 0.0, false), (1000, true));
        assert_eq!(settled(2000.0, true, 0.0, false), (2000, false));
    }

    #[test]
    fn all_sizes_are_detected() {
        let sizes =
            Sizes { names: vec!["cpus", "mem", "disk"], work_dir: "/".into(), may_grow: true };
        assert!(sizes.detect().all(|(_, amount)| amount > Some(0)));
        let offered = [Resource::scalar("cpus", 1.0), Resource::scalar("mem", 1e12)];
        assert_eq!(
            sizes.shortfalls(&offered),
            [Shortfall { resource: "mem".into(), offered: 1_000_000_000_000 }]
        );
    }
}
