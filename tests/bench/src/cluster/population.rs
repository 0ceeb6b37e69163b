//! Populates a large cluster with running and completed tasks.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use clap::Args;

use crate::cluster::emulation::{Schedulers, join};
use crate::cluster::scheduler::Progress;

/// Pause between task counts.
const PAUSE: Duration = Duration::from_millis(50);

/// The size of the cluster.
#[derive(Debug, Args)]
pub(crate) struct Population {
    /// Agents
    #[arg(long, default_value_t = 10_000)]
    pub(crate) agents: u32,
    /// Running tasks per agent
    #[arg(long, default_value_t = 10)]
    running: u64,
    /// Completed tasks per agent
    #[arg(long, default_value_t = 10)]
    over: u64,
    #[command(flatten)]
    schedulers: Schedulers,
}

impl Population {
    /// Returns the total number of tasks.
    pub(crate) fn tasks(&self) -> u64 {
        u64::from(self.agents) * (self.running + self.over)
    }

    /// Returns flags that make masters retain every completed task, however the schedulers divide them.
    pub(crate) fn flags(&self) -> [String; 2] {
        let each = u64::from(self.agents) * self.over;
        ["--max-completed-tasks-per-framework".to_owned(), each.to_string()]
    }

    /// Registers all agents.
    pub(crate) async fn join(&self, leader: &str) {
        join(leader, 0..self.agents, self.running, self.over).await;
    }

    /// Launches all tasks and waits until each is acknowledged as running.
    pub(crate) async fn launch(&self, leader: &str) -> Arc<Progress> {
        let progress = self.schedulers.emulate(leader);
        while progress.started.load(Ordering::Relaxed) < self.tasks() {
            tokio::time::sleep(PAUSE).await;
        }
        progress
    }
}
