//! Protects the shim's executable, a host file that containers can reach through `/proc/1/exe`.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use agent_sys::file::proc_fd_path;
use agent_sys::mount_attributes;

use crate::container::mounts;

/// The path from which the shim is executed. It is valid in child processes too.
#[derive(Debug)]
pub struct Executable {
    path: PathBuf,
    _mount: Option<OwnedFd>,
}

impl Executable {
    /// Uses a read-only mount, so that not even the file's mode can be changed through a running shim. An agent that
    /// cannot mount uses the plain path, since its containers see the host filesystem anyway.
    pub fn new(path: PathBuf) -> Self {
        match mount_read_only(&path) {
            Ok(mount) => Self { path: proc_fd_path(&mount), _mount: Some(mount) },
            Err(_) => Self { path, _mount: None },
        }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }
}

/// Creates a detached read-only bind mount of a file.
fn mount_read_only(path: &Path) -> io::Result<OwnedFd> {
    mount_attributes::read_only(mounts::clone_tree(File::open(path)?, false)?)
}
