//! Isolator `cgroups/pids`: limits the number of processes and threads in a container.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use agent_model::allocation::{Allocation, scalar};
use agent_model::launch::IsolateError;
use agent_shim::cgroups::{Cgroups, Subsystem, files};
use agent_shim::container::spec::Spec;
use cgroups_rs::MaxValue;
use cgroups_rs::pid::PidController;
use protocol::v1;

use super::{not_set, prepare};
use crate::container::Container;
use crate::isolators::Isolator;

/// The resource by which tasks ask for a number of their own, on agents that offer it.
const RESOURCE: &str = "pids";

/// One of so many processes is never a container's.
const SPARE_SHARE: u64 = 8;

#[derive(Debug)]
pub(crate) struct Pids {
    cgroups: Arc<Cgroups>,
    /// For containers that did not ask for a number of their own.
    most: u32,
}

impl Pids {
    pub(crate) fn new(cgroups: Arc<Cgroups>, most: u32) -> Self {
        let this = Self { cgroups, most };
        if let Err(error) = this.leave_some() {
            tracing::warn!(%error, "cannot limit the total number of processes; containers may exhaust the host's PIDs");
        }
        this
    }

    /// Has all containers together leave some to others, the agent above all.
    fn leave_some(&self) -> std::io::Result<()> {
        let all = fs::read_to_string("/proc/sys/kernel/pid_max")?;
        let all: u64 = all.trim().parse().map_err(std::io::Error::other)?;
        fs::write(
            self.cgroups.top(Subsystem::Pids).join("pids.max"),
            (all - all / SPARE_SHARE).to_string(),
        )
    }

    fn apply(&self, directory: &Path, share: &Allocation) -> Result<(), IsolateError> {
        let asked = scalar(&share.resources, RESOURCE);
        let most = if asked > 0.0 { asked as i64 } else { i64::from(self.most) };
        PidController::new(directory.to_owned(), self.cgroups.is_unified())
            .set_pid_max(MaxValue::Value(most))
            .map_err(not_set(directory))
    }
}

impl Isolator for Pids {
    fn name(&self) -> &'static str {
        "cgroups/pids"
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        match prepare(&self.cgroups, Subsystem::Pids, container, spec)? {
            Some(directory) => self.apply(&directory, &container.share),
            None => Ok(()),
        }
    }

    fn share(&self, container_id: &str, share: &Allocation) -> Result<(), IsolateError> {
        let directory = self.cgroups.directory(Subsystem::Pids, container_id);
        let made = self.cgroups.make(Subsystem::Pids, container_id);
        made.map_err(super::failed(&directory))?;
        self.apply(&directory, share)
    }

    fn update(&self, container_id: &str, share: &Allocation) -> Result<(), IsolateError> {
        match self.cgroups.resizable(Subsystem::Pids, container_id) {
            Some(directory) => self.apply(&directory, share),
            None => Ok(()),
        }
    }

    fn usage(&self, container_id: &str, _: &[i32], statistics: &mut v1::ResourceStatistics) {
        let Some(directory) = self.cgroups.own(Subsystem::Pids, container_id) else { return };
        let count = |count: u64| u32::try_from(count).unwrap_or(u32::MAX);
        if let Some(threads) = files::number(&directory, "pids.current") {
            statistics.threads = Some(count(threads));
        }
        if let Ok(processes) = files::count_processes(&directory) {
            statistics.processes = Some(count(processes));
        }
    }
}
