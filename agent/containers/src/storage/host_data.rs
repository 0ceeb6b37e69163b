//! Remembers the filesystems of services' host paths and of the agent's separate disks, so that no new directory replaces their data.

use std::ffi::OsString;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};
use std::{fs, io};

use agent_sys::file::optional;
use agent_sys::mountinfo::{self, Mount};
use ring::digest::{SHA256, digest};
use rustix::fs::{AtFlags, CWD, StatxFlags, statx};

/// The directory with a file for each path, which contains the mount point of that path's filesystem.
const RECORDS: &str = "meta/host-paths";
/// The paths whose files do not outlast a reboot.
const VOLATILE: [&str; 5] = ["/dev", "/proc", "/run", "/sys", "/var/run"];

/// The records of one agent.
#[derive(Clone, Debug, Default)]
pub struct HostData(PathBuf);

impl HostData {
    pub fn new(work_dir: &Path) -> Self {
        Self(work_dir.join(RECORDS))
    }

    fn record_of(&self, path: &Path) -> PathBuf {
        let hash = digest(&SHA256, path.components().collect::<PathBuf>().as_os_str().as_bytes());
        let number = hash.as_ref().iter().take(8).fold(0, |all, it| all << 8 | u64::from(*it));
        self.0.join(format!("{number:016x}"))
    }

    /// Fails if a service has used a path, and its disk is not mounted. Returns whether one has.
    pub fn check_disk(&self, path: &Path) -> io::Result<bool> {
        let record = self.record_of(path);
        let Some(recorded) = optional(fs::read(&record))? else { return Ok(false) };
        let (recorded, mounts) = (PathBuf::from(OsString::from_vec(recorded)), mountinfo::all()?);
        let has_moved = mount_of(path, &mounts).is_some_and(|it| it.mount_point != recorded);
        let is_empty = || fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_none());
        let cause = if !has_moved {
            return Ok(true);
        } else if mounts.iter().all(|it| it.mount_point != recorded) {
            "which is not mounted; mount it"
        } else if is_empty() {
            "and is now an empty directory on another; copy the data there"
        } else {
            return Ok(true);
        };
        Err(io::Error::other(format!(
            "{} was on the filesystem at {}, {cause}, or continue without that data after `rm {}` on this host",
            path.display(),
            recorded.display(),
            record.display()
        )))
    }

    /// Like [`Self::check_disk`], for an entry of the work directory. It records the disk once one is mounted there.
    pub fn watch_disk(work_dir: &Path, name: &str) -> io::Result<()> {
        let (data, path) = (Self::new(work_dir), work_dir.join(name));
        // The table of mounts is long on a busy host, and every launch of a replica calls this.
        let mount_id = |it: &Path| {
            statx(CWD, it, AtFlags::empty(), StatxFlags::MNT_ID).map(|it| it.stx_mnt_id)
        };
        let is_separate =
            matches!((mount_id(work_dir), mount_id(&path)), (Ok(own), Ok(other)) if own != other);
        if data.check_disk(&path)? || is_separate {
            data.remember(&path);
        }
        Ok(())
    }

    /// Fails if a service has used a path, and it or its disk is missing.
    pub fn check(&self, path: &Path) -> io::Result<()> {
        if !self.check_disk(path)? || path.exists() {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "{0} is missing, although a service has used it; put it back, or start empty after `mkdir -p {0}` on this host",
            path.display()
        )))
    }

    /// Records that a service uses a path. A failure, as on a full disk, must not keep that from starting.
    pub(crate) fn remember(&self, path: &Path) {
        let write = || {
            let (mounts, record) = (mountinfo::all()?, self.record_of(path));
            let mount =
                mount_of(path, &mounts).filter(|it| !["tmpfs", "ramfs"].contains(&&*it.kind));
            let Some(mount) = mount.filter(|_| !VOLATILE.iter().any(|it| path.starts_with(it)))
            else {
                return optional(fs::remove_file(&record)).map(drop);
            };
            let content = mount.mount_point.as_os_str().as_bytes();
            if fs::read(&record).is_ok_and(|it| it == content) {
                return Ok(());
            }
            fs::create_dir_all(&self.0)?;
            durable_file::sync_parent(&self.0)?;
            durable_file::Writer::durable().concurrent().replace(&record, content)
        };
        if let Err(error) = write() {
            tracing::warn!(path = %path.display(), %error, "cannot record the use of a host path");
        }
    }
}

/// Returns the mount that has a path, or would have it.
fn mount_of<'a>(path: &Path, mounts: &'a [Mount]) -> Option<&'a Mount> {
    mountinfo::mount_at(&path.ancestors().find_map(|it| it.canonicalize().ok())?, mounts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_used_path_below_tmp_must_not_be_missing() {
        let work_dir = tempfile::tempdir_in("/tmp").expect("a temporary directory");
        let (data, path) = (HostData::new(work_dir.path()), work_dir.path().join("db"));
        data.check(&path).expect("no service has used it");
        // `remember` would record nothing on a tmpfs.
        let mounts = mountinfo::all().expect("the mounts");
        let mount_point = &mount_of(&path, &mounts).expect("a mount").mount_point;
        fs::create_dir_all(&data.0).expect("created");
        fs::write(data.record_of(&path), mount_point.as_os_str().as_bytes()).expect("written");
        let error = data.check(&path).expect_err("it is missing").to_string();
        assert!(error.contains("mkdir -p"), "{error}");
        fs::create_dir(&path).expect("created");
        data.check(&path).expect("it exists");
    }

    #[test]
    fn a_disk_in_the_work_directory_is_missed_once_it_was_mounted() {
        let work_dir = tempfile::tempdir_in("/tmp").expect("a temporary directory");
        let [disk, images] = ["disk", "images"].map(|name| work_dir.path().join(name));
        fs::create_dir(&disk).and_then(|()| fs::create_dir(&images)).expect("created");
        let watch = || HostData::watch_disk(work_dir.path(), "images");
        watch().expect("it has no disk");
        if rustix::mount::mount_bind(&disk, &images).is_err() {
            return agent_sys::testing::skip("requires permission to mount");
        }
        let mounted = watch();
        rustix::mount::unmount(&images, rustix::mount::UnmountFlags::DETACH).expect("unmounted");
        mounted.expect("it is mounted");
        if !HostData::new(work_dir.path()).record_of(&images).exists() {
            return agent_sys::testing::skip("requires /tmp on a disk");
        }
        let error = watch().expect_err("it is missing").to_string();
        assert!(error.contains("is not mounted"), "{error}");
    }
}
