//! Forks shims from one preloaded process, which saves the time and memory of an exec per container.
//!
//! The agent starts the server with a socket as standard input. Each message holds a runtime directory and the shim's
//! standard input and output. The server exits with the agent; shims do not. It also forks the
//! [runners](crate::exec_in_container) of checks and hooks.

use std::ffi::OsStr;
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, PoisonError};

use agent_sys::kernel;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use rustix::stdio::{dup2_stdin, dup2_stdout};

use crate::allocator::IS_SHIM;
use crate::cgroups::systemd;
use crate::channel::{self, PATH_BYTES_MAX};
use crate::executable::Executable;
use crate::huge_pages;
use crate::runtime_directory::RuntimeDirectory;

/// Stands for the directory in the request for a runner. No path has this byte.
const RUNNER: &str = "\0";

/// What a fork of the server is to be.
pub(crate) enum Role {
    Shim(RuntimeDirectory),
    Runner,
}

/// The agent's handle to its fork server.
#[derive(Debug)]
pub struct ForkServer {
    executable: Executable,
    process: Mutex<Process>,
}

#[derive(Debug)]
struct Process {
    child: Child,
    socket: OwnedFd,
}

impl ForkServer {
    /// Starts the server as `<executable> shim`.
    pub fn start(executable: Executable) -> io::Result<Self> {
        let process = Mutex::new(Process::start(&executable)?);
        Ok(Self { executable, process })
    }

    /// Forks a shim for the container with this runtime directory.
    pub fn fork(&self, directory: &Path, stdin: &OwnedFd, stdout: &OwnedFd) -> io::Result<()> {
        let mut process = self.process.lock().unwrap_or_else(PoisonError::into_inner);
        if process.request(directory, stdin, stdout).is_err() {
            // The server was killed.
            *process = Process::start(&self.executable)?;
            process.request(directory, stdin, stdout)?;
        }
        Ok(())
    }

    /// Forks a runner, which reads its request from `socket`, so that the server never holds a container's variables.
    pub fn fork_runner(&self, socket: &OwnedFd, output: &OwnedFd) -> io::Result<()> {
        self.fork(Path::new(RUNNER), socket, output)
    }
}

impl Process {
    fn start(executable: &Executable) -> io::Result<Self> {
        let (socket, server_end) = channel::pair()?;
        let child = huge_pages::pass_to(Command::new(executable.path()).env_clear())
            .arg("shim")
            .env(OsStr::from_bytes(IS_SHIM.to_bytes()), "1")
            .stdin(server_end)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        if let Err(error) = systemd::leave(child.id()) {
            tracing::warn!(%error, "stopping this systemd service will kill its containers unless it has KillMode=process");
        }
        Ok(Self { child, socket })
    }

    fn request(&self, directory: &Path, stdin: &OwnedFd, stdout: &OwnedFd) -> io::Result<()> {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(2))];
        let mut files = SendAncillaryBuffer::new(&mut space);
        let both = [stdin.as_fd(), stdout.as_fd()];
        files.push(SendAncillaryMessage::ScmRights(&both));
        let path = IoSlice::new(directory.as_os_str().as_bytes());
        sendmsg(&self.socket, &[path], &mut files, SendFlags::NOSIGNAL)?;
        Ok(())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // It has exited already, or has no client left.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Forks for each request. Returns its role in each fork, and `None` in the server once the agent has exited.
pub(crate) fn serve() -> io::Result<Option<Role>> {
    // Keeps no mount busy, and is not mistaken for a container's shim.
    std::env::set_current_dir("/")?;
    huge_pages::restore();
    kernel::set_auto_reap(true)?;
    while let Some((directory, files)) = receive()? {
        // If the fork fails, the agent sees these descriptors close.
        if matches!(kernel::fork_single_threaded(), Ok(None)) {
            kernel::set_auto_reap(false)?;
            let [stdin, stdout] = files;
            dup2_stdin(stdin)?;
            dup2_stdout(stdout)?;
            let is_runner = directory.as_os_str() == RUNNER;
            return Ok(Some(if is_runner {
                Role::Runner
            } else {
                Role::Shim(RuntimeDirectory(directory))
            }));
        }
    }
    Ok(None)
}

fn receive() -> io::Result<Option<(PathBuf, [OwnedFd; 2])>> {
    let mut path = [0; PATH_BYTES_MAX];
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(2))];
    let mut files = RecvAncillaryBuffer::new(&mut space);
    let socket = io::stdin();
    let received =
        recvmsg(&socket, &mut [IoSliceMut::new(&mut path)], &mut files, RecvFlags::CMSG_CLOEXEC)?;
    let files: Vec<OwnedFd> = files
        .drain()
        .filter_map(|message| match message {
            RecvAncillaryMessage::ScmRights(files) => Some(files),
            _ => None,
        })
        .flatten()
        .collect();
    let directory = path.get(..received.bytes).unwrap_or_default();
    let directory = Path::new(OsStr::from_bytes(directory)).to_owned();
    Ok(files.try_into().ok().map(|files| (directory, files)))
}
