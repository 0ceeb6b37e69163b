//! `mesolith compose restart` and `rollback`.

use std::process::ExitCode;

use anyhow::ensure;
use clap::Args;

use super::project::ProjectFlags;
use super::up::Timeout;
use crate::client::Leader;
use crate::verbs::service::{DeployFlags, Submission};

/// Replace the instances of services in a rolling update, without applying changes of the files
#[derive(Debug, Args)]
pub(super) struct Restart {
    /// Only these services
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,

    #[command(flatten)]
    timeout: Timeout,
}

impl Restart {
    pub(super) async fn run(
        self,
        leader: &Leader,
        flags: &ProjectFlags,
    ) -> anyhow::Result<ExitCode> {
        let deployed = flags.deployed(leader).await?.select(&self.services)?;
        let own = deployed
            .services
            .iter()
            .filter(|it| !self.services.is_empty() || !(it.step || deployed.is_orphan(&it.id)));
        let submissions: Vec<_> =
            own.map(|it| Submission::new(routes::RESTART_SERVICE.at(&it.id))).collect();
        ensure!(!submissions.is_empty(), "none is running; see `mesolith compose ps`");
        DeployFlags { dry_run: false, force: false, wait: self.timeout.flags() }
            .deploy(leader, &submissions)
            .await
    }
}

/// Undo the project's running deployment, or else its latest one, for all of its services
///
/// It restores removed services, and runs no step. Each further rollback goes one deployment further back.
#[derive(Debug, Args)]
pub(super) struct Rollback {
    /// Show what would change and whether it fits, and change nothing
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    timeout: Timeout,
}

impl Rollback {
    pub(super) async fn run(
        self,
        leader: &Leader,
        flags: &ProjectFlags,
    ) -> anyhow::Result<ExitCode> {
        let route = routes::ROLL_BACK_GROUP.at(&flags.names()?.0.group());
        let flags = DeployFlags { dry_run: self.dry_run, force: false, wait: self.timeout.flags() };
        flags.deploy(leader, &[Submission::new(route)]).await
    }
}
