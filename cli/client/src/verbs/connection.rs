//! The flags and helpers with which client commands reach the masters.

use std::ffi::OsString;

use clap::Args;
use contexts::Contexts;

use crate::client::{self, ClientSecurity, Leader, MasterSource};

/// The connection flags that all client commands share.
#[derive(Debug, Args)]
pub struct Masters {
    // First, because parsing `sources` removes it from the matches.
    #[command(flatten)]
    _security: ClientSecurity,

    /// Comma-separated master addresses, a zk:// URL or `file://PATH`; redirects to the leader are followed [default: those of the
    /// context, or else 127.0.0.1:5050]
    #[arg(
        long = "master",
        help_heading = "Connection",
        global = true,
        value_name = "HOST:PORT,...",
        env = "MESOLITH_MASTER",
        hide_env_values = true
    )]
    sources: Vec<MasterSource>,
}

impl Masters {
    pub fn leader(&self) -> Leader {
        Leader::new(if self.sources.is_empty() {
            client::default_masters()
        } else {
            self.sources.clone()
        })
    }
}

/// Returns the masters of `MESOLITH_MASTER`, of the context or of `mesolith local`, before the command line is parsed.
pub fn default_master(context: Option<String>) -> OsString {
    let configured = std::env::var_os("MESOLITH_MASTER").or_else(|| {
        let (all, name) =
            (Contexts::load().ok()?, context.or_else(|| std::env::var("MESOLITH_CONTEXT").ok()));
        let (_, context) = all.select(name.as_deref(), &[]).ok()??;
        Some(context.addresses().cloned().collect::<Vec<_>>().join(",").into())
    });
    configured.unwrap_or_else(|| client::DEFAULT_MASTER.into())
}

/// The connection and output flags of a listing.
#[derive(Debug, Args)]
pub(crate) struct Listing {
    #[command(flatten)]
    pub(super) masters: Masters,

    /// Read from the first reachable master, even a follower; the result may be slightly stale
    #[arg(long)]
    pub(super) any_master: bool,

    #[command(flatten)]
    pub(super) json: crate::table::JsonFlag,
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
pub fn block_on<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let done = runtime.block_on(work);
    // Do not wait for a cancelled write, which blocks forever if stdout is not being read.
    runtime.shutdown_background();
    done
}
