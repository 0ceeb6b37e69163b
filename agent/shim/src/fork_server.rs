//! Forks shims from one preloaded process, which saves the time and memory of an exec per container.
//!
//! The agent starts the server with a socket as standard input. Each message holds a runtime directory and the shim's
//! standard input and output. The server exits with the agent; shims do not.

use std::ffi::OsStr;
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError};

use agent_sys::kernel;
use rustix::net::{
    AddressFamily, RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, SocketFlags, SocketType, recvmsg, sendmsg, socketpair,
};
use rustix::stdio::{dup2_stdin, dup2_stdout};

use crate::allocator::IS_SHIM;
use crate::cgroups::systemd;
use crate::executable::Executable;
use crate::runtime_directory::RuntimeDirectory;

/// Longest path there is.
const PATH_BYTES_MAX: usize = 4096;

/// An agent's way to have shims forked.
#[derive(Debug)]
pub struct ForkServer {
    executable: Arc<Executable>,
    process: Mutex<Process>,
}

#[derive(Debug)]
struct Process {
    child: Child,
    socket: OwnedFd,
}

impl ForkServer {
    /// Starts its process as `<executable> shim`.
    pub fn start(executable: Arc<Executable>) -> io::Result<Self> {
        let process = Mutex::new(Process::start(&executable)?);
        Ok(Self { executable, process })
    }

    /// Has a shim be forked for the container with this runtime directory.
    pub fn fork(&self, directory: &Path, stdin: &OwnedFd, stdout: &OwnedFd) -> io::Result<()> {
        let mut process = self.process.lock().unwrap_or_else(PoisonError::into_inner);
        if process.ask(directory, stdin, stdout).is_err() {
            // Somebody has killed it.
            *process = Process::start(&self.executable)?;
            process.ask(directory, stdin, stdout)?;
        }
        Ok(())
    }
}

impl Process {
    fn start(executable: &Executable) -> io::Result<Self> {
        let (socket, theirs) =
            socketpair(AddressFamily::UNIX, SocketType::SEQPACKET, SocketFlags::CLOEXEC, None)?;
        let child = Command::new(executable.path())
            .arg("shim")
            .env_clear()
            .env(OsStr::from_bytes(IS_SHIM.to_bytes()), "1")
            .stdin(theirs)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        if let Err(error) = systemd::leave(child.id()) {
            tracing::warn!(%error, "stopping this systemd service will kill its containers unless it has KillMode=process");
        }
        Ok(Self { child, socket })
    }

    fn ask(&self, directory: &Path, stdin: &OwnedFd, stdout: &OwnedFd) -> io::Result<()> {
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
        // It is dead already, or has nobody left to serve.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Forks a shim whenever the agent asks for one. Returns in each of them, with the directory of its container, and in this
/// process with nothing once the agent has ended.
pub(crate) fn serve() -> io::Result<Option<RuntimeDirectory>> {
    // no place that somebody may want to unmount, and no container's
    std::env::set_current_dir("/")?;
    kernel::forget_children(true)?;
    while let Some((directory, files)) = receive()? {
        // Of a shim that cannot be forked the agent finds the other end of these files closed.
        if matches!(kernel::fork_single_threaded(), Ok(None)) {
            kernel::forget_children(false)?;
            let [stdin, stdout] = files;
            dup2_stdin(stdin)?;
            dup2_stdout(stdout)?;
            return Ok(Some(RuntimeDirectory(directory)));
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
