//! Tests storage that is meant to be append-only.

use std::io;

use storage_probe::Finding;

use super::settings::Repositories;

/// Returns whether the storage has refused every destructive request with the agents' credentials. Fails if it has allowed one,
/// or has not even refused the deletion of a snapshot.
pub(super) async fn check(repositories: Repositories) -> io::Result<bool> {
    let Repositories { cluster, volumes, pruning, .. } = repositories;
    let own = cluster.clone();
    let snapshot = tokio::task::spawn_blocking(move || own.store_probe()).await??;
    let probed = storage_probe::check(&[&cluster, &volumes]).await;
    match &probed {
        Ok(()) => {}
        Err(Finding::Unknown(cause)) => {
            tracing::warn!(%cause, "cannot confirm that the storage of backups is append-only");
        }
        Err(Finding::Allowed(action)) => {
            return Err(io::Error::other(format!(
                "it is not append-only: the credentials that agents would receive can {action}"
            )));
        }
    }
    let check =
        move || cluster.check_append_only(&snapshot, pruning.as_ref().map(|[cluster, _]| cluster));
    tokio::task::spawn_blocking(check).await??;
    Ok(probed.is_ok())
}
