//! Removes the lock of a deletion that this master was running when its process or its host stopped.
//!
//! Only restic on this host can tell that the lock's process is dead. Other hosts wait until the lock is 30 minutes old.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio_util::task::AbortOnDropHandle;

use super::settings::{self, Repositories};
use super::{recovery, worker};
use crate::service::master::Master;

/// The attempts span those 30 minutes, because the state, the keys and the storage may not be available at once.
const ATTEMPTS: u32 = 360;
const PAUSE: Duration = Duration::from_secs(5);

/// Starts the removal, whether or not this master leads.
pub(crate) fn spawn_removal(master: Arc<Master>) -> AbortOnDropHandle<()> {
    AbortOnDropHandle::new(tokio::spawn(async move {
        for _ in 0..ATTEMPTS {
            tokio::time::sleep(PAUSE).await;
            let is_deleting = {
                let machines = master.committed.machines();
                let state = &machines.scheduler.platform.backups;
                !state.expired.is_empty() && state.displaced_by.is_none()
            };
            if is_deleting && !recovery::is_rehearsal(&master) {
                let master = master.clone();
                match worker::run(move |_| unlock(&master)).await {
                    Ok(()) => return,
                    Err(error) => {
                        tracing::debug!(%error, "cannot remove stale locks of the backups");
                    }
                }
            }
        }
    }))
}

fn unlock(master: &Master) -> io::Result<()> {
    let policy = master.committed.machines().scheduler.platform.backups.policy.clone();
    let Some(policy) = policy else { return Ok(()) };
    let Repositories { cluster, volumes, .. } =
        settings::repositories(master, &policy).map_err(io::Error::other)?;
    volumes.remove_stale_locks().and(cluster.remove_stale_locks())
}
