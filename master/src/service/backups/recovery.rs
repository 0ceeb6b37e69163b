//! Completes `mesolith init --restore`: gives up the former hosts, and starts the restores of all volumes.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use backup::api::{RECOVERY_FILE, Recovery};
use pki::{Leaf, NodeDir};
use platform_state::backups::{Command, Policy};
use platform_state::nodes;
use scheduler_core::volumes::recovery::plan_recovery;

use super::settings;
use crate::leader::Caller;
use crate::service::builtin::decide_together;
use crate::service::master::Master;

fn file(master: &Master) -> Option<PathBuf> {
    master
        .config
        .options
        .node_dir
        .as_ref()
        .map(|it| it.join(RECOVERY_FILE))
        .filter(|it| it.exists())
}

/// Returns whether the state still describes the former hosts.
pub(crate) fn is_pending(master: &Master) -> bool {
    file(master).is_some()
}

/// Returns whether this cluster is, or may turn out to be, a trial restore of another.
pub(crate) fn is_rehearsal(master: &Master) -> bool {
    is_pending(master) || master.committed.machines().scheduler.platform.backups.is_rehearsal()
}

/// Does nothing unless this master was just restored. It can be repeated after a failure.
pub(super) async fn complete(master: &Master, term: u64) -> io::Result<()> {
    let (Some(file), Some(dir)) = (file(master), &master.config.options.node_dir) else {
        return Ok(());
    };
    let Recovery { settings, is_rehearsal } = serde_json::from_slice(&fs::read(&file)?)?;
    let commit = async |commands: Vec<platform_state::Command>| {
        let decided = decide_together(master, term, Caller::default(), commands).await;
        decided.map_err(|_| io::Error::other("the leader has changed"))?.map_err(io::Error::other)
    };
    let (policy, _) = settings::seal(master, term, &settings).await.map_err(io::Error::other)?;
    let policy = Arc::new(Policy { is_rehearsal, ..policy });
    commit(vec![Command::ConfigureBackups { policy, is_copy: true }.into()]).await?;
    let machines = master.committed.machines();
    let commands = plan_recovery(&machines.scheduler, &machines.cluster.state);
    commit(commands.into_iter().map(Into::into).collect()).await?;
    let own = Leaf::from_pem(&NodeDir::new(dir).certificate().map_err(io::Error::other)?)
        .ok_or(io::ErrorKind::InvalidData)?;
    commit(vec![nodes::Command::RemoveOtherNodes { key: own.key }.into()]).await?;
    fs::remove_file(file)?;
    fs::File::open(dir)?.sync_all()
}
