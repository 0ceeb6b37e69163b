//! Supervises a running container: handles commands and deadlines, and reaps orphans.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::time::{Duration, Instant};

use agent_model::exit::{Exit, KillReason};
use agent_model::launch::Process;
use agent_sys::kernel;
use agent_sys::process::{self, ProcessExt};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, SigmaskHow, Signal, sigprocmask};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::unistd::Pid;
use task_slots::Usage;

use crate::container::process_tree;
use crate::container::program::{self, Started};
use crate::container::spec::{ShimCommand, Spec};
use crate::lease::Watch;
use crate::meter::Meter;
use crate::runtime_directory::RuntimeDirectory;
use crate::slot::{Advance, FrameworkSlot, Slot};
use crate::switchboard::{Switchboard, connect};

/// Maximum length of a command. A longer line is invalid and dropped.
const COMMAND_BYTES_MAX: usize = 4096;
/// Poll interval for a parent without a pidfd.
const PARENT_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long the owner of a killed container may take to read the last output.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a session's background processes may keep its output open, as in Docker.
const LINGER_TIMEOUT: Duration = Duration::from_secs(2);
/// The wait status of a program that has exited with 1.
const FAILED: i32 = 1 << 8;
/// The cause of an exit with [`KillReason::LeaseEnded`].
const LEASE_ENDED: &str =
    "the lease on its volumes has ended, because neither the leader nor the successor renewed it";

/// A shim that is ready to start its container.
pub(crate) struct Supervisor {
    spec: Spec,
    control: File,
    signals: SignalFd,
}

/// A shim that supervises its running container.
pub(crate) struct Running {
    supervisor: Supervisor,
    /// The init process of the container's own program.
    process: Process,
    /// The current init process, which differs in a slot that has started further indexes.
    pid: Pid,
    slot: Option<Slot>,
    meter: Option<Meter>,
    /// The pipe on which a separate init process reports the program's exit status.
    status: Option<File>,
    completion_deadline: Option<Instant>,
    killing: Option<Killing>,
    line: Vec<u8>,
    switchboard: Option<Switchboard>,
    /// Whether an awaited owner has missed output.
    is_abandoned: bool,
    has_exited: bool,
    /// The parent container's init process, until it has exited.
    parent: Option<Parent>,
    lease: Option<Watch>,
}

/// The init process of a parent container.
struct Parent {
    process: Process,
    /// `None` on kernels without pidfds, where the process is polled.
    pidfd: Option<OwnedFd>,
}

impl Parent {
    fn has_exited(&self) -> bool {
        let Some(pidfd) = &self.pidfd else { return !self.process.is_alive() };
        matches!(
            poll(&mut [PollFd::new(pidfd.as_fd(), PollFlags::POLLIN)], PollTimeout::ZERO),
            Ok(1)
        )
    }
}

/// A kill in progress.
#[derive(Debug, Clone, Copy)]
struct Killing {
    reason: KillReason,
    first: Instant,
    grace: Duration,
    /// Whether SIGKILL has been sent.
    was_killed: bool,
}

impl Supervisor {
    /// Blocks the signals that the shim handles, and reads them from a signalfd.
    pub(crate) fn new(spec: Spec, control: File) -> io::Result<Self> {
        let mut mask = SigSet::empty();
        for signal in [Signal::SIGCHLD, Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP] {
            mask.add(signal);
        }
        sigprocmask(SigmaskHow::SIG_BLOCK, Some(&mask), None)?;
        let signals = SignalFd::with_flags(&mask, SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC)?;
        Ok(Self { spec, control, signals })
    }

    /// Starts the container, in its framework's slot if it has one.
    pub(crate) fn start(
        mut self,
        directory: &RuntimeDirectory,
        framework_slot: Option<&mut FrameworkSlot>,
    ) -> io::Result<Running> {
        self.spec.find_sandbox();
        // A container that joins its parent ends with it.
        let lease = self.spec.lease.as_deref().filter(|_| self.spec.joined_parent.is_none());
        let lease = lease.map(Watch::open).transpose()?;
        let parent = self.spec.joined_parent.or(self.spec.ends_with.map(|parent| parent.first));
        let parent =
            parent.map(|process| process.open().map(|pidfd| Parent { process, pidfd })).transpose();
        let parent = parent.map_err(|_| io::Error::other("the parent container has terminated"))?;
        let (mut slot, mut meter) = (None, None);
        let (Started { pid, status }, switchboard) = if let Some(own) = framework_slot {
            own.start(&mut self.spec, directory)?
        } else {
            let (ends, switchboard) = connect(&self.spec, directory, None)?;
            // A nested container's spec is derived from its parent's.
            if parent.is_none() {
                slot = self.spec.is_slot.then(|| Slot::new(&self.spec, directory).ok()).flatten();
                meter = self.spec.is_job.then(|| Meter::new(&self.spec));
            }
            (program::start(&self.spec, parent.as_ref().map(|it| it.process), ends)?, switchboard)
        };
        // A program that has already exited is still an unreaped child, so `/proc` lists it.
        let process = Process::find(pid.as_raw())
            .ok_or_else(|| io::Error::other("cannot find the container's process in /proc"))?;
        let completion_deadline = self.completion_deadline();
        Ok(Running {
            supervisor: self,
            process,
            pid,
            slot,
            meter,
            status,
            completion_deadline,
            killing: None,
            line: Vec::new(),
            switchboard,
            is_abandoned: false,
            has_exited: false,
            parent,
            lease,
        })
    }

    /// Returns when a program that starts now is killed. A limit that overflows the clock is unlimited.
    fn completion_deadline(&self) -> Option<Instant> {
        Instant::now().checked_add(Duration::from_millis(self.spec.max_completion_ms?))
    }
}

impl Running {
    pub(crate) fn process(&self) -> Process {
        self.process
    }

    pub(crate) fn spec(&self) -> &Spec {
        &self.supervisor.spec
    }

    /// Waits for the container's init process to exit, kills the remaining processes and returns the exit.
    pub(crate) fn supervise(&mut self) -> io::Result<Exit> {
        loop {
            let reaped = process_tree::reap(Some(self.pid));
            if let Some(meter) = &mut self.meter {
                meter.observe(reaped.memory_kb);
            }
            if let Some(status) = reaped.status {
                self.release_background_processes()?;
                if !reaped.is_empty_tree {
                    process_tree::kill_and_reap_all(self.supervisor.spec.tree.as_ref());
                }
                let status = self.status.take().map_or(status, |pipe| program_status(pipe, status));
                let lost = self.keep_results().err().filter(|_| status == 0);
                let status = if lost.is_some() { FAILED } else { status };
                let killed = self.killing.map(|killing| killing.reason);
                let accounting = self.meter.as_mut().map(|meter| Box::new(meter.finish(status)));
                let usage =
                    accounting.as_ref().and_then(|numbers| numbers.usage).unwrap_or_default();
                if status == 0 && killed.is_none() && self.await_next_index(usage)? {
                    continue;
                }
                process_tree::kill_and_reap_all(self.supervisor.spec.tree.as_ref());
                self.lease = None;
                let failure =
                    (killed == Some(KillReason::LeaseEnded)).then(|| LEASE_ENDED.to_owned());
                let failure = failure.or(lost);
                let position = self.slot.as_ref().map(|slot| slot.queue.position());
                let slot_failure =
                    self.slot.as_mut().and_then(|slot| slot.finish(&self.supervisor.spec));
                return self.deliver(Exit {
                    status: Some(status),
                    killed,
                    failure,
                    position,
                    slot_failure,
                    accounting,
                    ..Exit::default()
                });
            }
            self.enforce_lease();
            self.enforce_deadlines();
            if let Some(slot) = &mut self.slot {
                slot.settle(&self.supervisor.spec, self.pid, &mut self.process);
            }
            self.wait(self.meter.as_ref().and_then(Meter::next_sample))?;
            self.read_signals()?;
            self.read_commands()?;
            self.relay();
            if self.parent.take_if(|parent| parent.has_exited()).is_some() {
                self.kill(KillReason::Ordered, Duration::ZERO);
            }
        }
    }

    /// Completes the stored output of an exited program before its status is sent, and keeps a job's files. Returns what a job
    /// has lost.
    fn keep_results(&mut self) -> Result<(), String> {
        let spec = &self.supervisor.spec;
        let is_complete = self
            .switchboard
            .as_mut()
            .filter(|_| spec.stored_log.is_some())
            .is_none_or(Switchboard::drain);
        crate::results::keep(spec)
            .map_err(|error| format!("cannot keep the files of its working directory: {error}"))?;
        if spec.is_job && !is_complete {
            return Err(
                "cannot write its output to the sandbox; the agent's disk may be full".into()
            );
        }
        Ok(())
    }

    /// Leaves the remaining processes of a session that was not killed to its parent, after relaying their early output.
    fn release_background_processes(&mut self) -> io::Result<()> {
        let spec = &self.supervisor.spec;
        let is_session =
            spec.joined_parent.is_some() && spec.streams.is_some_and(|it| it.is_session);
        if !is_session || !spec.adopts_orphans() {
            return Ok(());
        }
        (self.has_exited, self.parent) = (true, None);
        let mut deadline = Instant::now() + LINGER_TIMEOUT;
        while self.killing.is_none() && Instant::now() < deadline {
            let Some(switchboard) = self.switchboard.as_ref().filter(|it| it.has_open_pipes())
            else {
                break;
            };
            let is_blocked = !switchboard.has_owner_capacity();
            self.completion_deadline = Some(deadline);
            self.wait(None)?;
            // A slow client must not cut the output short.
            if is_blocked {
                deadline = Instant::now() + LINGER_TIMEOUT;
            }
            self.read_signals()?;
            self.read_commands()?;
            self.relay();
        }
        if let (None, Some(tree)) = (self.killing, &self.supervisor.spec.tree) {
            tree.release();
        }
        Ok(())
    }

    /// Relays the streams, and kills a container that has lost its owner.
    fn relay(&mut self) {
        if self.switchboard.as_mut().is_some_and(|it| !it.relay()) {
            let spec = &self.supervisor.spec;
            self.is_abandoned = spec.awaits_owner && self.killing.is_none();
            let grace_ms = if spec.awaits_owner { spec.grace_ms } else { 0 };
            self.kill(KillReason::Ordered, Duration::from_millis(grace_ms));
        }
    }

    /// Sends the remaining output to the owner before the exit is recorded, so that a status implies complete output.
    fn deliver(&mut self, mut exit: Exit) -> io::Result<Exit> {
        self.has_exited = true;
        (self.parent, self.completion_deadline) = (None, None);
        let mut deadline = None;
        while self.switchboard.as_mut().is_some_and(Switchboard::owes_output) {
            if self.killing.take().is_some() && self.supervisor.spec.awaits_owner {
                deadline = deadline.or(Some(Instant::now() + DELIVERY_TIMEOUT));
            }
            if deadline.is_some_and(|it| it <= Instant::now()) {
                self.switchboard.iter_mut().for_each(Switchboard::disconnect_owner);
                self.is_abandoned = true;
                break;
            }
            self.completion_deadline = deadline;
            self.wait(None)?;
            self.read_signals()?;
            self.read_commands()?;
            self.relay();
        }
        if self.is_abandoned {
            // A failure, because a scheduler would replace a task that was killed.
            (exit.status, exit.killed) = (Some(libc::SIGKILL), None);
            if let Some(accounting) = &mut exit.accounting {
                accounting.exit_code = None;
            }
            exit.failure = Some("its client did not receive all output".to_owned());
        }
        Ok(exit)
    }

    /// Handles commands until a slot has started its next index after a success. Returns false if there is none.
    fn await_next_index(&mut self, usage: Usage) -> io::Result<bool> {
        let Some(slot) = self.slot.as_mut().filter(|_| process_tree::reap(None).is_empty_tree)
        else {
            return Ok(false);
        };
        slot.succeeded(&self.supervisor.spec, usage, self.switchboard.take());
        self.completion_deadline = None;
        loop {
            self.read_signals()?;
            self.read_commands()?;
            let slot = self.slot.as_mut().filter(|_| self.killing.is_none());
            match slot.map_or(Advance::Exit, |slot| slot.advance(&mut self.supervisor.spec)) {
                Advance::Exit => return Ok(false),
                Advance::Wait => self.wait(None)?,
                Advance::Started(Started { pid, status }, switchboard) => {
                    (self.pid, self.status, self.switchboard) =
                        (pid, status, switchboard.map(|it| *it));
                    self.completion_deadline = self.supervisor.completion_deadline();
                    return Ok(true);
                }
            }
        }
    }

    /// Flushes the remaining output to attached clients.
    pub(crate) fn finish(self) {
        let _ = self.switchboard.map(Switchboard::finish);
    }

    fn wait(&self, sample: Option<Instant>) -> io::Result<()> {
        let polled = self.parent.as_ref().filter(|parent| parent.pidfd.is_none());
        let next_poll = polled.map(|_| Instant::now() + PARENT_POLL_INTERVAL);
        let closing = self.slot.as_ref().and_then(Slot::time_left).map(|it| Instant::now() + it);
        let overdue = self.switchboard.as_ref().and_then(Switchboard::owner_deadline);
        let timeout = match [self.next_deadline(), next_poll, closing, overdue, sample]
            .into_iter()
            .flatten()
            .min()
        {
            None => PollTimeout::NONE,
            Some(deadline) => {
                // Rounded up, or the last millisecond would be spent polling.
                let left = deadline.saturating_duration_since(Instant::now()).as_millis() + 1;
                PollTimeout::try_from(left).unwrap_or(PollTimeout::MAX)
            }
        };
        let own = [self.supervisor.signals.as_fd(), self.supervisor.control.as_fd()];
        let own =
            own.into_iter().chain(self.parent.iter().flat_map(|it| &it.pidfd).map(AsFd::as_fd));
        let own = own.chain(self.lease.iter().map(Watch::timer));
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

    /// Kills the container without a grace period once its lease has ended, even if it is frozen.
    fn enforce_lease(&mut self) {
        let Some(lease) = &mut self.lease else { return };
        if !lease.is_valid() {
            lease.stop();
            process_tree::kill_all(self.supervisor.spec.tree.as_ref());
            self.kill(KillReason::LeaseEnded, Duration::ZERO);
        }
    }

    fn enforce_deadlines(&mut self) {
        if self.next_deadline().is_none_or(|deadline| Instant::now() < deadline) {
            return;
        }
        if self.killing.is_some() {
            // A process may have been forked meanwhile, so the kill is repeated until init has exited.
            if let Some(killing) = &mut self.killing {
                killing.grace = killing.first.elapsed() + Duration::from_millis(10);
                let is_repeated = std::mem::replace(&mut killing.was_killed, true);
                process_tree::kill_all(self.supervisor.spec.tree.as_ref().filter(|_| is_repeated));
            }
        } else {
            self.kill(KillReason::MaxCompletionTime, Duration::ZERO);
        }
    }

    /// Starts a kill, or shortens the grace period of one in progress.
    fn kill(&mut self, reason: KillReason, grace: Duration) {
        if let Some(killing) = &mut self.killing {
            killing.grace = killing.grace.min(grace);
            return;
        }
        self.killing = Some(Killing { reason, first: Instant::now(), grace, was_killed: false });
        // Without a grace period, SIGKILL follows immediately.
        if !grace.is_zero() {
            match self.supervisor.spec.stop_signal {
                Some(number) => self.signal_program(number),
                None => process_tree::signal_all(Signal::SIGTERM),
            }
        }
    }

    fn read_signals(&mut self) -> io::Result<()> {
        while let Some(signal) = self.supervisor.signals.read_signal()? {
            // Terminating the shim terminates the container: gracefully on SIGTERM, as at host shutdown, and
            // immediately on SIGINT.
            if signal.ssi_signo == Signal::SIGTERM as u32 {
                self.kill(KillReason::Reboot, Duration::from_millis(self.supervisor.spec.grace_ms));
            } else if signal.ssi_signo == Signal::SIGINT as u32 {
                self.kill(KillReason::Ordered, Duration::ZERO);
            }
        }
        Ok(())
    }

    fn read_commands(&mut self) -> io::Result<()> {
        let mut buffer = [0; 512];
        loop {
            match self.supervisor.control.read(&mut buffer) {
                Ok(0) => return Ok(()),
                Ok(count) => self.handle_commands(&buffer[..count]),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }

    fn handle_commands(&mut self, bytes: &[u8]) {
        for byte in bytes {
            if *byte != b'\n' {
                self.line.push(*byte);
                self.line.truncate(COMMAND_BYTES_MAX);
                continue;
            }
            let line = std::mem::take(&mut self.line);
            match serde_json::from_slice(&line) {
                Ok(ShimCommand::Kill { grace_ms }) => {
                    self.kill(KillReason::Ordered, Duration::from_millis(grace_ms));
                }
                Ok(ShimCommand::Signal { number }) => self.signal_program(number),
                Ok(ShimCommand::Assign(assignment)) => {
                    if let Some(slot) = &mut self.slot {
                        slot.queue.assign(&assignment);
                    }
                }
                Err(_) => {}
            }
        }
    }

    fn signal_program(&self, number: i32) {
        // After the exit and between two indexes, the PID may be another process's.
        if self.has_exited || self.slot.as_ref().is_some_and(Slot::is_idle) {
            return;
        }
        let first = self.pid.as_raw();
        // The program may run below the shim's init process, which ignores signals.
        let below = self.status.as_ref().and_then(|_| process::descendants(first).first().copied());
        let program = Pid::from_raw(below.unwrap_or(first));
        // An unknown or late signal is ignored.
        let _ = kernel::send_signal(program, number);
    }
}

/// Returns the program's status as reported by init, or init's own status if it reported none.
fn program_status(mut pipe: File, own: i32) -> i32 {
    let mut status = [0; 4];
    match pipe.read_exact(&mut status) {
        Ok(()) => i32::from_le_bytes(status),
        Err(_) => own,
    }
}
