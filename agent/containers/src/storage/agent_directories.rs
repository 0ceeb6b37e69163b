//! Identifies the agent's private directories under all their mount points.

use std::io;
use std::path::{Path, PathBuf};

use agent_config::Flags;
use agent_model::layout::TOP_LEVEL_ENTRIES;
use agent_model::sandbox_layout;
use agent_model::volume::ROLES;
use agent_sys::mountinfo;

use super::volume_paths;

#[derive(Debug, Clone, Default)]
pub struct AgentDirectories {
    pub work_dir: PathBuf,
    /// Includes nested directories, because each may be the mount point of another disk.
    pub all: Vec<PathBuf>,
}

impl AgentDirectories {
    /// Fails if a volume disk is invalid.
    pub fn of(config: &Flags) -> Result<Self, String> {
        let work_dir = config.work_dir.clone();
        let mut all = vec![work_dir.clone(), config.runtime_dir()];
        all.extend(config.fetcher.fetcher_cache_dir.clone());
        all.extend(TOP_LEVEL_ENTRIES.iter().map(|name| work_dir.join(name)));
        for disk in volume_paths::disks(config)?.into_iter().chain([work_dir.clone()]) {
            all.extend([disk.join("volumes"), disk.join(ROLES), disk]);
        }
        all.sort();
        all.dedup();
        Ok(Self { work_dir, all })
    }

    /// Returns all paths at which the directories or their parts are mounted. None is inside another.
    pub(crate) fn mount_points(&self) -> io::Result<Vec<PathBuf>> {
        let mounts = mountinfo::all()?;
        let others = self.all.iter().flat_map(|own| mountinfo::elsewhere(own, &mounts));
        let others = others.filter(|(_, part)| !self.is_shareable(part));
        let mut mount_points: Vec<_> =
            others.map(|(mount_point, _)| mount_point).chain(self.all.clone()).collect();
        mount_points.sort();
        mount_points.dedup_by(|inner, outer| inner.starts_with(outer));
        Ok(mount_points)
    }

    /// Returns whether a path is inside one sandbox or volume. Mounting it elsewhere, as through a BIDIRECTIONAL
    /// volume, shares it deliberately.
    fn is_shareable(&self, part: &Path) -> bool {
        let roles = self.all.iter().filter(|own| own.ends_with(ROLES));
        let mut rests = roles.filter_map(|roles| part.strip_prefix(roles).ok());
        // Deeper than `<role>/<id>`.
        rests.any(|rest| rest.components().count() > 2)
            || sandbox_layout::is_in_one(&self.work_dir, part)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_paths_inside_a_volume_or_sandbox_are_shareable() {
        let all = ["/w", "/w/volumes/roles", "/d", "/d/volumes/roles"].map(PathBuf::from).to_vec();
        let own = AgentDirectories { work_dir: "/w".into(), all };
        let check =
            |part, expected| assert_eq!(own.is_shareable(Path::new(part)), expected, "{part}");
        for part in ["/w/volumes/roles/r/v/out", "/d/volumes/roles/r/v/out", "/w/containers/c"] {
            check(part, true);
        }
        for part in ["/d/volumes/roles/r/v", "/d/volumes", "/d/a/b/c/d/e", "/w/run/c/root/upper"] {
            check(part, false);
        }
    }
}
