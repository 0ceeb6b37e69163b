//! Reports the records of the volumes to the leader.

use std::time::Duration;

use agent_containers::storage::volume_directories::Records;
use agent_core::decide::Input;
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};

/// The interval at which unchanged records are reported again, because a notice or an order may be lost.
const REPEAT: Duration = Duration::from_secs(30);
/// The changes within this time share one report.
const PAUSE: Duration = Duration::from_millis(50);

/// Reports the records now, and after each change.
pub(super) async fn report(mut records: watch::Receiver<Records>, inputs: mpsc::Sender<Input>) {
    loop {
        let volumes: Vec<_> = records.borrow_and_update().values().cloned().collect();
        if !volumes.is_empty() && inputs.send(Input::VolumesListed(volumes)).await.is_err() {
            return;
        }
        sleep(PAUSE).await;
        if let Ok(Err(_)) = timeout(REPEAT, records.changed()).await {
            return;
        }
    }
}
