//! Starts emulated agents and schedulers, which use the real wire protocols.

use std::ops::Range;
use std::sync::Arc;

use clap::Args;
use protocol::rpc;
use tokio::task::JoinSet;

use crate::cluster::agent::Agent;
use crate::cluster::scheduler::{self, Seen};

/// Agents that join at a time.
const TOGETHER: usize = 64;
/// Beyond this many agents, several share a connection, so that the benchmark fits in 20,000 open files.
const CONNECTIONS_MAX: usize = 12_000;

/// Those who launch.
#[derive(Debug, Args)]
pub(crate) struct Schedulers {
    /// Schedulers, each in a role of its own
    #[arg(long, default_value_t = 4)]
    pub(crate) schedulers: usize,
    /// Connections on which each makes its calls
    #[arg(long, default_value_t = 8)]
    connections: usize,
}

impl Schedulers {
    /// From now on they launch whatever there is room for.
    pub(crate) fn play(&self, leader: &str) -> Arc<Seen> {
        let seen = Arc::new(Seen::default());
        for number in 0..self.schedulers {
            let (leader, name) = (leader.to_owned(), format!("s{number}"));
            tokio::spawn(scheduler::play(leader, name, self.connections, seen.clone()));
        }
        seen
    }
}

/// Agents with these numbers join, with room for so many tasks at a time. So many of each one's tasks end.
pub(crate) async fn join(leader: &str, numbers: Range<u32>, tasks: u64, ending: u64) {
    let mut joining = JoinSet::new();
    let connect =
        || rpc::session_channel(leader, &rpc::ConnectOptions::default()).expect("an address");
    let sharing = numbers.len().div_ceil(CONNECTIONS_MAX);
    let channels = std::iter::repeat_with(connect).flat_map(|it| std::iter::repeat_n(it, sharing));
    for (number, channel) in numbers.zip(channels) {
        if joining.len() == TOGETHER {
            joining.join_next().await.expect("there are some").expect("it joins");
        }
        let room = scheduler::room(tasks);
        joining.spawn(async move {
            let agent = Agent::join(channel, number, &room).await;
            tokio::spawn(agent.play(ending));
        });
    }
    joining.join_all().await;
}
