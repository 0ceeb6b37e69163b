//! The directories that are the agent's alone, wherever they are mounted.

use std::io;
use std::path::PathBuf;

use super::volumes;
use crate::config::Config;
use crate::mountinfo;
use crate::work_dir::OURS;

/// See the module.
#[derive(Debug, Clone, Default)]
pub(crate) struct OwnDirectories(
    /// Some lie in others: each may be a directory of another disk that is mounted there.
    pub(crate) Vec<PathBuf>,
);

impl OwnDirectories {
    /// Errors say in words what is wrong with the disks for volumes.
    pub(super) fn of(config: &Config) -> Result<Self, String> {
        let mut own = vec![config.work_dir.clone(), config.runtime_dir()];
        own.extend(config.fetcher.fetcher_cache_dir.clone());
        own.extend(OURS.iter().map(|name| config.work_dir.join(name)));
        let disks = volumes::disks(config)?;
        own.extend(disks.into_iter().flat_map(|disk| [disk.join("volumes"), disk]));
        Ok(Self(own))
    }

    /// All places where they are now, or parts of them. None lies in another.
    pub(crate) fn places(&self) -> io::Result<Vec<PathBuf>> {
        let mut places = [self.0.clone(), mountinfo::elsewhere(&self.0)?].concat();
        places.sort();
        places.dedup_by(|inner, outer| inner.starts_with(outer));
        Ok(places)
    }
}
