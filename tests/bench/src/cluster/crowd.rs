//! Populates a large cluster with running and completed tasks.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use clap::Args;

use crate::cluster::players::{Schedulers, join};
use crate::cluster::scheduler::Seen;

/// How long to wait before tasks are counted again.
const PAUSE: Duration = Duration::from_millis(50);

/// How many there are.
#[derive(Debug, Args)]
pub(crate) struct Crowd {
    /// Agents
    #[arg(long, default_value_t = 10_000)]
    pub(crate) agents: u32,
    /// Tasks that run on each
    #[arg(long, default_value_t = 10)]
    running: u64,
    /// Tasks of each that are over
    #[arg(long, default_value_t = 10)]
    over: u64,
    #[command(flatten)]
    schedulers: Schedulers,
}

impl Crowd {
    /// How many tasks there are once all are launched.
    pub(crate) fn tasks(&self) -> u64 {
        u64::from(self.agents) * (self.running + self.over)
    }

    /// Flags that make masters retain every completed task, however the schedulers divide them.
    pub(crate) fn flags(&self) -> [String; 2] {
        let each = u64::from(self.agents) * self.over;
        ["--max-completed-tasks-per-framework".to_owned(), each.to_string()]
    }

    /// All agents join.
    pub(crate) async fn join(&self, leader: &str) {
        join(leader, 0..self.agents, self.running, self.over).await;
    }

    /// All tasks are launched, and returns when none has anything left to do.
    pub(crate) async fn launch(&self, leader: &str) -> Arc<Seen> {
        let seen = self.schedulers.play(leader);
        while seen.started.load(Ordering::Relaxed) < self.tasks() {
            tokio::time::sleep(PAUSE).await;
        }
        seen
    }
}
