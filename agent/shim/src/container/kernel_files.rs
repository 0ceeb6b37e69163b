//! Hides the host-wide files of `/proc` and `/sys` from a container, or makes them read-only.

use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use agent_sys::root::{Root, is_directory};
use nix::errno::Errno;
use nix::fcntl::OFlag;
use nix::mount::{MsFlags, mount};
use nix::unistd::fchdir;
use rustix::mount::MountAttrFlags;

use super::failure::context;
use super::mounts::{self, HARDENED, attach};

/// Host-wide kernel information that is hidden from containers.
const MASKED: [&str; 12] = [
    "/proc/acpi",
    "/proc/asound",
    "/proc/interrupts",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/sys/devices/virtual/powercap",
    "/sys/firmware",
];

/// Masks the host-wide kernel files below `top` or makes them read-only, if they exist. Call it before volumes are mounted
/// there, which could put other files at these paths.
pub(super) fn protect_kernel_files(root: &Root, top: &str) -> Result<(), String> {
    let open = |path: &str| root.find(Path::new(path), OFlag::O_PATH);
    let find = |path: &str| if path.starts_with(top) { open(path) } else { Err(Errno::ENOENT) };
    let null = open("/dev/null").map_err(context("cannot find /dev/null"))?;
    let proc = open("/proc").map_err(context("cannot find /proc"))?;
    make_entries_read_only(&proc)
        .map_err(context("cannot make the host's entries of /proc read-only"))?;
    let throttles = (0..).map(|cpu| format!("/sys/devices/system/cpu/cpu{cpu}/thermal_throttle"));
    let throttles: Vec<_> = throttles.take_while(|path| find(path).is_ok()).collect();
    // A clone of the first empty directory is cheaper than another filesystem.
    let mut empty: Option<OwnedFd> = None;
    for path in MASKED.into_iter().chain(throttles.iter().map(String::as_str)) {
        let Ok(mount_point) = find(path) else { continue };
        let mut mask = || -> io::Result<()> {
            let existing = if is_directory(&mount_point)? { empty.as_ref() } else { Some(&null) };
            if let Some(source) = existing {
                return attach(&mounts::clone_tree(source, false)?, &mount_point);
            }
            let created = mounts::new("tmpfs", &[], HARDENED | MountAttrFlags::MOUNT_ATTR_RDONLY)?;
            attach(empty.insert(created), &mount_point)
        };
        mask().map_err(context(&format!("cannot hide {path}")))?;
    }
    Ok(())
}

/// Mounts each host-wide entry of `/proc` read-only on itself, and changes the working directory.
///
/// All instances of procfs share the mode and the owner of these entries, and root changes them without any capability.
fn make_entries_read_only(proc: &OwnedFd) -> io::Result<()> {
    let (none, hardened) =
        (None::<&str>, MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC);
    let remount = |flags| {
        mount(none, ".", none, MsFlags::MS_REMOUNT | MsFlags::MS_BIND | hardened | flags, none)
    };
    fchdir(proc)?;
    // A bind mount inherits this flag, so each entry takes one system call.
    remount(MsFlags::MS_RDONLY)?;
    for entry in fs::read_dir(".")? {
        let entry = entry?;
        let name = entry.file_name();
        let is_process = name.as_bytes().iter().all(u8::is_ascii_digit);
        let is_masked =
            MASKED.iter().any(|path| path.strip_prefix("/proc/").is_some_and(|it| name == it));
        if !is_process && !is_masked && !entry.file_type()?.is_symlink() {
            match mount(Some(name.as_os_str()), name.as_os_str(), none, MsFlags::MS_BIND, none) {
                // Its kernel module was unloaded.
                Err(Errno::ENOENT) => {}
                mounted => mounted?,
            }
        }
    }
    Ok(remount(MsFlags::empty())?)
}
