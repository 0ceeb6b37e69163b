//! The life cycle that scheduler and executor drivers share, and their command channel to the I/O thread.

use std::sync::{Condvar, Mutex, PoisonError, mpsc as blocking};

use mesolith_framework::transport::outbox::Undelivered;
pub(crate) use mesolith_framework::transport::outbox::{Command, Commands};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

use super::exit::{self, FLUSH_TIMEOUT};
use super::lock;

/// `org.apache.mesos.Protos.Status`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    NotStarted,
    Running,
    Aborted,
    Stopped,
}

/// The native state of a driver that sends calls of type `C`.
pub(crate) struct Driver<C> {
    status: Mutex<Status>,
    changed: Condvar,
    commands: UnboundedSender<Command<C>>,
    receiver: Mutex<Option<Commands<C>>>,
}

impl<C> Driver<C> {
    pub(crate) fn new() -> Self {
        exit::delay();
        let (commands, receiver) = unbounded_channel();
        Self {
            status: Mutex::new(Status::NotStarted),
            changed: Condvar::new(),
            commands,
            receiver: Mutex::new(Some(receiver)),
        }
    }

    pub(crate) fn status(&self) -> Status {
        *lock(&self.status)
    }

    /// Returns the session's end of the channel, on the first call only.
    pub(crate) fn start(&self) -> Option<Commands<C>> {
        let mut status = lock(&self.status);
        lock(&self.receiver).take().inspect(|_| *status = Status::Running)
    }

    pub(crate) fn send(&self, call: C) -> Status {
        let status = lock(&self.status);
        if *status == Status::Running {
            self.command(Command::Send(Box::new(call), Undelivered::default()));
        }
        *status
    }

    pub(crate) fn abort(&self) -> Status {
        let mut status = lock(&self.status);
        if *status == Status::Running {
            *status = Status::Aborted;
            self.command(Command::Abort);
            self.changed.notify_all();
        }
        *status
    }

    /// Sends `last_call` and waits for the queue to drain. As in Mesos, stopping an aborted driver returns `Aborted`.
    pub(crate) fn stop(&self, last_call: Option<C>) -> Status {
        let mut status = lock(&self.status);
        let result = match *status {
            Status::Running => Status::Stopped,
            Status::Aborted => Status::Aborted,
            Status::NotStarted | Status::Stopped => return *status,
        };
        *status = Status::Stopped;
        if let Some(call) = last_call {
            self.command(Command::Send(Box::new(call), Undelivered::default()));
        }
        let (guard, flushed) = blocking::channel::<()>();
        self.command(Command::Stop(Box::new(guard)));
        drop(status);
        let _ = flushed.recv_timeout(FLUSH_TIMEOUT);
        self.changed.notify_all();
        result
    }

    pub(crate) fn join(&self) -> Status {
        let waited = self.changed.wait_while(lock(&self.status), |it| *it == Status::Running);
        *waited.unwrap_or_else(PoisonError::into_inner)
    }

    /// Passes a command to the session. A session that has ended has already reported why.
    pub(crate) fn command(&self, command: Command<C>) {
        let _ = self.commands.send(command);
    }
}
