//! The stored form of a kept copy: a directory that has the data in a subdirectory, and the files [`ORIGIN`] and [`MERGES`].

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use agent_model::volume::Volume;
use agent_sys::file::optional;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// The directory, beside the volumes of a disk, with the copies that expire.
pub const REPLACED: &str = ".replaced";
pub const ORIGIN: &str = ".origin";
/// The volume's record of uploaded files.
pub const MERGES: &str = ".merges";
const RETENTION: Duration = Duration::from_hours(168);

/// What a copy was. One that was interrupted has no such record.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Origin {
    pub id: String,
    pub role: String,
    pub arrival: Option<String>,
    pub is_intact: bool,
    pub is_destroyed: bool,
    /// The path in the volume whose files were overwritten in place. The copy has no others.
    pub overwritten: Option<String>,
}

impl Origin {
    pub fn of(volume: &Volume) -> Self {
        Self { id: volume.id.clone(), role: volume.role.clone(), ..Self::default() }
    }

    pub fn read(kept: &Path) -> Option<Self> {
        serde_json::from_slice(&fs::read(kept.join(ORIGIN)).ok()?).ok()
    }

    /// Writes the record of a copy. A full disk must not prevent a restore, so a failure only leaves the copy without one.
    pub fn write(&self, kept: &Path, merges: Option<&[u8]>) {
        let write = || {
            merges.map_or(Ok(()), |it| fs::write(kept.join(MERGES), it))?;
            fs::write(kept.join(ORIGIN), serde_json::to_vec(self)?)
        };
        if let Err(error) = write() {
            tracing::warn!(kept = %kept.display(), %error, "cannot describe a copy of a volume");
        }
    }
}

/// Returns a path for a new copy in `parent`, after giving another id to an earlier copy that has this one.
pub fn vacate(parent: &Path, id: &str) -> io::Result<PathBuf> {
    DirBuilder::new().recursive(true).mode(0o700).create(parent)?;
    let kept = parent.join(id);
    optional(fs::rename(&kept, parent.join(Uuid::new_v4().to_string())))?;
    Ok(kept)
}

/// Creates the directory of a copy, for the agent's user only.
pub fn create(parent: &Path, id: &str) -> io::Result<PathBuf> {
    let kept = vacate(parent, id)?;
    DirBuilder::new().mode(0o700).create(&kept).map(|()| kept)
}

/// Returns when a copy was set aside, and when it expires, since the epoch.
pub fn period(kept: &Path) -> Option<(Duration, Duration)> {
    let at = kept.metadata().ok()?.modified().ok()?.duration_since(std::time::UNIX_EPOCH).ok()?;
    Some((at, at + RETENTION))
}

/// Returns whether the retention of a copy in [`REPLACED`] has ended.
pub fn has_expired(kept: &Path) -> bool {
    let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    period(kept).is_some_and(|(_, end)| end < now)
}
