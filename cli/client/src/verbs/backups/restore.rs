//! `mesolith service restore` and `mesolith compose restore`.

use std::process::ExitCode;

use backup::api::{Selection, Started};
use clap::Args;

use super::report::span;
use super::transfers::follow;
use crate::client::Leader;
use crate::say::say;
use crate::verbs::details::time_ms;

/// Which backup to restore.
#[derive(Debug, Args)]
pub(in crate::verbs) struct RestoreFlags {
    /// Use the newest backup up to this time: 2030-01-31T12:00:00Z, or an age such as 2hrs. Default: now
    #[arg(long, value_name = "TIME", value_parser = crate::times::until)]
    at: Option<u64>,

    /// Restore only the volumes whose host is lost, and leave the others as they are
    #[arg(long)]
    lost: bool,

    /// Show which backups would be used, and change nothing
    #[arg(long)]
    dry_run: bool,
}

impl RestoreFlags {
    pub(in crate::verbs) async fn run(
        &self,
        leader: &Leader,
        path: String,
    ) -> anyhow::Result<ExitCode> {
        self.restore(leader, Selection { path: Some(path.clone()), ..Selection::default() })
            .await?;
        let waiting = leader.call(routes::BACKUPS.query("path", &path)).await?.unrestorable;
        anyhow::ensure!(waiting.is_empty(), "a restore cannot start {}", waiting.join("; "));
        Ok(ExitCode::SUCCESS)
    }

    pub(super) async fn restore(
        &self,
        leader: &Leader,
        selection: Selection,
    ) -> anyhow::Result<()> {
        let started = start(
            leader,
            &Selection { at_ms: self.at, dry_run: self.dry_run, only_lost: self.lost, ..selection },
        )
        .await?;
        if !self.dry_run {
            follow(leader, &started.transfers).await?;
            say(
                "restored; the replaced data stays in volumes/.replaced of its agent for seven days",
            );
        }
        Ok(())
    }
}

/// Requests a restore, and says how old its data is.
pub(crate) async fn start(leader: &Leader, selection: &Selection) -> anyhow::Result<Started> {
    let started = leader.call(routes::RESTORE_VOLUMES.with(selection)).await?;
    announce(&started);
    Ok(started)
}

pub fn announce(started: &Started) {
    for (transfer, at) in started.transfers.iter().filter_map(|it| Some((it, it.backup_ms?))) {
        say(&format!(
            "{}: the backup is from {}, {} ago",
            transfer.volumes.join(", "),
            time_ms(at),
            span(started.at_ms.saturating_sub(at))
        ));
    }
    started.skipped.iter().for_each(|it| say(&format!("warning: {it}, so it is not restored")));
}
