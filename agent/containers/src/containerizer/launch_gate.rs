//! Delays the launches of containers while a snapshot of their volumes is taken. A new writer would invalidate it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;

/// The gate that every launch of this process passes, once it has its image.
pub static LAUNCHES: LaunchGate = LaunchGate::new();

/// Returns whether a hold applies to the container with an id.
type Selector = Box<dyn Fn(&str) -> bool + Send>;

struct Entries {
    latest: u64,
    holds: BTreeMap<u64, Selector>,
    /// The containers that have passed, and are still being launched.
    passed: BTreeSet<String>,
}

pub struct LaunchGate {
    entries: Mutex<Entries>,
    released: Notify,
}

/// Delays launches until it is dropped.
#[derive(Debug)]
#[must_use]
pub struct Hold<'a>(&'a LaunchGate, u64);

/// Marks a launch as having passed the gate, until it is dropped.
#[derive(Debug)]
pub(crate) struct Passage<'a>(&'a LaunchGate, String);

impl LaunchGate {
    const fn new() -> Self {
        let entries = Entries { latest: 0, holds: BTreeMap::new(), passed: BTreeSet::new() };
        Self { entries: Mutex::new(entries), released: Notify::const_new() }
    }

    fn entries(&self) -> MutexGuard<'_, Entries> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Delays the selected containers, unless they have passed.
    pub fn hold(&self, selects: impl Fn(&str) -> bool + Send + 'static) -> Hold<'_> {
        let mut entries = self.entries();
        let number = entries.latest + 1;
        entries.latest = number;
        entries.holds.insert(number, Box::new(selects));
        Hold(self, number)
    }

    /// Returns whether a container has passed, and its launch has not ended.
    pub fn is_launching(&self, container_id: &str) -> bool {
        self.entries().passed.contains(container_id)
    }

    /// Waits until no hold applies to a container.
    pub(crate) async fn pass(&self, container_id: &str) -> Passage<'_> {
        loop {
            let released = self.released.notified();
            if let Some(passage) = self.try_pass(container_id) {
                return passage;
            }
            released.await;
        }
    }

    fn try_pass(&self, container_id: &str) -> Option<Passage<'_>> {
        let mut entries = self.entries();
        if entries.holds.values().any(|selects| selects(container_id)) {
            return None;
        }
        entries.passed.insert(container_id.to_owned());
        Some(Passage(self, container_id.to_owned()))
    }
}

impl fmt::Debug for LaunchGate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LaunchGate").finish_non_exhaustive()
    }
}

impl Drop for Hold<'_> {
    fn drop(&mut self) {
        self.0.entries().holds.remove(&self.1);
        self.0.released.notify_waiters();
    }
}

impl Drop for Passage<'_> {
    fn drop(&mut self) {
        self.0.entries().passed.remove(&self.1);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::FutureExt;

    use super::LaunchGate;

    #[test]
    fn a_selected_launch_waits_until_every_hold_is_dropped() {
        let gate = LaunchGate::new();
        let [first, second] = [(); 2].map(|()| gate.hold(|id| id == "db"));
        assert!(gate.pass("web").now_or_never().is_some());
        let mut launch = pin!(gate.pass("db"));
        for hold in [first, second] {
            assert!(launch.as_mut().now_or_never().is_none() && !gate.is_launching("db"));
            drop(hold);
        }
        let passage = launch.now_or_never().expect("it has passed");
        assert!(gate.is_launching("db"));
        drop(passage);
        assert!(!gate.is_launching("db"));
    }
}
