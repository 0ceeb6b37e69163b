//! Performs the leader's own work on the repositories. Everything here blocks.

use std::collections::BTreeSet;
use std::io::{self, BufWriter};
use std::sync::Arc;

use backup::api::Keys;
use backup::listing::Listed;
use backup::program::{Watch, concurrently};
use backup::restic::{self, JOURNAL, KEYS, Repository};
use controllers::backups::{Done, Snapshot, Task};
use journal::BackupScope;
use pki::NodeDir;
use platform_state::backups::Policy;
use tokio::runtime::Handle;

use super::settings::{self, Repositories};
use super::{blobs, tags};
use crate::service::master::Master;
use crate::service::nodes::authority;

pub(super) fn perform(
    master: &Master,
    policy: &Policy,
    task: &Task,
    watch: Watch<'_>,
) -> io::Result<Done> {
    let Repositories { mut cluster, volumes, pruning, key } =
        settings::repositories(master, policy).map_err(io::Error::other)?;
    cluster.tags = {
        let machines = master.committed.machines();
        tags::of_writer(
            &machines.cluster.state.cluster.id,
            machines.scheduler.platform.backups.epoch(),
        )
    };
    match task {
        Task::Open => Ok(Done::Opened { owner: tags::owner(&list(&cluster, watch)?) }),
        Task::StoreBlob(blob) => {
            Ok(Done::Blob(snapshot_of(blobs::store(master, &cluster, blob, watch)?)))
        }
        Task::StoreJournal => store_journal(master, &cluster, watch),
        Task::List | Task::Verify { .. } => {
            cluster.open()?;
            if let Task::Verify { part, parts } = task {
                cluster.verify((*part, *parts), watch)?;
                volumes.verify((*part, *parts), watch)?;
            }
            let listing =
                tags::listing(&cluster.snapshots(watch)?, &volumes.snapshots(watch)?, &key);
            Ok(Done::Listed(Arc::new(listing)))
        }
        Task::Delete(backups) => {
            // No backup runs now, so none needs these as its parent.
            let bases = volumes.base_ids(watch)?;
            let [cluster, volumes] = pruning.unwrap_or([cluster, volumes]);
            for (repository, has_volumes) in [(volumes, true), (cluster, false)] {
                let own =
                    backups.iter().filter(|backup| backup.volumes().is_empty() != has_volumes);
                let bases = bases.iter().filter(|_| has_volumes).map(String::as_str);
                let ids: Vec<_> = own.map(|backup| &*backup.snapshot).chain(bases).collect();
                repository.forget(&ids, watch)?;
            }
            Ok(Done::Nothing)
        }
    }
}

/// Lists the snapshots, and fails quickly unless the storage responds.
pub(super) fn list(repository: &Repository, watch: Watch<'_>) -> io::Result<Vec<Listed>> {
    concurrently(
        || repository.open(),
        |opening| repository.snapshots(&mut || opening().and_then(|()| watch())),
    )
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
    let masters = master.config.node_dir.as_ref().and_then(|dir| NodeDir::new(dir).masters().ok());
    let keyring = master.keyring.export(&BTreeSet::new()).to_string();
    let keys = Keys { keyring, authority, masters: masters.unwrap_or_default() };
    let keys = repository
        .backup_stream(KEYS, watch, |writer| Ok(serde_json::to_writer(writer, &keys)?))?;
    let journal = repository.backup_stream(JOURNAL, watch, |writer| {
        source.take().map_or_else(open, Ok)?.write_to(BufWriter::with_capacity(1 << 20, writer))
    })?;
    let is_on_own_disk = repository.shares_disk_with(&master.config.work_dir);
    let journal = Snapshot { is_on_own_disk, ..snapshot_of(journal) };
    Ok(Done::Journal { keys: snapshot_of(keys), journal })
}

pub(super) fn snapshot_of(stored: restic::Snapshot) -> Snapshot {
    let restic::Snapshot { id, bytes, delay_ms, allocated_bytes, is_on_own_disk, .. } = stored;
    Snapshot { id: id.into(), bytes, delay_ms, allocated_bytes, is_on_own_disk }
}
