//! The flags and helpers with which client commands reach the masters.

use clap::Args;

use crate::client::{ClientSecurity, Leader, MasterSource};

/// The connection flags that all client commands share.
#[derive(Debug, Args)]
pub(crate) struct Masters {
    /// Comma-separated master addresses, or a zk:// URL; redirects to the leader are followed
    #[arg(
        long = "master",
        help_heading = "Connection",
        global = true,
        value_name = "HOST:PORT,...",
        env = "MESOLITH_MASTER",
        hide_env_values = true,
        default_value = "127.0.0.1:5050"
    )]
    sources: Vec<MasterSource>,

    #[command(flatten)]
    _security: ClientSecurity,
}

impl Masters {
    pub(crate) fn leader(&self) -> Leader {
        Leader::new(self.sources.clone())
    }
}

/// The connection and output flags of a listing.
#[derive(Debug, Args)]
pub(crate) struct Listing {
    #[command(flatten)]
    pub(super) masters: Masters,

    /// Read from the first reachable master, even a follower; the result may be slightly stale
    #[arg(long)]
    pub(super) any_master: bool,

    /// Print one JSON array instead of a table
    #[arg(long)]
    pub(super) json: bool,
}

impl Listing {
    pub(super) fn leader(&self) -> Leader {
        if self.any_master { self.masters.leader().any_master() } else { self.masters.leader() }
    }
}

/// Replaces short agent ids and hostnames with full ids, and returns the client.
pub(super) fn resolve_agents<'a>(
    leader: Leader,
    agent_ids: impl IntoIterator<Item = &'a mut String>,
) -> anyhow::Result<Leader> {
    block_on(async {
        for id in agent_ids {
            *id = leader.agent_id(id).await?;
        }
        Ok(leader)
    })
}

/// Runs a verb's future on this thread.
pub(crate) fn block_on<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let done = runtime.block_on(work);
    // Do not wait for a cancelled write, which blocks forever if stdout is not being read.
    runtime.shutdown_background();
    done
}
