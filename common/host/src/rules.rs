//! Derives obstacles and problems from a record. Their texts have no changing amounts, because conditions journal them.

use std::fmt;
use std::path::Path;

use ipnet::Ipv4Net;

use crate::{DataPath, Record, Route, Shortfall};

/// A detected size may differ by this part of the offered one without any effect.
const TOLERANCE_DIVISOR: u64 = 10;
/// A filesystem is low on space or inodes once less than this part of them is free.
const LOW_DIVISOR: u64 = 20;

/// Returns whether the difference between an offered and a detected size is negligible.
pub fn is_similar(offered: u64, detected: u64) -> bool {
    offered.abs_diff(detected) <= offered / TOLERANCE_DIVISOR
}

impl Record {
    /// Returns why the host cannot encrypt its tunnels, with the remedy.
    pub fn encryption_obstacle(&self) -> Option<&'static str> {
        if !self.tools.contains_key("wg") {
            Some("`wg` is missing; install the package wireguard-tools")
        } else if self.has_kernel_wireguard == Some(false) {
            Some("the kernel lacks WireGuard; install the package wireguard-go")
        } else {
            None
        }
    }

    /// Returns a route that overlaps a range.
    pub fn overlapping_route(&self, range: Ipv4Net) -> Option<&Route> {
        self.routes.iter().find(|route| route.to.contains(&range) || range.contains(&route.to))
    }

    /// Returns the data path that has the volumes of the work directory, and the copies of all volumes.
    pub fn volumes_path(&self) -> Option<&DataPath> {
        let work_dir = self.data_paths.first()?;
        let volumes = Path::new(&work_dir.path).join("volumes");
        self.data_paths.iter().find(|it| Path::new(&it.path) == volumes).or(Some(work_dir))
    }

    /// Describes the separate filesystems that are almost full. Eviction reports on that of the work directory.
    pub fn disk_shortages(&self) -> Vec<String> {
        let separate = self.data_paths.iter().filter(|it| it.is_separate && it.fault.is_none());
        separate.filter_map(DataPath::shortage).collect()
    }

    /// Describes the data paths that cannot be used.
    pub fn data_path_faults(&self) -> Vec<String> {
        let describe =
            |it: &DataPath| Some(format!("cannot use {}: {}", it.path, it.fault.as_ref()?));
        self.data_paths.iter().filter_map(describe).collect()
    }
}

impl DataPath {
    fn shortage(&self) -> Option<String> {
        let amounts =
            [("space", self.free_mb, self.size_mb), ("inodes", self.free_inodes, self.inodes)];
        let (kind, ..) =
            amounts.into_iter().find(|(_, free, total)| *free < total / LOW_DIVISOR)?;
        Some(format!(
            "the filesystem of {} has less than {}% of its {kind} free",
            self.path,
            100 / LOW_DIVISOR
        ))
    }
}

impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.to)?;
        if !self.interface.is_empty() {
            write!(f, " on {}", self.interface)?;
        }
        self.table.map_or(Ok(()), |table| write!(f, " in table {table}"))
    }
}

impl fmt::Display for Shortfall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { resource, offered } = self;
        write!(
            f,
            "the agent offers {resource}:{offered}, but its host now has less; restore that, or drain the host and restart its agent"
        )
    }
}
