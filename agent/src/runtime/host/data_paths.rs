//! Inspects the directories that hold an agent's data.

use std::collections::BTreeSet;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use agent_containers::storage::host_data::HostData;
use agent_containers::storage::volume_directories::check_mounted;
use agent_containers::storage::volume_paths::DiskPath;
use agent_model::layout::{IMAGES, REPLICAS, WORKLOAD_LOGS};
use agent_model::volume::DiskSource;
use host_record::{DataPath, ENTRIES_MAX};
use nix::sys::statvfs::{FsFlags, statvfs};
use protocol::v1::Resource;

/// The entries of the work directory at which operators mount disks.
const MOUNT_POINTS: [&str; 4] = ["volumes", REPLICAS, IMAGES, WORKLOAD_LOGS];

/// A directory, and whether it is listed also if it is missing or on the work directory's filesystem.
type Candidate = (PathBuf, bool);

/// Returns the work directory, its usual mount points, and the roots of the PATH and MOUNT disks.
pub(super) fn list(work_dir: &Path, resources: &[Resource]) -> Vec<Candidate> {
    let disks = resources.iter().filter_map(DiskSource::of).filter(|disk| !disk.is_work_dirs());
    let roots: BTreeSet<_> = disks
        .map(|(DiskSource::Shared(root) | DiskSource::Whole(root))| work_dir.join(root))
        .collect();
    let mut all = vec![(work_dir.to_owned(), true)];
    all.extend(MOUNT_POINTS.map(|name| (work_dir.join(name), false)));
    all.extend(roots.into_iter().map(|root| (root, true)));
    all.truncate(ENTRIES_MAX);
    all
}

pub(super) fn inspect(candidates: &[Candidate]) -> Vec<DataPath> {
    let own = candidates.first().and_then(|(path, _)| path.metadata().ok()).map(|it| it.dev());
    let inspected = candidates.iter().filter_map(|(directory, is_required)| {
        let path = directory.display().to_string();
        match measure(directory, own) {
            Ok(found) => (*is_required || found.is_separate).then_some(DataPath { path, ..found }),
            // A PATH disk's root is created with its first volume.
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => {
                Some(DataPath { path, fault: Some(error.to_string()), ..DataPath::default() })
            }
        }
    });
    inspected.collect()
}

/// Returns the disks of volumes and those in the work directory that are no longer mounted.
pub(super) fn unmounted(work_dir: &Path, resources: &[Resource]) -> Vec<DataPath> {
    let disks: BTreeSet<_> =
        resources.iter().filter(|it| it.name == "disk").filter_map(DiskSource::of).collect();
    let describe = |disk: &DiskSource| {
        let fault = Some(check_mounted(disk, work_dir).err()?.to_string());
        let path = disk.volumes(work_dir).display().to_string();
        Some(DataPath { path, fault, ..DataPath::default() })
    };
    let others = [REPLICAS, IMAGES, WORKLOAD_LOGS].into_iter().filter_map(|name| {
        let fault = Some(HostData::watch_disk(work_dir, name).err()?.to_string());
        Some(DataPath {
            path: work_dir.join(name).display().to_string(),
            fault,
            ..DataPath::default()
        })
    });
    disks.iter().filter_map(describe).chain(others).collect()
}

fn measure(directory: &Path, work_dir_device: Option<u64>) -> io::Result<DataPath> {
    let (device, disk) = (directory.metadata()?.dev(), statvfs(directory)?);
    let [size_mb, free_mb] = [disk.blocks(), disk.blocks_available()]
        .map(|it| it.saturating_mul(disk.fragment_size()) >> 20);
    let is_read_only = disk.flags().contains(FsFlags::ST_RDONLY);
    Ok(DataPath {
        path: String::new(),
        fault: is_read_only.then(|| "its filesystem is read-only".to_owned()),
        is_separate: Some(device) != work_dir_device,
        size_mb,
        free_mb: round(free_mb, size_mb),
        inodes: disk.files(),
        free_inodes: round(disk.files_available(), disk.files()),
    })
}

/// Rounds down to a hundredth of the total, so that ordinary writes cause no report.
fn round(free: u64, total: u64) -> u64 {
    free - free % total.div_ceil(100).max(1)
}
