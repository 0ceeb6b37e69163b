//! A step starts after its database is healthy, and its dependants start after it has exited with 0.

use std::collections::BTreeSet;

use super::process::{End, Process};
use crate::client::compose_file::{DATABASES, STEP, WEB};
use crate::invariants::{Violation, require};

/// How far the revisions of the project have come on the hosts, each by the time at which the user wrote it.
#[derive(Debug, Default)]
pub(super) struct Order {
    healthy: BTreeSet<u64>,
    migrated: BTreeSet<u64>,
}

impl Order {
    /// Records a process after its health check or its exit.
    pub(super) fn note(&mut self, process: &Process) {
        let program = &process.start.program;
        if DATABASES.contains(&&*program.workload) && process.was_healthy {
            self.healthy.insert(program.written_at);
        } else if program.workload == STEP && process.end == Some(End::Success) {
            self.migrated.insert(program.written_at);
        }
    }

    pub(super) fn started(&self, process: &Process) -> Result<(), Violation> {
        let program = &process.start.program;
        let ready = match &*program.workload {
            STEP => &self.healthy,
            WEB => &self.migrated,
            _ => return Ok(()),
        };
        require(
            ready.contains(&program.written_at),
            "a service starts after its prerequisites",
            || {
                format!(
                    "{} of revision {} starts after only {ready:?}",
                    process.task, program.written_at
                )
            },
        )
    }
}
