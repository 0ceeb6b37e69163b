//! Isolator `cgroups/pids`: limits the number of processes and threads in a container.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use agent_model::allocation::{Allocation, scalar};
use agent_model::exit::Limitation;
use agent_model::launch::IsolateError;
use agent_shim::cgroups::{Cgroups, Subsystem, files};
use agent_shim::container::spec::Spec;
use cgroups_rs::MaxValue;
use cgroups_rs::pid::PidController;
use futures::future::BoxFuture;
use protocol::v1;

use super::{not_set, prepare};
use crate::container::Container;
use crate::isolators::Isolator;

/// The resource with which tasks request their own limit, on agents that offer it.
const RESOURCE: &str = "pids";

/// One in this many PIDs is reserved for the host.
const HOST_RESERVE_DIVISOR: u64 = 8;
const WATCH_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(crate) struct Pids {
    cgroups: Arc<Cgroups>,
    /// The limit for containers that request none.
    max: u32,
}

impl Pids {
    pub(crate) fn new(cgroups: Arc<Cgroups>, max: u32) -> Self {
        let this = Self { cgroups, max };
        if let Err(error) = this.reserve_host_pids() {
            tracing::warn!(%error, "cannot limit the total number of processes; containers may exhaust the host's PIDs");
        }
        this
    }

    /// Limits the total for all containers, so that the agent and other host processes can still fork.
    fn reserve_host_pids(&self) -> std::io::Result<()> {
        let all = fs::read_to_string("/proc/sys/kernel/pid_max")?;
        let all: u64 = all.trim().parse().map_err(std::io::Error::other)?;
        fs::write(
            self.cgroups.top(Subsystem::Pids).join("pids.max"),
            (all - all / HOST_RESERVE_DIVISOR).to_string(),
        )
    }

    fn apply(&self, directory: &Path, share: &Allocation) -> Result<(), IsolateError> {
        let requested = scalar(&share.resources, RESOURCE);
        let max = if requested > 0.0 { requested as i64 } else { i64::from(self.max) };
        PidController::new(directory.to_owned(), self.cgroups.is_unified())
            .set_pid_max(MaxValue::Value(max))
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
        let created = self.cgroups.make(Subsystem::Pids, container_id);
        created.map_err(super::failed(&directory))?;
        self.apply(&directory, share)
    }

    fn update(&self, container_id: &str, share: &Allocation) -> Result<(), IsolateError> {
        match self.cgroups.resizable(Subsystem::Pids, container_id) {
            Some(directory) => self.apply(&directory, share),
            None => Ok(()),
        }
    }

    /// Logs the first failed fork. The container keeps running.
    fn watch(&self, container_id: &str) -> Option<BoxFuture<'static, Limitation>> {
        let (cgroups, id) = (Arc::clone(&self.cgroups), container_id.to_owned());
        let watched = async move {
            loop {
                tokio::time::sleep(until_next_watch()).await;
                if let Some(message) = failed_forks(&cgroups, &id) {
                    tracing::warn!(container_id = id, "{message}");
                    return std::future::pending::<Limitation>().await;
                }
            }
        };
        Some(Box::pin(watched))
    }

    fn explain_failure(&self, container_id: &str) -> Option<String> {
        failed_forks(&self.cgroups, container_id)
    }

    fn usage(&self, container_id: &str, _: &[i32], statistics: &mut v1::ResourceStatistics) {
        let Some(directory) = self.cgroups.own(Subsystem::Pids, container_id) else { return };
        let count = |count: u64| u32::try_from(count).unwrap_or(u32::MAX);
        if let Some(threads) = files::number(&directory, "pids.current") {
            statistics.threads = Some(count(threads));
        }
        if let Ok(processes) = files::subtree_processes(&directory) {
            statistics.processes = Some(count(processes.len() as u64));
        }
    }
}

/// Returns the time until the next multiple of the interval, so that all containers share one wake-up.
fn until_next_watch() -> Duration {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let next = (now.as_secs() + 2).next_multiple_of(WATCH_INTERVAL.as_secs());
    Duration::from_secs(next).saturating_sub(now)
}

/// Describes the forks that the container's limit has rejected, if there were any.
fn failed_forks(cgroups: &Cgroups, container_id: &str) -> Option<String> {
    let directory = cgroups.limiting(Subsystem::Pids, container_id)?;
    let count = files::Numbers::read(&directory, "pids.events")?.get("max").filter(|it| *it > 0)?;
    let limit = files::number(&directory, "pids.max")?;
    Some(format!(
        "{count} forks failed at the limit of {limit} processes and threads (see the agent's --cgroups-pids-max)"
    ))
}
