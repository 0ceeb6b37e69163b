//! Protects the shim's executable, a host file that containers can reach through `/proc/1/exe`.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use agent_sys::file::proc_fd_path;
use agent_sys::kernel;

use crate::container::mounts;

/// How it is started. Children of this process can use the path, too.
#[derive(Debug)]
pub struct Executable {
    path: PathBuf,
    _mount: Option<OwnedFd>,
}

impl Executable {
    /// Has nobody change the file by way of what runs it: not even its mode. An agent that may mount nothing runs it as it is:
    /// its containers see the machine's files anyway.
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

/// Mounts a file read-only, at no place.
fn mount_read_only(path: &Path) -> io::Result<OwnedFd> {
    let mount = mounts::again(File::open(path)?, false)?;
    kernel::make_mount_read_only(&mount, false)?;
    Ok(mount)
}
