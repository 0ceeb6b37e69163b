//! Performs the leader's own work on the repositories. Everything here blocks.

use std::collections::BTreeSet;
use std::io::{self, BufWriter};

use backup::api::Keys;
use backup::program::Watch;
use backup::restic::{self, JOURNAL, KEYS, Repository};
use controllers::backups::{Done, Snapshot, Task};
use journal::BackupScope;
use platform_state::backups::Policy;
use tokio::runtime::Handle;

use super::blobs;
use super::settings::{self, Repositories};
use crate::service::master::Master;
use crate::service::nodes::authority;

pub(super) fn perform(
    master: &Master,
    policy: &Policy,
    task: &Task,
    watch: Watch<'_>,
) -> io::Result<Done> {
    let Repositories { cluster, volumes } =
        settings::repositories(master, policy).map_err(io::Error::other)?;
    match task {
        Task::Open => cluster.open()?,
        Task::StoreBlob(blob) => {
            return Ok(Done::Blob(snapshot_of(blobs::store(master, &cluster, blob, watch)?)));
        }
        Task::StoreJournal => return store_journal(master, &cluster, watch),
        Task::List | Task::Verify { .. } => {
            cluster.open()?;
            if let Task::Verify { part, parts } = task {
                cluster.verify((*part, *parts), watch)?;
                volumes.verify((*part, *parts), watch)?;
            }
            let mut stored = BTreeSet::new();
            stored.extend(cluster.snapshot_ids(watch)?);
            stored.extend(volumes.snapshot_ids(watch)?);
            return Ok(Done::Verified(stored));
        }
        Task::Delete(backups) => {
            // No backup runs now, so none needs these as its parent.
            let bases = volumes.base_ids(watch)?;
            for (repository, has_volumes) in [(volumes, true), (cluster, false)] {
                let own =
                    backups.iter().filter(|backup| backup.volumes().is_empty() != has_volumes);
                let bases = bases.iter().filter(|_| has_volumes).map(String::as_str);
                let ids: Vec<_> = own.map(|backup| &*backup.snapshot).chain(bases).collect();
                repository.forget(&ids, watch)?;
            }
        }
    }
    Ok(Done::Nothing)
}

/// Reads the keys after the journal and stores them before it, so that the latest keys open every journal.
fn store_journal(master: &Master, repository: &Repository, watch: Watch<'_>) -> io::Result<Done> {
    let open = || {
        Handle::current()
            .block_on(master.journal.backup(BackupScope::Full))
            .map_err(io::Error::other)
    };
    let mut source = Some(open()?);
    let authority = authority::for_backup(master)?.map(serde_json::to_value).transpose()?;
    let keys = Keys { keyring: master.keyring.export(&BTreeSet::new()).to_string(), authority };
    let keys = repository
        .backup_stream(KEYS, watch, |writer| Ok(serde_json::to_writer(writer, &keys)?))?;
    let journal = repository.backup_stream(JOURNAL, watch, |writer| {
        source.take().map_or_else(open, Ok)?.write_to(BufWriter::with_capacity(1 << 20, writer))
    })?;
    Ok(Done::Journal { keys: snapshot_of(keys), journal: snapshot_of(journal) })
}

pub(super) fn snapshot_of(stored: restic::Snapshot) -> Snapshot {
    Snapshot { id: stored.id.into(), bytes: stored.bytes, delay_ms: stored.delay_ms }
}
