//! The file with which `mesolith init --restore` asks the leader to complete the restore.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use backup::api::{RECOVERY_FILE, Recovery};
use controllers::backups::Done;
use pki::{Leaf, NodeDir};
use platform_state::backups::Policy;
use statemachine::Time;

use super::{settings, tags};
use crate::service::master::Master;

fn file(master: &Master) -> Option<PathBuf> {
    master.config.node_dir.as_ref().map(|it| it.join(RECOVERY_FILE)).filter(|it| it.exists())
}

/// Returns whether the state still describes the former hosts.
pub(crate) fn is_pending(master: &Master) -> bool {
    file(master).is_some()
}

/// Returns whether this cluster is, or may turn out to be, a trial restore of another.
pub(crate) fn is_rehearsal(master: &Master) -> bool {
    is_pending(master) || master.committed.machines().scheduler.platform.backups.is_rehearsal()
}

/// Reads the requested settings, and the key of this node.
pub(super) async fn prepare(master: &Master, term: u64) -> io::Result<Done> {
    let (file, dir) =
        file(master).zip(master.config.node_dir.as_ref()).ok_or(io::ErrorKind::NotFound)?;
    let Recovery { settings, is_rehearsal, at_ms, snapshots } =
        serde_json::from_slice(&fs::read(&file)?)?;
    let (policy, secrets) =
        settings::seal(master, term, &settings).await.map_err(io::Error::other)?;
    let own = Leaf::from_pem(&NodeDir::new(dir).certificate().map_err(io::Error::other)?)
        .ok_or(io::ErrorKind::InvalidData)?;
    Ok(Done::Recovery {
        policy: Arc::new(Policy { is_rehearsal, ..policy }),
        node_key: own.key,
        listing: snapshots
            .map(|[cluster, volumes]| Arc::new(tags::listing(&cluster, &volumes, &secrets.key))),
        until: Time(at_ms.unwrap_or(u64::MAX)),
    })
}

/// Deletes the file. Blocks.
pub(super) fn finish(master: &Master) -> io::Result<Done> {
    if let Some(file) = file(master) {
        fs::remove_file(&file)?;
        durable_file::sync_parent(&file)?;
    }
    Ok(Done::Nothing)
}
