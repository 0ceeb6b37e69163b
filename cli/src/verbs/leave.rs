//! `mesolith leave`: takes this host out of its cluster, and cleans it up.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use clap::Args;
use cli_client::say::say;
use cli_client::verbs::block_on;
use pki::Role;
use pki::client::{self, ClientError};
use tokio::time::{Instant, sleep};

use crate::node::cleanup::{self, Kept};
use crate::node::host::{Host, WORK_DIR};

/// How long the masters may take to elect a leader, or to copy this host's pushed images.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

const EXAMPLES: &str = "\
Volumes are moved to a directory kept-TIME in the work directory, and so is the journal of a master
that the cluster has not removed. The host can then join any cluster. On a clone, this leaves the
original node alone.

Examples:
  mesolith node drain --wait host4     # from anywhere, first
  sudo mesolith leave";

/// Remove this host from its cluster, and remove its units, containers, network and keys
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Leave {
    /// The --work-dir of `init` or `join`
    #[arg(long, value_name = "PATH", default_value = WORK_DIR)]
    work_dir: PathBuf,

    /// Leave although the node has tasks or volumes, is the only master, or reaches no leader
    #[arg(long)]
    force: bool,

    /// Also delete the volumes and the journal
    #[arg(long)]
    delete_volumes: bool,
}

impl Leave {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        self.leave().context("cannot leave the cluster")?;
        Ok(ExitCode::SUCCESS)
    }

    fn leave(&self) -> anyhow::Result<()> {
        ensure!(nix::unistd::geteuid().is_root(), "this requires root; use sudo");
        let host = Host::open(&self.work_dir)?;
        let name = &host.profile.node.name;
        let is_removed = if cleanup::may_be_clone(&host) {
            ensure!(
                self.force || !cleanup::may_be_original(&host),
                "this host has the address of node '{name}', but other hardware. If it is that node, \
                 run `mesolith join --replace` first; if it is a copy, pass --force"
            );
            say(&format!(
                "node '{name}' last ran on another machine, so the cluster keeps it; if that is gone, run `mesolith node remove {name}`"
            ));
            false
        } else {
            block_on(self.remove(&host))?
        };
        cleanup::stop(&host)?;
        let is_journal_needed = host.profile.node.role == Role::Master && !is_removed;
        let kept = Kept {
            volumes: !self.delete_volumes,
            journal: is_journal_needed && !self.delete_volumes,
        };
        for path in cleanup::delete(&host, kept)? {
            say(&format!("kept {}", path.display()));
        }
        say(&format!("this host is no longer node '{name}'"));
        Ok(())
    }

    /// Returns whether the leader has confirmed the removal.
    async fn remove(&self, host: &Host) -> anyhow::Result<bool> {
        let deadline =
            Instant::now() + if self.force { REMOVAL_TIMEOUT / 6 } else { REMOVAL_TIMEOUT };
        let error = loop {
            match client::leave(&host.dir(), self.force).await {
                Ok(()) => return Ok(true),
                Err(ClientError::Unavailable(_)) if Instant::now() < deadline => {
                    sleep(RETRY_INTERVAL).await;
                }
                Err(error) => break error,
            }
        };
        if !self.force {
            bail!("{error}; to clean up this host anyway, pass --force");
        }
        say(&format!(
            "warning: the cluster has not removed this node ({error}); if it still exists, use `mesolith node remove`"
        ));
        Ok(false)
    }
}
