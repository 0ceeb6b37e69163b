//! Identifies the agent's private directories under all their mount points.

use std::io;
use std::path::{Path, PathBuf};

use agent_config::Config;
use agent_model::layout::TOP_LEVEL_ENTRIES;
use agent_model::sandbox_layout;
use agent_model::volume::ROLES;
use agent_sys::mountinfo;

use super::volume_paths;

#[derive(Debug, Clone, Default)]
pub struct AgentDirectories {
    pub work_dir: PathBuf,
    /// Some lie in others: each may be a directory of another disk that is mounted there.
    pub all: Vec<PathBuf>,
}

impl AgentDirectories {
    /// Errors say in words what is wrong with the disks for volumes.
    pub fn of(config: &Config) -> Result<Self, String> {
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

    /// All places where they are now, or parts of them. None lies in another.
    pub(crate) fn places(&self) -> io::Result<Vec<PathBuf>> {
        let mounts = mountinfo::all()?;
        let others = self.all.iter().flat_map(|own| mountinfo::elsewhere(own, &mounts));
        let others = others.filter(|(_, part)| !self.is_given_out(part));
        let mut places: Vec<_> = others.map(|(place, _)| place).chain(self.all.clone()).collect();
        places.sort();
        places.dedup_by(|inner, outer| inner.starts_with(outer));
        Ok(places)
    }

    /// Who mounts this elsewhere, as a task does in a volume that is BIDIRECTIONAL, wants others to have it.
    fn is_given_out(&self, part: &Path) -> bool {
        let roles = self.all.iter().filter(|own| own.ends_with(ROLES));
        let mut rests = roles.filter_map(|roles| part.strip_prefix(roles).ok());
        // more than <role>/<id>
        rests.any(|rest| rest.components().count() > 2)
            || sandbox_layout::is_in_one(&self.work_dir, part)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_in_one_volume_or_sandbox_is_given_out() {
        let all = ["/w", "/w/volumes/roles", "/d", "/d/volumes/roles"].map(PathBuf::from).to_vec();
        let own = AgentDirectories { work_dir: "/w".into(), all };
        let check =
            |part, expected| assert_eq!(own.is_given_out(Path::new(part)), expected, "{part}");
        for part in ["/w/volumes/roles/r/v/out", "/d/volumes/roles/r/v/out", "/w/containers/c"] {
            check(part, true);
        }
        for part in ["/d/volumes/roles/r/v", "/d/volumes", "/d/a/b/c/d/e", "/w/run/c/root/upper"] {
            check(part, false);
        }
    }
}
