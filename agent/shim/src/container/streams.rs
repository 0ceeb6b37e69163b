//! Connects a program's standard streams to a terminal or to the shim's pipes.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd, RawFd};
use std::os::unix::fs::fchown;
use std::path::{Path, PathBuf};

use agent_sys::file::proc_fd_path;
use agent_sys::root::Root;
use nix::fcntl::{AT_FDCWD, FcntlArg, OFlag, fcntl, openat};
use nix::sys::stat::{Mode, fstat, makedev};
use nix::unistd::{dup2_stderr, dup2_stdin, dup2_stdout, pipe2};
use rustix::process::ioctl_tiocsctty;
use rustix::pty::{OpenptFlags, ioctl_tiocgptpeer, unlockpt};
use rustix::termios::{Winsize, tcsetwinsize};

use super::failure::context;
use super::filesystem::FileSystem;
use super::image_root::{make_terminals, own_null};
use super::log;
use super::spec::{Spec, WindowSize};

/// The program's ends of its streams.
#[derive(Debug)]
pub(crate) struct ChildStreams {
    stdin: OwnedFd,
    stdout: OwnedFd,
    stderr: OwnedFd,
    is_terminal: bool,
    /// The devpts instance of a container that does not see the host's.
    terminals: Option<OwnedFd>,
}

/// The shim's ends of the streams.
#[derive(Debug)]
pub struct ShimStreams {
    /// Writes to the program's standard input.
    pub input: File,
    pub output: File,
    /// `None` for a terminal, which has a single output.
    pub error: Option<File>,
    /// The program's end of its terminal, which keeps the terminal alive.
    pub terminal: Option<OwnedFd>,
}

impl ChildStreams {
    /// Returns the container's devpts mount and the program's terminal.
    pub(crate) fn terminal(&self) -> Option<(&OwnedFd, &OwnedFd)> {
        Some((self.terminals.as_ref()?, &self.stdin))
    }

    /// Returns all its descriptors.
    pub(crate) fn descriptors(&self) -> impl Iterator<Item = RawFd> {
        let streams = [&self.stdin, &self.stdout, &self.stderr].into_iter();
        streams.chain(&self.terminals).map(AsRawFd::as_raw_fd)
    }

    /// Makes the terminal, if any, the controlling terminal of this process's session.
    pub(crate) fn set_controlling_terminal(&self) -> Result<(), String> {
        if self.is_terminal {
            ioctl_tiocsctty(&self.stdin).map_err(context("cannot set the controlling terminal"))?;
        }
        Ok(())
    }

    /// Makes these the standard streams of this process.
    pub(crate) fn take(&self) -> Result<(), String> {
        dup2_stdin(&self.stdin).map_err(context("cannot redirect stdin"))?;
        dup2_stdout(&self.stdout).map_err(context("cannot redirect stdout"))?;
        dup2_stderr(&self.stderr).map_err(context("cannot redirect stderr"))
    }

    /// Opens the sandbox's output files by host path. Inside the container, that path may be covered by a mount with
    /// arbitrary symlinks.
    pub(crate) fn to_files(spec: &Spec, null: Option<OwnedFd>) -> Result<Self, String> {
        let [stdout, stderr] =
            log::open_both(&spec.directory, spec.user.as_ref())?.map(OwnedFd::from);
        let stdin = null.map_or_else(|| open_null(spec), Ok)?;
        Ok(Self { stdin, stdout, stderr, is_terminal: false, terminals: None })
    }
}

/// Opens a terminal of this size, or else pipes. `null` replaces [`open_null`].
pub(crate) fn open(
    spec: &Spec,
    size: Option<WindowSize>,
    null: Option<OwnedFd>,
) -> Result<(ChildStreams, ShimStreams), String> {
    let (mut ends, shim_ends) = match size {
        Some(size) => open_terminal(spec, size).map_err(context("cannot open a terminal"))?,
        None => open_pipes().map_err(context("cannot create pipes"))?,
    };
    if let Some(user) = &spec.user {
        // Lets the user open them by name, as `/dev/stderr`.
        for end in [&ends.stdin, &ends.stdout, &ends.stderr] {
            fchown(end, Some(user.user), None)
                .map_err(context("cannot change the owner of the standard streams"))?;
        }
    }
    if spec.streams.is_some_and(|streams| streams.has_no_input) {
        // Scripts treat a pipe as a sign that there is input.
        ends.stdin = null.map_or_else(|| open_null(spec), Ok)?;
    }
    for file in [Some(&shim_ends.input), Some(&shim_ends.output), shim_ends.error.as_ref()]
        .into_iter()
        .flatten()
    {
        fcntl(file, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))
            .map_err(context("cannot set up the standard streams"))?;
    }
    Ok((ends, shim_ends))
}

/// Opens `/dev/null`. An image gets a private node, because entrypoints change the owner of `/dev/stdin`.
pub(crate) fn open_null(spec: &Spec) -> Result<OwnedFd, String> {
    let is_image = spec.file_system.as_ref().is_some_and(FileSystem::is_image);
    // If the agent cannot create devices, its containers cannot change them either.
    let own = is_image.then(own_null).and_then(Result::ok);
    own.map_or_else(|| File::options().read(true).write(true).open("/dev/null").map(Into::into), Ok)
        .map_err(context("cannot open /dev/null"))
}

fn open_pipes() -> io::Result<(ChildStreams, ShimStreams)> {
    let ((stdin, input), (output, stdout)) = (pipe2(OFlag::O_CLOEXEC)?, pipe2(OFlag::O_CLOEXEC)?);
    let (error, stderr) = pipe2(OFlag::O_CLOEXEC)?;
    let ends = ChildStreams { stdin, stdout, stderr, is_terminal: false, terminals: None };
    let (input, output) = (input.into(), output.into());
    Ok((ends, ShimStreams { input, output, error: Some(error.into()), terminal: None }))
}

/// Opens a terminal in the container's devpts, so that its programs can find it by name.
fn open_terminal(spec: &Spec, size: WindowSize) -> io::Result<(ChildStreams, ShimStreams)> {
    let has_own = spec.file_system.is_some() && spec.joined_parent.is_none();
    let terminals = has_own.then(make_terminals).transpose()?;
    let (root, name) = match (&terminals, spec.joined_parent) {
        (Some(terminals), _) => (proc_fd_path(terminals), "ptmx"),
        (None, Some(parent)) => (format!("/proc/{}/root", parent.pid).into(), "dev/ptmx"),
        (None, None) => (PathBuf::from("/"), "dev/ptmx"),
    };
    let found = Root::open(&root)?.find(Path::new(name), OFlag::O_PATH)?;
    // A volume may put another device there, and opening some devices has side effects.
    let device = fstat(&found)?;
    if device.st_rdev != makedev(5, 2) {
        return Err(io::Error::other(
            "the container's /dev/ptmx is not a pseudoterminal multiplexer",
        ));
    }
    // A user who mounted this devpts could open the other end.
    if device.st_uid != 0 {
        return Err(io::Error::other("the container has replaced its /dev/pts"));
    }
    let flags = OFlag::O_RDWR | OFlag::O_NOCTTY | OFlag::O_CLOEXEC;
    let master = openat(AT_FDCWD, &proc_fd_path(&found), flags, Mode::empty())?;
    unlockpt(&master)?;
    let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
    let stdin = ioctl_tiocgptpeer(&master, flags)?;
    resize(&master, size)?;
    let (stdout, stderr) = (stdin.try_clone()?, stdin.try_clone()?);
    let terminal = Some(stdin.try_clone()?);
    let ends = ChildStreams { stdin, stdout, stderr, is_terminal: true, terminals };
    let (input, output) = (master.try_clone()?.into(), master.into());
    Ok((ends, ShimStreams { input, output, error: None, terminal }))
}

/// Sets a terminal's size. Its foreground processes receive SIGWINCH.
pub(crate) fn resize(terminal: impl AsFd, size: WindowSize) -> io::Result<()> {
    let (ws_row, ws_col) = (size.rows, size.columns);
    Ok(tcsetwinsize(terminal, Winsize { ws_row, ws_col, ws_xpixel: 0, ws_ypixel: 0 })?)
}
