//! Keeps shims whose container has terminated for the next launches. A fork, its page faults and its exit cost more CPU
//! time than a short task.

use std::collections::HashMap;
use std::io;
use std::os::fd::OwnedFd;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use agent_shim::channel::{self, Report};
use agent_shim::runtime_directory::RuntimeDirectory;
use agent_sys::kernel;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::time::{Instant, sleep};

/// An idle shim exits after one to two times this duration.
const IDLE_TIMEOUT: Duration = Duration::from_millis(500);
const IDLE_SHIMS_MAX: usize = 128;

/// The agent's end of a shim's socket. After it is dropped, the shim exits with its container.
#[derive(Debug)]
pub(super) struct Channel(AsyncFd<OwnedFd>);

impl Channel {
    /// Returns a new channel and the shim's end.
    pub(super) fn open() -> io::Result<(Self, OwnedFd)> {
        let (own, other) = channel::pair()?;
        Ok((Self(kernel::watch_readable(own)?), other))
    }

    /// Passes a container to an idle shim.
    pub(super) fn assign(&self, directory: &RuntimeDirectory) -> io::Result<()> {
        channel::assign(&self.0, directory)
    }

    /// Waits for the next report. Returns `None` if the shim has exited.
    pub(super) async fn receive(&self) -> io::Result<Option<Report>> {
        self.0.async_io(Interest::READABLE, |socket| channel::try_receive(socket)).await
    }
}

/// The channels of reusable shims.
#[derive(Debug, Default)]
pub(super) struct ShimPool(Mutex<Shims>);

#[derive(Debug, Default)]
struct Shims {
    /// By the id of the container that they run.
    busy: HashMap<String, Channel>,
    /// The idle shims of frameworks' slots, by the id of their last container, and then by that of its successor.
    in_slots: HashMap<String, Channel>,
    /// With the time since when they are idle, oldest first.
    idle: Vec<(Channel, Instant)>,
    is_expiring: bool,
}

impl ShimPool {
    pub(super) fn take_idle(&self) -> Option<Channel> {
        self.lock().idle.pop().map(|(channel, _)| channel)
    }

    pub(super) fn add_busy(&self, container_id: String, channel: Channel) {
        self.lock().busy.insert(container_id, channel);
    }

    pub(super) fn take_busy(&self, container_id: &str) -> Option<Channel> {
        self.lock().busy.remove(container_id)
    }

    pub(super) fn add_to_slot(&self, container_id: String, channel: Channel) {
        self.lock().in_slots.insert(container_id, channel);
    }

    pub(super) fn take_from_slot(&self, container_id: &str) -> Option<Channel> {
        self.lock().in_slots.remove(container_id)
    }

    pub(super) fn add_idle(self: &Arc<Self>, channel: Channel) {
        let mut shims = self.lock();
        if shims.idle.len() < IDLE_SHIMS_MAX {
            shims.idle.push((channel, Instant::now()));
        }
        if !std::mem::replace(&mut shims.is_expiring, true) {
            tokio::spawn(expire(Arc::downgrade(self)));
        }
    }

    fn lock(&self) -> MutexGuard<'_, Shims> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Closes the channels of idle shims until none is left.
async fn expire(pool: Weak<ShimPool>) {
    loop {
        sleep(IDLE_TIMEOUT).await;
        let Some(pool) = pool.upgrade() else { return };
        let mut shims = pool.lock();
        shims.idle.retain(|(_, since)| since.elapsed() < IDLE_TIMEOUT);
        if shims.idle.is_empty() {
            shims.is_expiring = false;
            return;
        }
    }
}
