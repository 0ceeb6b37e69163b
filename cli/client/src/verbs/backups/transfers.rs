//! Follows moves and restores.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, bail};
use backup::api::Transfer;
use tokio::time::Instant;

use crate::client::Leader;
use crate::say::say;

/// How long all remaining transfers may lack a target before the command ends.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(15);

/// Prints the progress until all have ended, and fails unless they have succeeded.
pub async fn follow(leader: &Leader, started: &[Transfer]) -> anyhow::Result<()> {
    let (mut shown, mut watch) = (BTreeMap::new(), leader.watch(routes::BACKUPS));
    // It is set while no transfer has a target.
    let mut deadline = None;
    loop {
        let all = watch
            .next_until(deadline.unwrap_or_else(|| Instant::now() + WAIT_MAX))
            .await
            .context("the cluster continues; see `mesolith backup status`")?
            .transfers;
        let own: Vec<_> =
            all.iter().filter(|it| started.iter().any(|own| own.number == it.number)).collect();
        for transfer in own.iter().filter(|it| it.phase != "failed") {
            let line = describe(transfer);
            if shown.insert(transfer.number, line.clone()).as_ref() != Some(&line) {
                say(&line);
            }
        }
        if own.iter().any(|it| it.is_active() && it.phase != "waiting") {
            deadline = None;
        } else if own.iter().all(|it| !it.is_active())
            || *deadline.get_or_insert_with(|| Instant::now() + WAIT_MAX) <= Instant::now()
        {
            let open: Vec<_> =
                own.iter().filter(|it| it.phase != "done").map(|it| describe(it)).collect();
            let advice = if own.iter().any(|it| it.is_active()) {
                ". A waiting one continues when a host suits it"
            } else {
                ""
            };
            match open.as_slice() {
                [] if own.len() == started.len() => return Ok(()),
                [] => bail!("the result is no longer known; see `mesolith service volumes`"),
                open => bail!("{}{advice}", open.join("; ")),
            }
        }
    }
}

fn describe(transfer: &Transfer) -> String {
    let host = transfer.host.as_ref().map_or_default(|it| format!(" to {it}"));
    let detail = transfer.detail.as_ref().map_or_default(|it| format!(": {it}"));
    format!("{}{host}: {}{detail}", transfer.volumes.join(", "), transfer.phase)
}
