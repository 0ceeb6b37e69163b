//! Delays the confirmation of a directive until the volumes that it creates exist on disk.
//!
//! A confirmation covers all earlier directives, so a volume that cannot be created also holds back later ones.

use std::sync::{Arc, Weak};
use std::time::Duration;

use agent_containers::storage::volume_directories::VolumeDirectories;
use agent_core::outlet::{Outbound, Outlet};
use protocol::agents::{Confirm, from_agent};
use tokio::task::AbortHandle;
use tokio::time::sleep;

/// The pause before a failed volume creation or send is retried.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The confirmation that is waiting for volume directories, if any.
#[derive(Debug, Default)]
pub(super) struct Confirmations {
    /// Whether all volumes were found to exist since they last changed.
    is_settled: bool,
    deferred: Option<(u64, AbortHandle)>,
}

impl Confirmations {
    pub(super) fn volumes_changed(&mut self) {
        self.is_settled = false;
    }

    /// Returns false if `index` can be confirmed now. Otherwise confirms it later, unless the session ends first.
    pub(super) fn defer(
        &mut self,
        mut index: u64,
        volumes: &Arc<VolumeDirectories>,
        outbound: &Arc<dyn Outlet<Outbound>>,
    ) -> bool {
        self.is_settled = self.is_settled || volumes.first_missing().is_none();
        if self.is_settled {
            return false;
        }
        if let Some((earlier, task)) = self.deferred.take() {
            task.abort();
            index = index.max(earlier);
        }
        let task = tokio::spawn(confirm(index, Arc::clone(volumes), Arc::downgrade(outbound)));
        self.deferred = Some((index, task.abort_handle()));
        true
    }
}

async fn confirm(
    target: u64,
    volumes: Arc<VolumeDirectories>,
    outbound: Weak<dyn Outlet<Outbound>>,
) {
    loop {
        let missing = volumes.first_missing().filter(|(created, _)| *created <= target);
        let index = missing.as_ref().map_or(target, |(created, _)| created - 1);
        let message = Outbound::Base(from_agent::Message::Confirm(Confirm { index }));
        let Some(is_sent) = outbound.upgrade().map(|it| it.try_send(message)) else {
            return;
        };
        match &missing {
            Some((_, volume)) => Arc::clone(&volumes).synchronize(volume.disk.clone()).await,
            None if is_sent => return,
            None => {}
        }
        if !is_sent || volumes.first_missing() == missing {
            sleep(RETRY_INTERVAL).await;
        }
    }
}
