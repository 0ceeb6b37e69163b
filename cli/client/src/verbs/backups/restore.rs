//! `mesolith service restore` and `mesolith compose restore`.

use std::process::ExitCode;

use backup::api::{Selection, Started};
use backup::kept::Reinstatement;
use clap::Args;

use super::report::span;
use super::transfers::{WAIT_MAX, follow};
use crate::client::Leader;
use crate::say::say;
use crate::verbs::details::time_ms;
use crate::verbs::operation;

/// Which backup to use.
#[derive(Debug, Args)]
pub(in crate::verbs) struct Choice {
    /// Use the newest backup up to this time: 2030-01-31T12:00:00Z, or an age such as 2hrs. Default: now
    #[arg(long, value_name = "TIME", value_parser = crate::times::until)]
    pub(super) at: Option<u64>,

    /// Use only the backup with this snapshot, from `backup list`. `extract`, --path and --into also take one of `backup copies`
    #[arg(long, value_name = "ID", conflicts_with = "at")]
    pub(super) snapshot: Option<String>,
}

/// What to restore.
#[derive(Debug, Args)]
pub(in crate::verbs) struct RestoreFlags {
    #[command(flatten)]
    pub(in crate::verbs) choice: Choice,

    /// Restore only the volumes whose host is lost, and leave the others as they are
    #[arg(long)]
    lost: bool,

    /// Instead of a backup, put back the data that the latest restore has replaced
    #[arg(long, conflicts_with_all = ["at", "snapshot", "lost"])]
    undo: bool,

    /// Show which backups would be used, what would stop and which data would be replaced, and change nothing
    #[arg(long)]
    pub(in crate::verbs) dry_run: bool,
}

impl Choice {
    /// Selects these backups of the volumes under a path.
    pub(in crate::verbs) fn select(&self, path: Option<String>) -> Selection {
        Selection { path, at_ms: self.at, snapshot: self.snapshot.clone(), ..Selection::default() }
    }
}

impl RestoreFlags {
    pub(in crate::verbs) async fn run(
        &self,
        leader: &Leader,
        path: String,
    ) -> anyhow::Result<ExitCode> {
        if self.undo {
            let request =
                Reinstatement { path: Some(path), dry_run: self.dry_run, copies: Vec::new() };
            super::copies::reinstate(leader, &request).await?;
        } else {
            self.restore(leader, self.choice.select(Some(path))).await?;
        }
        Ok(ExitCode::SUCCESS)
    }

    /// Restores the volume with a name.
    pub(super) async fn run_for_volume(&self, leader: &Leader, name: String) -> anyhow::Result<()> {
        anyhow::ensure!(!self.undo, "to undo its restore, use `mesolith backup restore-copy`");
        let volume = Some(full_name(name));
        self.restore(leader, Selection { volume, ..self.choice.select(None) }).await
    }

    async fn restore(&self, leader: &Leader, selection: Selection) -> anyhow::Result<()> {
        let selection = Selection { dry_run: self.dry_run, only_lost: self.lost, ..selection };
        let started = leader.call(routes::RESTORE_VOLUMES.with(&selection)).await?;
        let result = "restored; the replaced data is kept for seven days, and `mesolith backup copies` lists it";
        conclude(leader, &started, (!self.dry_run).then_some(result)).await
    }
}

/// Follows a restore, and prints `result` if it succeeds. A dry run has none, and only its plan is printed.
pub(super) async fn conclude(
    leader: &Leader,
    started: &Started,
    result: Option<&str>,
) -> anyhow::Result<()> {
    announce(started);
    let Some(result) = result else {
        started.effects.iter().for_each(|effect| say(&format!("warning: {effect}")));
        return Ok(());
    };
    match &started.operation {
        Some(id) => operation::follow_within(leader, id, None, WAIT_MAX).await?,
        // Masters that are being upgraded start the transfers without an operation.
        None => follow(leader, &started.transfers).await?,
    }
    say(result);
    Ok(())
}

/// Says how old the data of a restore is, and what it leaves out.
pub fn announce(started: &Started) {
    for transfer in &started.transfers {
        let backup = transfer.backup_ms.map(|at| ("backup", at));
        let Some((kind, at)) = backup.or(transfer.kept_ms.map(|at| ("copy", at))) else { continue };
        say(&format!(
            "{}: the {kind} is from {}, {} ago",
            transfer.volumes.join(", "),
            time_ms(at),
            span(started.at_ms.saturating_sub(at))
        ));
    }
    // The plan of an operation has them too.
    for cause in started.skipped.iter().filter(|_| started.operation.is_none()) {
        say(&format!("warning: {cause}, so it is not restored"));
    }
}

/// Adds the leading slash that paths may omit. The name of a framework's volume has a colon instead.
pub(super) fn full_name(volume: String) -> String {
    if volume.starts_with('/') || volume.contains(':') { volume } else { format!("/{volume}") }
}
