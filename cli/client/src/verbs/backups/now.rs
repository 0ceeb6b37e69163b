//! Requests backups, and waits until they are saved.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use backup::api::{self, Backup, Overview, Selection, Subject, Unprotected};

use super::{POLL_INTERVAL, read};
use crate::client::Leader;
use crate::say::say;

/// A backup is polled at a fiftieth of its duration so far, between this interval and [`POLL_INTERVAL`].
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(40);

/// Waits for new backups of everything under a path.
pub(super) async fn back_up(leader: &Leader, path: Option<String>) -> anyhow::Result<()> {
    for Unprotected { workload, path, reason } in read(leader, path.as_deref()).await?.unprotected {
        say(&format!("{workload}: {path} is not saved: {reason}"));
    }
    let selection = Selection { path, ..Selection::default() };
    let since = Some(leader.call(routes::REQUEST_BACKUP.with(&selection)).await?.at_ms);
    let (began, mut shown) = (Instant::now(), BTreeMap::new());
    loop {
        let Overview { mut subjects, backups, is_enabled, .. } =
            read(leader, selection.path.as_deref()).await?;
        ensure!(is_enabled, "backups were turned off");
        subjects.retain(|it| !it.is_excluded && it.name != api::VERIFICATION);
        ensure!(!subjects.is_empty(), "it has no volume that backups include");
        // The cluster's backup counts once it lists the requested ones of the volumes.
        let volumes_at = last_requested(&subjects, &backups, since).max(since);
        let is_done = |it: &Subject| match it.name.as_str() {
            // The journal is saved even if an image is not.
            api::CLUSTER => it.last_ms >= volumes_at && it.failure.is_none(),
            _ => it.last_ms >= since,
        };
        let has_failed = |it: &Subject| {
            !is_done(it)
                && it.failure.is_some()
                && (it.failed_ms >= since || it.failed_ms.is_none())
        };
        for subject in &subjects {
            let progress =
                if is_done(subject) { Some("saved") } else { subject.progress.as_deref() };
            if let Some(progress) = progress.filter(|it| {
                shown.insert(subject.name.clone(), (*it).to_owned()).as_deref() != Some(it)
            }) {
                say(&format!("{}: {progress}", subject.name));
            }
        }
        if subjects.iter().all(|it| is_done(it) || has_failed(it)) {
            let failed = subjects
                .iter()
                .filter(|it| has_failed(it))
                .map(|it| format!("{}: {}", it.name, it.failure.as_deref().unwrap_or_default()));
            match failed.collect::<Vec<_>>().as_slice() {
                [] => return Ok(()),
                causes => bail!("{}", causes.join("; ")),
            }
        }
        tokio::time::sleep((began.elapsed() / 50).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL)).await;
    }
}

/// Returns the time by which each subject had its first backup since a request, if it has one.
/// Later ones must not count: a volume with `failover` gets one every minute, and the journal follows those only hourly.
fn last_requested(subjects: &[Subject], backups: &[Backup], since: Option<u64>) -> Option<u64> {
    let (mut waiting, mut last) =
        (subjects.iter().map(|it| &it.name).collect::<BTreeSet<_>>(), None);
    for backup in backups.iter().filter(|it| Some(it.at_ms) >= since) {
        for volume in &backup.volumes {
            if waiting.remove(volume) {
                last = last.max(Some(backup.at_ms));
            }
        }
    }
    last
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(backups: &[(u64, &[&str])], expected: Option<u64>) {
        let subjects =
            ["a", "b", api::CLUSTER].map(|it| Subject { name: it.into(), ..Subject::default() });
        let backup = |&(at_ms, volumes): &(u64, &[&str])| Backup {
            at_ms,
            snapshot: String::new(),
            bytes: 0,
            volumes: volumes.iter().map(ToString::to_string).collect(),
        };
        let listed: Vec<_> = backups.iter().map(backup).collect();
        assert_eq!(last_requested(&subjects, &listed, Some(10)), expected, "{backups:?}");
    }

    #[test]
    fn only_the_first_backup_of_each_volume_since_the_request_counts() {
        check(&[(9, &["a", "b"])], None);
        check(&[(9, &["a"]), (10, &["b"]), (12, &["a"])], Some(12));
        check(&[(11, &["a"]), (12, &["a"]), (13, &["b"]), (70, &["a"])], Some(13));
        check(&[(11, &["a", "b"]), (70, &["b"]), (80, &["excluded"])], Some(11));
    }
}
