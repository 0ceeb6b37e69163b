//! The setup steps that only DOCKER containers have: sysctls, device nodes, `/dev/mqueue` and anonymous volumes.

use std::io;
use std::path::{Path, PathBuf};

use agent_sys::kernel_files;
use agent_sys::root::Root;
use nix::errno::Errno;
use nix::fcntl::AtFlags;
use nix::sys::stat::{FchmodatFlags, Mode, SFlag, fchmodat, mknodat};
use nix::unistd::{fchownat, symlinkat};
use serde::{Deserialize, Serialize};

use super::failure::context;
use super::log_driver::LogDriver;
use super::mounts::{self, HARDENED, attach};

/// The mount point of POSIX message queues.
pub(super) const QUEUES: &str = "/dev/mqueue";

/// The part of a spec that gives a container the semantics of `docker run`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct DockerSpec {
    /// Whether the task is authorized to act as root, whichever user the program runs as.
    pub has_root_authority: bool,
    /// Whether `/proc` and `/sys` are writable and unmasked.
    pub is_privileged: bool,
    /// Whether PID 1 is the shim's init instead of the program.
    pub has_init: bool,
    /// Namespaced files in `/proc/sys`, with their values.
    pub sysctls: Vec<(PathBuf, String)>,
    pub devices: Vec<DeviceNode>,
    /// The groups of `group-add`, which the user of a session or hook gets too.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub added_groups: Vec<String>,
    /// Directories that exist and are writable even if the image lacks them or is read-only.
    pub anonymous_volumes: Vec<PathBuf>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log_driver: Option<LogDriver>,
    /// The `AppArmor` profile of its programs, which the agent has loaded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub apparmor_profile: Option<String>,
}

/// A device node to create in the container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceNode {
    pub path: PathBuf,
    /// File type and permissions.
    pub mode: u32,
    pub number: u64,
    pub group: u32,
}

impl DockerSpec {
    /// Writes the sysctls that `is_wanted` selects. The caller must be in the container's namespaces.
    pub(super) fn apply_sysctls(&self, is_wanted: fn(&Path) -> bool) -> Result<(), String> {
        self.sysctls.iter().filter(|(file, _)| is_wanted(file)).try_for_each(|(file, value)| {
            kernel_files::write(file, value)
                .map_err(context(&format!("cannot set sysctl {}", file.display())))
        })
    }

    /// Completes the root filesystem, before volumes are mounted.
    pub(super) fn populate(&self, root: &Root, is_read_only: bool) -> Result<(), String> {
        mount_queues(root)?;
        create_runtime_files(root);
        for device in &self.devices {
            device
                .create(root)
                .map_err(context(&format!("cannot create {}", device.path.display())))?;
        }
        for path in &self.anonymous_volumes {
            let create = || {
                let directory = root.make_directory(path)?;
                if is_read_only {
                    attach(&mounts::clone_tree(&directory, true)?, &directory)
                } else {
                    Ok(())
                }
            };
            create().map_err(context(&format!("cannot create volume {}", path.display())))?;
        }
        Ok(())
    }
}

/// Mounts the message queues of this process's IPC namespace.
pub(super) fn mount_queues(root: &Root) -> Result<(), String> {
    match mounts::new("mqueue", &[], HARDENED) {
        // The kernel has no POSIX message queues.
        Err(error) if error.raw_os_error() == Some(libc::ENODEV) => Ok(()),
        queues => queues
            .and_then(|it| attach(&it, root.make_directory(Path::new(QUEUES))?))
            .map_err(context("cannot mount /dev/mqueue")),
    }
}

/// Creates the files that Docker adds to an image, unless they exist or the backend is read-only.
pub(super) fn create_runtime_files(root: &Root) {
    let _ = root.make_file(Path::new("/.dockerenv"));
    let _ =
        root.make_directory(Path::new("/etc")).map(|etc| symlinkat("/proc/mounts", etc, "mtab"));
}

impl DeviceNode {
    fn create(&self, root: &Root) -> io::Result<()> {
        let (parent, name) =
            self.path.parent().zip(self.path.file_name()).ok_or(io::ErrorKind::InvalidInput)?;
        let parent = root.make_directory(parent)?;
        let permissions = Mode::from_bits_truncate(self.mode);
        match mknodat(&parent, name, SFlag::from_bits_truncate(self.mode), permissions, self.number)
        {
            Err(Errno::EEXIST) => return Ok(()),
            result => result?,
        }
        fchownat(&parent, name, None, Some(self.group.into()), AtFlags::AT_SYMLINK_NOFOLLOW)?;
        Ok(fchmodat(&parent, name, permissions, FchmodatFlags::FollowSymlink)?)
    }
}
