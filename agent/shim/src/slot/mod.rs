//! Runs further indexes of an array in a container whose own index has succeeded: a [task slot](task_slots).
//!
//! They reuse its cgroups and its network namespace. Each gets a new session keyring and other namespaces, and a sandbox and
//! a writable layer that no earlier index has changed. A [`FrameworkSlot`] uses the same setup for the tasks of a framework.

mod mount_points;
mod network;
mod outputs;
mod residue;
mod sandbox;
mod setup;
mod snapshot;
mod successor;

use std::io;
use std::time::Duration;

use agent_model::launch::Process;
use agent_sys::process::ProcessExt;
use nix::unistd::Pid;
use task_slots::{Queue, Step, Usage};

use self::network::Network;
use self::residue::Residue;
use self::sandbox::Sandboxes;
use self::setup::Setup;
pub(crate) use self::successor::FrameworkSlot;
use crate::container::program::Started;
use crate::container::spec::Spec;
use crate::inherited::Inherited;
use crate::meter::cpu_of_children;
use crate::progress_file::{ProgressFile, Record, monotonic_now};
use crate::runtime_directory::RuntimeDirectory;
use crate::switchboard::{Switchboard, connect};
use crate::values::Values;

/// A container that may run further indexes.
pub(crate) struct Slot {
    pub(crate) queue: Queue,
    directory: RuntimeDirectory,
    inherited: Inherited,
    sandboxes: Sandboxes,
    network: Network,
    /// The CPU time of the shim's earlier containers.
    cpu_before: [Duration; 2],
    /// Exists once the container's own index has succeeded.
    open: Option<Open>,
    /// Exists from its second index on.
    setup: Option<Setup>,
    /// Whether the current sandbox is that of an index which has succeeded.
    has_succeeded: bool,
    /// Why an index could not start.
    failure: Option<String>,
}

/// What a slot has done after a success.
pub(crate) enum Advance {
    Started(Started, Option<Box<Switchboard>>),
    /// It waits for an assignment.
    Wait,
    Exit,
}

struct Open {
    progress: ProgressFile,
    values: Option<Values>,
    residue: Residue,
    earlier_cpu: [Duration; 2],
}

impl Slot {
    /// Call it just before the container's own index starts. After an error, the container runs only that index.
    pub(crate) fn new(spec: &Spec, directory: &RuntimeDirectory) -> io::Result<Self> {
        Ok(Self {
            queue: Queue::new(monotonic_now()),
            directory: directory.clone(),
            inherited: Inherited::read(),
            sandboxes: Sandboxes::beside(spec)?,
            network: Network::of(spec)?,
            cpu_before: cpu_of_children(),
            open: None,
            setup: None,
            has_succeeded: false,
            failure: None,
        })
    }

    /// Records that an index has succeeded and left no process. Closes the slot if it has left anything else that would
    /// affect the next index.
    pub(crate) fn succeeded(
        &mut self,
        spec: &Spec,
        usage: Usage,
        switchboard: Option<Switchboard>,
    ) {
        if let Some(switchboard) = switchboard {
            switchboard.finish();
            let _ = std::fs::remove_file(self.directory.streams());
        }
        self.has_succeeded = true;
        self.queue.succeeded(monotonic_now());
        if self.open.is_none() && !self.queue.is_closed() {
            self.open = Open::new(spec, &self.directory).ok();
        }
        let is_clean = self.open.as_ref().is_some_and(|open| {
            open.progress.add_usage(self.queue.position(), usage).is_ok() && open.residue.is_empty()
        });
        if !is_clean || !self.network.is_unchanged() || Inherited::read() != self.inherited {
            self.queue.close();
        }
    }

    /// Starts the next index after a success, if there is one. One that cannot start goes back to the scheduler, and its
    /// own task reports the cause.
    pub(crate) fn advance(&mut self, spec: &mut Spec) -> Advance {
        match self.queue.step(monotonic_now()) {
            Step::Exit => Advance::Exit,
            Step::Wait => {
                self.publish();
                Advance::Wait
            }
            Step::Start(index) => self.start_index(spec, index).unwrap_or_else(|error| {
                self.failure = Some(format!("cannot start index {index}: {error}"));
                Advance::Exit
            }),
        }
    }

    fn start_index(&mut self, spec: &mut Spec, index: u32) -> io::Result<Advance> {
        let began = monotonic_now();
        self.network.rename(spec)?;
        if let Some(values) = self.open.as_mut().and_then(|open| open.values.as_mut()) {
            values.set(spec, index)?;
        }
        self.sandboxes.advance(spec, index)?;
        self.has_succeeded = false;
        let advance = self.start(spec).inspect_err(|_| self.sandboxes.abandon())?;
        self.queue.started(began);
        self.publish();
        Ok(advance)
    }

    /// Starts the first queued index, which `spec` describes. After an error, its program has not run.
    fn start(&mut self, spec: &mut Spec) -> io::Result<Advance> {
        let open = self.open.as_mut().ok_or(io::ErrorKind::NotFound)?;
        let setup = self.setup.take().map_or_else(|| Setup::new(spec), Ok)?;
        let setup = self.setup.insert(setup);
        setup.renew(spec)?;
        let (ends, switchboard) = connect(spec, &self.directory, setup.open_null(spec))?;
        open.progress.announce(self.queue.position() + 1, self.queue.recorded())?;
        let ([user, system], [user_before, system_before]) = (cpu_of_children(), self.cpu_before);
        open.earlier_cpu = [user.saturating_sub(user_before), system.saturating_sub(system_before)];
        Ok(Advance::Started(setup.start(spec, ends)?, switchboard.map(Box::new)))
    }

    /// Releases the mounts and the sandbox after the last index, and returns why the slot has not worked as intended.
    pub(crate) fn finish(&mut self, spec: &Spec) -> Option<String> {
        let slowed = self.setup.take().and_then(|mut setup| setup.take_failure());
        if self.has_succeeded {
            self.sandboxes.finish(spec);
        }
        self.failure.take().or(slowed)
    }

    /// Once the slot has closed, makes its `running` index the container's `own` program, which clients can then enter.
    pub(crate) fn settle(&mut self, spec: &Spec, running: Pid, own: &mut Process) {
        self.queue.expire(monotonic_now());
        if self.queue.is_closed()
            && own.pid != running.as_raw()
            && let Some(process) = Process::find(running.as_raw())
        {
            *own = process;
            // Without these records, only nested containers fail.
            let _ =
                self.directory.write_spec(spec).and_then(|()| self.directory.record_started(own));
            self.publish();
        }
    }

    /// Shows the current state to the agent. If that fails, the slot receives no further index.
    fn publish(&self) {
        let now = monotonic_now();
        if let (Some(open), Some(progress)) = (&self.open, self.queue.progress(now)) {
            let _ = open.progress.write(&Record { progress, earlier_cpu: open.earlier_cpu }, now);
        }
    }

    /// Returns whether its latest index has exited.
    pub(crate) fn is_idle(&self) -> bool {
        self.queue.progress(Duration::ZERO).is_some_and(|it| it.is_idle)
    }

    /// Returns the time until the slot closes unless something happens.
    pub(crate) fn time_left(&self) -> Option<Duration> {
        Some(self.queue.deadline()?.saturating_sub(monotonic_now()))
    }
}

impl Open {
    fn new(spec: &Spec, directory: &RuntimeDirectory) -> io::Result<Self> {
        Ok(Self {
            values: spec.values.as_deref().map(Values::open).transpose()?,
            residue: Residue::of(spec),
            progress: ProgressFile::create(directory)?,
            earlier_cpu: Default::default(),
        })
    }
}
