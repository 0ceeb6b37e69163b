//! Finds out whether a repository is on the disk whose data it should protect.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::restic::Repository;

/// Has a link to each block device, which is named `MAJOR:MINOR`.
const DEVICES: &str = "/sys/dev/block";

impl Repository {
    /// Returns whether it is a directory on a disk that also has `data`.
    pub fn shares_disk_with(&self, data: &Path) -> bool {
        let own = Path::new(&self.url);
        own.is_absolute() && !disks_of(own).is_disjoint(&disks_of(data))
    }
}

/// Names the disks that have a path. A filesystem without a block device counts as a disk of its own.
fn disks_of(path: &Path) -> BTreeSet<PathBuf> {
    let Ok(metadata) = fs::metadata(path) else { return BTreeSet::new() };
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    // Each subvolume of btrfs has a device number of its own, so only the mount names its disk.
    let source =
        path.canonicalize().ok().and_then(|real| fs::metadata(source_of(&mounts, &real)?).ok());
    let numbers = [metadata.dev()].into_iter().chain(source.map(|device| device.rdev()));
    let devices = numbers
        .filter(|number| *number != 0)
        .map(|number| Path::new(DEVICES).join(name_of(number)));
    devices.flat_map(|device| whole_disks(&device)).collect()
}

/// Returns the device that the innermost mount above a path names.
fn source_of<'a>(mountinfo: &'a str, path: &Path) -> Option<&'a str> {
    let mounts = mountinfo.lines().filter_map(|line| {
        let point = line.split(' ').nth(4)?.replace("\\040", " ");
        let source = line.split_once(" - ")?.1.split(' ').nth(1)?;
        path.starts_with(&point).then_some((point.len(), source))
    });
    Some(mounts.max_by_key(|(length, _)| *length)?.1).filter(|source| source.starts_with("/dev/"))
}

/// Formats a device number of Linux as `MAJOR:MINOR`.
fn name_of(number: u64) -> String {
    let major = ((number >> 8) & 0xfff) | ((number >> 32) & 0xffff_f000);
    let minor = (number & 0xff) | ((number >> 12) & 0xffff_ff00);
    format!("{major}:{minor}")
}

/// Follows a device in sysfs from logical volumes and partitions down to whole disks.
fn whole_disks(device: &Path) -> Vec<PathBuf> {
    let Ok(device) = device.canonicalize() else { return vec![device.to_owned()] };
    if let Some(disk) = device.parent().filter(|_| device.join("partition").exists()) {
        return whole_disks(disk);
    }
    let parts = fs::read_dir(device.join("slaves")).into_iter().flatten().flatten();
    let disks: Vec<PathBuf> = parts.flat_map(|part| whole_disks(&part.path())).collect();
    if disks.is_empty() { vec![device] } else { disks }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::restic::Secrets;

    #[test]
    fn only_a_directory_on_the_same_disk_shares_it() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        fs::create_dir(directory.path().join("volumes")).expect("created");
        let at = |location: &str| Repository::of_volumes(location, &Secrets::default());
        let local = at(&directory.path().to_string_lossy());
        assert!(local.shares_disk_with(directory.path()));
        assert!(!local.shares_disk_with(Path::new("/dev/null")));
        assert!(!at("s3:https://s3.example.org/backups").shares_disk_with(directory.path()));
    }

    #[test]
    fn partitions_and_logical_volumes_lead_to_their_disk() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let sysfs = directory.path().canonicalize().expect("it exists");
        for path in ["sda/sda1", "sda/sda2", "sdb", "dm-0/slaves"] {
            fs::create_dir_all(sysfs.join(path)).expect("created");
        }
        for path in ["sda/sda1/partition", "sda/sda2/partition"] {
            fs::write(sysfs.join(path), "1").expect("written");
        }
        symlink("../../sda/sda2", sysfs.join("dm-0/slaves/sda2")).expect("linked");
        for (device, disk) in [("sda/sda1", "sda"), ("dm-0", "sda"), ("sdb", "sdb")] {
            assert_eq!(whole_disks(&sysfs.join(device)), [sysfs.join(disk)], "{device}");
        }
        assert_eq!(name_of(0x0011_0301), "259:257");
    }

    #[test]
    fn the_innermost_mount_names_the_device() {
        let mounts = "1 0 0:30 /root / rw - btrfs /dev/sda2 rw\n2 1 0:41 / /mnt/a\\040b rw shared:1 - nfs4 nas:/b rw";
        assert_eq!(source_of(mounts, Path::new("/mnt/a")), Some("/dev/sda2"));
        assert_eq!(source_of(mounts, Path::new("/mnt/a b/volumes")), None);
    }
}
