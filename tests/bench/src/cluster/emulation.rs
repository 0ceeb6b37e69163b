//! Starts emulated agents and schedulers, which use the real wire protocols.

use std::ops::Range;
use std::sync::Arc;

use clap::Args;
use protocol::rpc;
use tokio::task::JoinSet;

use crate::cluster::agent::Agent;
use crate::cluster::scheduler::{self, Progress};

/// Number of agents that register concurrently.
const CONCURRENCY: usize = 64;
/// Beyond this many agents, several share a connection, so that the benchmark fits in 20,000 open files.
const CONNECTIONS_MAX: usize = 12_000;

/// The emulated schedulers.
#[derive(Debug, Args)]
pub(crate) struct Schedulers {
    /// Schedulers, each in a role of its own
    #[arg(long, default_value_t = 4)]
    pub(crate) schedulers: usize,
    /// Connections per scheduler
    #[arg(long, default_value_t = 8)]
    connections: usize,
}

impl Schedulers {
    /// Starts the schedulers, which fill every offer.
    pub(crate) fn emulate(&self, leader: &str) -> Arc<Progress> {
        let progress = Arc::new(Progress::default());
        for number in 0..self.schedulers {
            let (leader, name) = (leader.to_owned(), format!("s{number}"));
            let limits = (self.connections, u64::MAX);
            tokio::spawn(scheduler::emulate(leader, name, limits, progress.clone()));
        }
        progress
    }
}

/// Registers the numbered agents with capacity for `tasks` each. The first `ending` tasks of each agent finish.
pub(crate) async fn join(leader: &str, numbers: Range<u32>, tasks: u64, ending: u64) {
    let mut joining = JoinSet::new();
    let connect =
        || rpc::session_channel(leader, &rpc::ConnectOptions::default()).expect("an address");
    let sharing = numbers.len().div_ceil(CONNECTIONS_MAX);
    let channels = std::iter::repeat_with(connect).flat_map(|it| std::iter::repeat_n(it, sharing));
    for (number, channel) in numbers.zip(channels) {
        if joining.len() == CONCURRENCY {
            joining.join_next().await.expect("there are some").expect("it joins");
        }
        let capacity = scheduler::capacity(tasks);
        joining.spawn(async move {
            let agent = Agent::join(channel, number, &capacity).await;
            tokio::spawn(agent.emulate(ending));
        });
    }
    joining.join_all().await;
}
