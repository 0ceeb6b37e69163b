//! Proves that a container has changed nothing in its writable mounts, by the change times of their inodes. No program can
//! set those, and a removed or renamed file changes that of its directory.

use std::fs::{self, Metadata};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use agent_model::keys::ExecutorKey;
use agent_shim::container::filesystem::SHARED_MEMORY;
use agent_shim::runtime_directory::RuntimeDirectory;
use nix::sys::statfs::statfs;
use task_usage::names::uuid_of;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

/// An older container is not inspected. Its update has long been decided, and the walk would only delay its exit.
const AGE_MAX: Duration = Duration::from_mins(15);
const ENTRIES_MAX: usize = 100_000;
const WALK_MAX: Duration = Duration::from_secs(2);
/// The limit for a walk whose disk does not respond.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The filesystems that stamp every write with this host's clock: ext4, XFS, Btrfs, ZFS, F2FS and overlayfs.
const LOCAL_FILESYSTEMS: [u32; 6] =
    [0xEF53, 0x5846_5342, 0x9123_683E, 0x2FC1_2FC1, 0xF2F5_2010, 0x794C_7630];

/// Returns whether the container of a service has writable mounts, and nothing in them has changed since its start.
pub(super) async fn is_unchanged(directory: RuntimeDirectory) -> bool {
    let inspect = move || {
        // The spec is written after the mounts are prepared, and before the container starts.
        let written = directory.spec().metadata().ok()?;
        written.modified().ok()?.elapsed().ok().filter(|age| *age < AGE_MAX)?;
        let roots = data_paths(&directory)?;
        walk(roots, (written.ctime(), written.ctime_nsec()), ENTRIES_MAX)
    };
    matches!(timeout(TIMEOUT, spawn_blocking(inspect)).await, Ok(Ok(Some(()))))
}

/// Like [`is_unchanged`], for a container that has ended. Without a recorded exit, a power failure may have lost its times.
pub(super) async fn was_spared(executor: &ExecutorKey, directory: RuntimeDirectory) -> bool {
    uuid_of(&executor.executor_id).is_some()
        && matches!(directory.exit(), Ok(Some(_)))
        && is_unchanged(directory).await
}

/// Lists the host paths that outlast a container, and that it can write to.
fn data_paths(directory: &RuntimeDirectory) -> Option<Vec<PathBuf>> {
    let spec = directory.read_spec().ok().filter(|spec| !spec.is_job)?;
    let mounts = spec.file_system.as_ref()?;
    let is_own = |(source, target): &(&Path, &Path)| {
        *source == spec.directory
            || source.starts_with(&directory.0)
            || mounts.own_files.iter().any(|own| source.starts_with(own))
            || *target == Path::new(SHARED_MEMORY)
    };
    let mounted = mounts.writable_mounts().filter(|mount| !is_own(mount));
    let volumes = spec.volumes.iter().filter(|(volume, _)| !volume.is_read_only);
    let mut paths: Vec<_> = mounted.map(|(source, _)| source.to_owned()).collect();
    paths.extend(volumes.map(|(volume, _)| volume.directory.clone()));
    paths.sort();
    paths.dedup();
    (!paths.is_empty()).then_some(paths)
}

/// Returns `None` unless every inode at or below the roots is known to be older than `start`.
fn walk(roots: Vec<PathBuf>, start: (i64, i64), entries_max: usize) -> Option<()> {
    let is_old = |found: &Metadata| {
        // A filesystem may store whole seconds, and writes to a device leave no trace.
        let nanos = if found.ctime_nsec() == 0 { i64::MAX } else { found.ctime_nsec() };
        let is_device = found.file_type().is_block_device() || found.file_type().is_char_device();
        (found.ctime(), nanos) < start && !is_device
    };
    let (began, mut count) = (Instant::now(), 0);
    for root in roots {
        let kind = statfs(&root).ok()?.filesystem_type().0 as u32;
        let top = root.metadata().ok().filter(is_old)?;
        LOCAL_FILESYSTEMS.contains(&kind).then_some(())?;
        let mut pending = Vec::from_iter(top.is_dir().then_some(root));
        while let Some(directory) = pending.pop() {
            for entry in fs::read_dir(directory).ok()? {
                let entry = entry.ok()?;
                let found = entry.metadata().ok().filter(is_old)?;
                count += 1;
                let is_mount = found.is_dir() && found.dev() != top.dev();
                if is_mount || count > entries_max || count % 256 == 0 && began.elapsed() > WALK_MAX
                {
                    return None;
                }
                pending.extend(found.is_dir().then(|| entry.path()));
            }
        }
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use super::*;

    /// Returns a time that is later than every change so far, and no later than any further one.
    fn next_tick(scratch: &Path) -> (i64, i64) {
        let stamp = || {
            fs::write(scratch, "x").expect("written");
            let found = scratch.metadata().expect("a file");
            (found.ctime(), found.ctime_nsec())
        };
        let first = stamp();
        std::iter::repeat_with(stamp).find(|later| *later > first).expect("endless")
    }

    #[test]
    fn every_kind_of_change_is_found() {
        let changes: [fn(&Path) -> std::io::Result<()>; 5] = [
            |file| fs::write(file, "other"),
            |file| fs::remove_file(file),
            |file| fs::rename(file, file.with_file_name("other")),
            |file| fs::write(file.with_file_name("other"), ""),
            |file| {
                let modified = file.metadata()?.modified()?;
                fs::write(file, "DATA")?;
                File::open(file)?.set_modified(modified)
            },
        ];
        for (index, change) in changes.into_iter().enumerate() {
            // The temporary directory may be a tmpfs, which gives no evidence.
            let beside = std::env::current_exe().expect("a path").with_file_name("");
            let top = tempfile::tempdir_in(beside).expect("a directory");
            let (volume, file) = (top.path().join("volume"), top.path().join("volume/a/file"));
            fs::create_dir_all(volume.join("a")).expect("created");
            fs::write(&file, "data").expect("written");
            let start = next_tick(&top.path().join("scratch"));
            fs::read(&file).expect("read");
            assert_eq!(walk(vec![volume.clone()], start, 2), Some(()));
            assert_eq!(walk(vec![volume.clone()], start, 1), None);
            change(&file).expect("changed");
            assert_eq!(walk(vec![volume], start, 10), None, "{index}");
        }
    }
}
