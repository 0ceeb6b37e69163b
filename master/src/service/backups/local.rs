//! Saves this master's state in `--journal-backup-dir` every hour. That needs no repository, and survives a corrupt or deleted journal.

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, BufWriter};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use journal::{BackupScope, BackupSource};
use keyring::Keyring;
use nix::sys::statvfs::statvfs;
use tokio_util::task::AbortOnDropHandle;

use crate::quorum::leadership::LeaderStatus;
use crate::service::master::Master;

const INTERVAL: Duration = Duration::from_hours(1);
/// How often the age of the newest backup is checked. A new cluster gets its first one after this long.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// The number of newest backups that stay, and the number of days whose first backup stays.
const RETAINED: usize = 3;
/// The name of a backup until it is complete.
const DRAFT: &str = "incomplete";
/// A backup needs a tenth of its filesystem to be free, or this much.
const FREE_BYTES_MIN: u64 = 2 << 30;

/// Starts the schedule, whether or not this master leads.
pub(crate) fn spawn(master: Arc<Master>) -> AbortOnDropHandle<()> {
    AbortOnDropHandle::new(tokio::spawn(async move {
        let Some(directory) = master.config.journal.journal_backup_dir.clone() else { return };
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            // The state of a master that has not joined yet must not displace a backup.
            let has_leader = matches!(
                master.leadership.now(),
                LeaderStatus::Leading(_) | LeaderStatus::Following(_)
            );
            if has_leader && let Err(error) = save_if_due(&master, &directory).await {
                tracing::warn!(%error, directory = %directory.display(), "cannot save a local backup of the journal");
                tokio::time::sleep(INTERVAL / 6).await;
            }
        }
    }))
}

async fn save_if_due(master: &Arc<Master>, directory: &Path) -> io::Result<()> {
    let listed = directory.to_owned();
    let (names, now) =
        (tokio::task::spawn_blocking(move || list(&listed)).await?, SystemTime::now());
    let is_recent = |at: SystemTime| now.duration_since(at).is_ok_and(|age| age < INTERVAL);
    if names.iter().filter_map(|name| time_of(name)).any(is_recent) {
        return Ok(());
    }
    let source =
        master.journal.backup(BackupScope::WithoutHistory).await.map_err(io::Error::other)?;
    let (master, directory) = (master.clone(), directory.to_owned());
    tokio::task::spawn_blocking(move || {
        save(&source, &master.keyring, &directory, &name_of(now))?;
        expired(&list(&directory))
            .into_iter()
            .try_for_each(|name| fs::remove_dir_all(directory.join(name)))
    })
    .await?
}

/// Writes and verifies one backup. Blocks.
fn save(source: &BackupSource, keys: &Keyring, directory: &Path, name: &str) -> io::Result<()> {
    let draft = directory.join(DRAFT);
    fs::create_dir_all(directory)?;
    if draft.exists() {
        fs::remove_dir_all(&draft)?;
    }
    let disk = statvfs(directory)?;
    let needed = (disk.blocks() / 10).saturating_mul(disk.fragment_size()).min(FREE_BYTES_MIN);
    if disk.blocks_available().saturating_mul(disk.fragment_size()) < needed {
        return Err(io::Error::other("its disk is almost full"));
    }
    let (mut reader, writer) = io::pipe()?;
    std::thread::scope(|scope| {
        // A failed write truncates the stream, which fails the backup.
        std::thread::Builder::new()
            .spawn_scoped(scope, || source.write_to(BufWriter::new(writer)))?;
        let saved = journal::save_backup(&mut reader, &draft, BackupScope::WithoutHistory);
        drop(reader);
        saved.map_err(io::Error::other)
    })?;
    let copied = Keyring::load(&draft).and_then(|own| own.import(&keys.export(&BTreeSet::new())));
    copied.map_err(io::Error::other)?;
    durable_file::rename(&draft, &directory.join(name))
}

/// Names a backup after its time, as in `2030-01-31T120000Z`.
fn name_of(at: SystemTime) -> String {
    humantime::format_rfc3339_seconds(at).to_string().replace(':', "")
}

fn time_of(name: &str) -> Option<SystemTime> {
    let text = format!("{}:{}:{}", name.get(..13)?, name.get(13..15)?, name.get(15..)?);
    humantime::parse_rfc3339(&text).ok()
}

/// Lists the names of the backups, oldest first.
fn list(directory: &Path) -> BTreeSet<String> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    names.filter(|name| time_of(name).is_some()).collect()
}

fn expired(names: &BTreeSet<String>) -> Vec<&String> {
    let mut daily: Vec<&String> = names.iter().collect();
    daily.dedup_by(|a, b| a.get(..10) == b.get(..10));
    let newest = names.iter().rev().take(RETAINED);
    let kept: BTreeSet<&String> = newest.chain(daily.into_iter().rev().take(RETAINED)).collect();
    names.iter().filter(|name| !kept.contains(name)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn three_hours_and_three_days_are_retained() {
        let mut names = BTreeSet::new();
        for hour in 0..110 {
            let at = SystemTime::UNIX_EPOCH + INTERVAL * hour;
            assert_eq!(time_of(&name_of(at)), Some(at));
            names.insert(name_of(at));
            let old: Vec<String> = expired(&names).into_iter().cloned().collect();
            names.retain(|name| !old.contains(name));
        }
        let hours: Vec<&str> = names.iter().map(|name| &name[8..13]).collect();
        assert_eq!(hours, ["03T00", "04T00", "05T00", "05T11", "05T12", "05T13"]);
        assert_eq!(time_of(DRAFT), None);
    }
}
