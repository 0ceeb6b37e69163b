//! `mesolith compose exec`, `restart` and `rollback`.

use std::io::{self, IsTerminal};
use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::Args;

use super::project::ProjectFlags;
use super::up::Timeout;
use crate::client::Leader;
use crate::verbs::service::{self, DeployFlags, Submission};
use crate::verbs::task_exec::ExecFlags;

/// Run a command in a running container of a service, as `service exec` does
///
/// It forwards stdin, and allocates a TTY if stdin and stdout are terminals.
#[derive(Debug, Args)]
pub(super) struct Exec {
    #[command(flatten)]
    flags: ExecFlags,

    /// Do not allocate a TTY
    #[arg(long, short = 'T', alias = "no-TTY")]
    no_tty: bool,

    /// Service of the Compose file, and then a shell command, or a program and its arguments
    #[arg(required = true, num_args = 2.., value_names = ["SERVICE", "COMMAND"], trailing_var_arg = true)]
    words: Vec<String>,
}

impl Exec {
    pub(super) async fn run(
        mut self,
        leader: &Leader,
        flags: &ProjectFlags,
    ) -> anyhow::Result<ExitCode> {
        let command = self.words.split_off(1);
        let deployed = flags.deployed(leader).await?.select(&self.words)?;
        let service =
            deployed.services.first().context("it runs as a job; use `mesolith compose run`")?;
        self.flags.interactive = true;
        self.flags.tty |= !self.no_tty && io::stdin().is_terminal() && io::stdout().is_terminal();
        service::Exec::of(&service.id, self.flags, command).run(leader).await
    }
}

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
