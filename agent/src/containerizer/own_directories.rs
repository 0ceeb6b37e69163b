//! The directories that are the agent's alone, wherever they are mounted.

use std::io;
use std::path::PathBuf;

use super::{sandbox, volumes};
use crate::config::Config;
use crate::mountinfo;
use crate::work_dir::OURS;

/// See the module.
#[derive(Debug, Clone, Default)]
pub(crate) struct OwnDirectories {
    pub(crate) work_dir: PathBuf,
    /// Some lie in others: each may be a directory of another disk that is mounted there.
    pub(crate) all: Vec<PathBuf>,
}

impl OwnDirectories {
    /// Errors say in words what is wrong with the disks for volumes.
    pub(super) fn of(config: &Config) -> Result<Self, String> {
        let work_dir = config.work_dir.clone();
        let mut all = vec![work_dir.clone(), config.runtime_dir()];
        all.extend(config.fetcher.fetcher_cache_dir.clone());
        all.extend(OURS.iter().map(|name| work_dir.join(name)));
        for disk in volumes::disks(config)?.into_iter().chain([work_dir.clone()]) {
            all.extend([disk.join("volumes"), disk.join("volumes/roles"), disk]);
        }
        all.sort();
        all.dedup();
        Ok(Self { work_dir, all })
    }

    /// All places where they are now, or parts of them. None lies in another.
    pub(crate) fn places(&self) -> io::Result<Vec<PathBuf>> {
        let mounts = mountinfo::all()?;
        let others = self.all.iter().flat_map(|own| mountinfo::elsewhere(own, &mounts));
        // Who mounts something of one sandbox, as a task does in a volume that is BIDIRECTIONAL, wants others to have it.
        let others = others.filter(|(_, part)| !sandbox::is_in_one(&self.work_dir, part));
        let mut places: Vec<_> = others.map(|(place, _)| place).chain(self.all.clone()).collect();
        places.sort();
        places.dedup_by(|inner, outer| inner.starts_with(outer));
        Ok(places)
    }
}
