//! Supervises a running container: handles commands and deadlines, and reaps orphans.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixListener;
use std::time::{Duration, Instant};

use agent_model::exit::{Exit, KillReason};
use agent_model::launch::Process;
use agent_sys::process::{self, ProcessExt};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, SigmaskHow, Signal, kill, sigprocmask};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::unistd::Pid;

use crate::container::log::{Log, Rotations};
use crate::container::process_tree;
use crate::container::program::{self, Started};
use crate::container::spec::{ShimCommand, Spec};
use crate::container::streams::{self, ChildStreams};
use crate::runtime_directory::RuntimeDirectory;
use crate::switchboard::Switchboard;

/// Orders are read in pieces of this size; a line that is longer is no order and is dropped.
const ORDER_LIMIT_BYTES: usize = 4096;

/// A shim that is ready to start its container.
pub(crate) struct Supervisor {
    spec: Spec,
    control: File,
    signals: SignalFd,
}

/// A shim above its running container.
pub(crate) struct Running {
    supervisor: Supervisor,
    process: Process,
    /// Tells how the program ended, if the first process is another.
    status: Option<File>,
    completion_deadline: Option<Instant>,
    killing: Option<Killing>,
    line: Vec<u8>,
    switchboard: Option<Switchboard>,
    /// The first process of the container that this one lives in, until that has ended.
    host: Option<OwnedFd>,
}

/// A kill in progress.
#[derive(Debug, Clone, Copy)]
struct Killing {
    reason: KillReason,
    first: Instant,
    grace: Duration,
    /// SIGKILL was sent before.
    was_killed: bool,
}

impl Supervisor {
    /// Takes over the signals that a shim acts on.
    pub(crate) fn new(spec: Spec, control: File) -> io::Result<Self> {
        let mut mask = SigSet::empty();
        for signal in [Signal::SIGCHLD, Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP] {
            mask.add(signal);
        }
        sigprocmask(SigmaskHow::SIG_BLOCK, Some(&mask), None)?;
        let signals = SignalFd::with_flags(&mask, SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC)?;
        Ok(Self { spec, control, signals })
    }

    /// Starts the container.
    pub(crate) fn start(mut self, directory: &RuntimeDirectory) -> io::Result<Running> {
        self.spec.find_sandbox();
        let host = self.spec.host.or(self.spec.ends_with.map(|above| above.first));
        let host = host.map(|host| host.open()).transpose();
        let host = host.map_err(|_| io::Error::other("the parent container has terminated"))?;
        let (ends, switchboard) = self.connect(directory)?;
        let Started { pid, status } = program::start(&self.spec, host.as_ref(), ends)?;
        let pid = pid.as_raw();
        // A program that has ended already still is a zombie of ours, so that /proc shows it.
        let process = Process::find(pid)
            .ok_or_else(|| io::Error::other("cannot find the container's process in /proc"))?;
        let limit = self.spec.max_completion_ms.map(Duration::from_millis);
        // A limit beyond the end of the clock is no limit.
        let completion_deadline = limit.and_then(|limit| Instant::now().checked_add(limit));
        Ok(Running {
            supervisor: self,
            process,
            status,
            completion_deadline,
            killing: None,
            line: Vec::new(),
            switchboard,
            host,
        })
    }

    /// Makes the program's standard streams.
    fn connect(
        &self,
        directory: &RuntimeDirectory,
    ) -> io::Result<(ChildStreams, Option<Switchboard>)> {
        let Some(streams) = self.spec.streams else {
            return Ok((ChildStreams::to_files(&self.spec).map_err(io::Error::other)?, None));
        };
        let (ends, kept) = streams::open(&self.spec, streams.terminal).map_err(io::Error::other)?;
        let log = |name, rotation| {
            let owner = self.spec.user.clone();
            Log::open(&self.spec.directory, name, owner, rotation).map_err(io::Error::other)
        };
        let Rotations { stdout, stderr } = self.spec.rotations;
        let (owner, logs) = if streams.is_session {
            (Some(io::stdin().as_fd().try_clone_to_owned()?.into()), [None, None])
        } else {
            (None, [Some(log("stdout", stdout)?), Some(log("stderr", stderr)?)])
        };
        // From here, since the whole path may be longer than a socket's may be.
        let listener = UnixListener::bind(directory.streams().file_name().unwrap_or_default())?;
        let mut switchboard = Switchboard::new(kept, listener, owner, logs)?;
        if streams.has_no_input {
            switchboard.end_input();
        }
        Ok((ends, Some(switchboard)))
    }
}

impl Running {
    pub(crate) fn process(&self) -> Process {
        self.process
    }

    /// Waits for the container's first process to end, by itself or by order, ends what it leaves,
    /// and says how.
    pub(crate) fn supervise(&mut self) -> io::Result<Exit> {
        let main = Pid::from_raw(self.process.pid);
        loop {
            if let Some(status) = process_tree::reap(Some(main)).status {
                process_tree::end_all(self.supervisor.spec.tree.as_ref());
                let status = self.status.take().map_or(status, |told| last_word(told, status));
                let killed = self.killing.map(|killing| killing.reason);
                return Ok(Exit { status: Some(status), killed, ..Exit::default() });
            }
            self.meet_deadlines();
            self.wait()?;
            self.read_signals()?;
            self.read_orders()?;
            let is_alone = self.switchboard.as_mut().is_some_and(|it| !it.pass_on());
            if is_alone || self.host.take_if(|host| has_ended(host)).is_some() {
                self.kill(KillReason::Ordered, Duration::ZERO);
            }
        }
    }

    /// Lets those who read along have the last of what was written.
    pub(crate) fn finish(self) {
        let _ = self.switchboard.map(Switchboard::finish);
    }

    fn wait(&self) -> io::Result<()> {
        let timeout = match self.next_deadline() {
            None => PollTimeout::NONE,
            Some(deadline) => {
                // Rounded up, or the last millisecond would be spent polling.
                let left = deadline.saturating_duration_since(Instant::now()).as_millis() + 1;
                PollTimeout::try_from(left).unwrap_or(PollTimeout::MAX)
            }
        };
        let own = [self.supervisor.signals.as_fd(), self.supervisor.control.as_fd()];
        let own = own.into_iter().chain(self.host.as_ref().map(AsFd::as_fd));
        let mut descriptors: Vec<_> = own.map(|it| PollFd::new(it, PollFlags::POLLIN)).collect();
        descriptors.extend(self.switchboard.iter().flat_map(Switchboard::interests));
        match poll(&mut descriptors, timeout) {
            Ok(_) | Err(nix::Error::EINTR) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    fn next_deadline(&self) -> Option<Instant> {
        match self.killing {
            Some(killing) => killing.first.checked_add(killing.grace),
            None => self.completion_deadline,
        }
    }

    fn meet_deadlines(&mut self) {
        if self.next_deadline().is_none_or(|deadline| Instant::now() < deadline) {
            return;
        }
        if self.killing.is_some() {
            // Some process may have been forked meanwhile: look again soon, until the first one has
            // ended.
            if let Some(killing) = &mut self.killing {
                killing.grace = killing.first.elapsed() + Duration::from_millis(10);
                let is_again = std::mem::replace(&mut killing.was_killed, true);
                process_tree::kill_all(self.supervisor.spec.tree.as_ref().filter(|_| is_again));
            }
        } else {
            self.kill(KillReason::MaxCompletionTime, Duration::ZERO);
        }
    }

    /// Begins to kill, or shortens the grace of a kill that has begun (semantics 262).
    fn kill(&mut self, reason: KillReason, grace: Duration) {
        if let Some(killing) = &mut self.killing {
            killing.grace = killing.grace.min(grace);
            return;
        }
        self.killing = Some(Killing { reason, first: Instant::now(), grace, was_killed: false });
        // Without grace there is nothing to ask for: SIGKILL follows at once.
        if !grace.is_zero() {
            match self.supervisor.spec.stop_signal {
                Some(number) => self.signal_program(number),
                None => process_tree::signal_all(Signal::SIGTERM),
            }
        }
    }

    fn read_signals(&mut self) -> io::Result<()> {
        while let Some(signal) = self.supervisor.signals.read_signal()? {
            // Whoever ends the shim ends the container: in order, as a machine does that goes down, or at once.
            if signal.ssi_signo == Signal::SIGTERM as u32 {
                self.kill(KillReason::Reboot, Duration::from_millis(self.supervisor.spec.grace_ms));
            } else if signal.ssi_signo == Signal::SIGINT as u32 {
                self.kill(KillReason::Ordered, Duration::ZERO);
            }
        }
        Ok(())
    }

    fn read_orders(&mut self) -> io::Result<()> {
        let mut buffer = [0; 512];
        loop {
            match self.supervisor.control.read(&mut buffer) {
                Ok(0) => return Ok(()),
                Ok(count) => self.take_orders(&buffer[..count]),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }

    fn take_orders(&mut self, bytes: &[u8]) {
        for byte in bytes {
            if *byte != b'\n' {
                self.line.push(*byte);
                self.line.truncate(ORDER_LIMIT_BYTES);
                continue;
            }
            let line = std::mem::take(&mut self.line);
            match serde_json::from_slice(&line) {
                Ok(ShimCommand::Kill { grace_ms }) => {
                    self.kill(KillReason::Ordered, Duration::from_millis(grace_ms));
                }
                Ok(ShimCommand::Signal { number }) => self.signal_program(number),
                Err(_) => {}
            }
        }
    }

    fn signal_program(&self, number: i32) {
        let first = self.process.pid;
        // Above the program there may be a first process of ours, which takes no signals.
        let below = self.status.as_ref().and_then(|_| process::descendants(first).first().copied());
        let program = Pid::from_raw(below.unwrap_or(first));
        // An unknown signal and one that comes too late do nothing.
        let _ = Signal::try_from(number).map(|signal| kill(program, signal));
    }
}

/// Whether a process that a descriptor stands for has ended.
fn has_ended(process: &OwnedFd) -> bool {
    let mut descriptors = [PollFd::new(process.as_fd(), PollFlags::POLLIN)];
    matches!(poll(&mut descriptors, PollTimeout::ZERO), Ok(1))
}

/// How the program ended, as its first process told; that one's own end if it did not come to tell.
fn last_word(mut told: File, own: i32) -> i32 {
    let mut status = [0; 4];
    match told.read_exact(&mut status) {
        Ok(()) => i32::from_le_bytes(status),
        Err(_) => own,
    }
}
