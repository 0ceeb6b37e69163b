//! Finds the backups of volumes that `mesolith init --restore` leaves out, because they are newer than its journal's releases.

use std::collections::BTreeSet;
use std::time::SystemTime;

use backup::api::{Backup, RECOVERY_FILE, Recovery};
use backup::listing::Listed;
use backup::restic::JOURNAL;

use crate::node::host::Host;

pub(super) fn has_file(snapshot: &Listed, name: &str) -> bool {
    snapshot.tags.iter().any(|tag| tag == name)
}

/// Returns the time of a snapshot in milliseconds, unless that is after `until_ms`.
pub(super) fn time_until(snapshot: &Listed, until_ms: u64) -> Option<u128> {
    let time = protocol::time_text::parse(&snapshot.time, SystemTime::now()).ok()?;
    Some(time.since_epoch.as_millis()).filter(|ms| *ms <= u128::from(until_ms))
}

/// The newest snapshot of each volume that was stored after the restored journal.
#[derive(Debug, Default)]
pub(super) struct LateSnapshots(Vec<Listed>);

impl LateSnapshots {
    /// Reads them from the request for the restore, which the leader deletes when it has started that.
    pub(super) fn read(host: &Host) -> Self {
        let bytes = std::fs::read(host.dir().path().join(RECOVERY_FILE)).unwrap_or_default();
        match serde_json::from_slice(&bytes) {
            Ok(Recovery { snapshots: Some([cluster, volumes]), at_ms, .. }) => {
                Self::new(&cluster, volumes, at_ms.unwrap_or(u64::MAX))
            }
            _ => Self::default(),
        }
    }

    /// Selects them from the listings of both repositories, which have the newest snapshot first.
    fn new(cluster: &[Listed], mut volumes: Vec<Listed>, until_ms: u64) -> Self {
        let time = |snapshot: &Listed| time_until(snapshot, until_ms);
        let journals = cluster.iter().filter(|it| has_file(it, JOURNAL));
        let (saved_at, mut seen) = (journals.filter_map(time).max(), BTreeSet::new());
        volumes.retain(|snapshot| {
            time(snapshot) > saved_at
                && snapshot.values("volume").filter(|name| seen.insert((*name).to_owned())).count()
                    > 0
        });
        Self(volumes)
    }

    /// Returns a warning for each snapshot that the restored cluster does not list.
    pub(super) fn warnings(&self, listed: &[Backup]) -> Vec<String> {
        let unused = self.0.iter().filter(|it| !listed.iter().any(|known| it.is(&known.snapshot)));
        let warning = |snapshot: &Listed| {
            format!(
                "warning: the newest backup of {} was not restored, because the cluster's backup lacks its release or its volume. \
                 It is the snapshot {:.8} from {}; the manual explains how to read it with restic",
                snapshot.values("volume").collect::<Vec<_>>().join(", "),
                snapshot.id,
                snapshot.time
            )
        };
        unused.map(warning).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn snapshot(id: &str, second: u64, tag: &str) -> Listed {
        let time = format!("1970-01-01T00:00:{second}Z");
        Listed { id: id.into(), time, tags: vec![tag.into()], original: None }
    }

    #[test]
    fn only_the_newest_unlisted_backup_after_the_journal_is_reported() {
        let warnings = |until_ms: u64, listed: &str| {
            let volumes = vec![
                snapshot("dddd", 40, "volume=/shop/data"),
                snapshot("cccc", 30, "volume=/shop/data"),
                snapshot("aaaa", 10, "volume=/expired/data"),
            ];
            let late = LateSnapshots::new(&[snapshot("bbbb", 20, JOURNAL)], volumes, until_ms);
            late.warnings(&[Backup {
                at_ms: 0,
                snapshot: listed.into(),
                bytes: 0,
                volumes: vec![],
            }])
        };
        let [warning] = &warnings(u64::MAX, "cc")[..] else { panic!("one warning") };
        assert!(warning.contains("/shop/data") && warning.contains("dddd"), "{warning}");
        assert!(warnings(u64::MAX, "dd").is_empty() && warnings(35_000, "cc").is_empty());
    }
}
