//! Counts memory pressure events (cgroups v1). The kernel accumulates them without waking the agent. The counters reset
//! when the agent restarts.

use std::collections::HashMap;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use agent_shim::cgroups::files;
use nix::sys::eventfd::EventFd;
use protocol::v1;

/// Each level includes the higher ones. Events of child cgroups count even if those have their own listeners.
const LEVELS: [&str; 3] = ["low,hierarchy", "medium,hierarchy", "critical,hierarchy"];

/// The counters of each container, by level.
#[derive(Debug, Default)]
pub(super) struct Pressure(Mutex<HashMap<String, Vec<Counter>>>);

#[derive(Debug)]
struct Counter {
    /// Holds the number of unread events.
    events: EventFd,
    read: u64,
}

impl Counter {
    fn read(&mut self) -> u64 {
        // Reading fails if there are no events.
        self.read += self.events.read().unwrap_or(0);
        self.read
    }
}

impl Pressure {
    /// Locks the map. Poisoning is harmless, because every change is a single call.
    fn counters(&self) -> MutexGuard<'_, HashMap<String, Vec<Counter>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts counting, unless the container is already registered.
    pub(super) fn count(&self, container_id: &str, directory: &Path) {
        if self.counters().contains_key(container_id) {
            return;
        }
        match files::events(directory, "memory.pressure_level", &LEVELS) {
            Ok(events) => {
                let counters = events.into_iter().map(|events| Counter { events, read: 0 });
                self.counters().insert(container_id.to_owned(), counters.collect());
            }
            Err(error) => tracing::debug!(container_id, %error, "cannot monitor memory pressure"),
        }
    }

    pub(super) fn read(&self, container_id: &str, statistics: &mut v1::ResourceStatistics) {
        if let Some([low, medium, critical]) =
            self.counters().get_mut(container_id).map(Vec::as_mut_slice)
        {
            statistics.mem_low_pressure_counter = Some(low.read());
            statistics.mem_medium_pressure_counter = Some(medium.read());
            statistics.mem_critical_pressure_counter = Some(critical.read());
        }
    }

    pub(super) fn forget(&self, container_id: &str) {
        self.counters().remove(container_id);
    }
}
