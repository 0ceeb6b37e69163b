//! Publishes this master in ZooKeeper while it leads, if `--zk` is set.

use std::sync::Arc;

use tokio_util::task::AbortOnDropHandle;

use crate::quorum::leadership::LeaderStatus;
use crate::service::master::Master;

/// Starts the publisher in a separate task, so that no failure in it affects the quorum. Dropping the handle stops it.
pub(super) fn spawn(master: Arc<Master>) -> AbortOnDropHandle<()> {
    AbortOnDropHandle::new(tokio::spawn(async move {
        let flags = &master.config.zookeeper;
        let Some(url) = &flags.zk else { return };
        if master.config.masters.is_empty() && !master.config.join {
            tracing::warn!(
                "--zk does not form a quorum; to run several masters, list them all in --masters"
            );
        }
        let leading_term = || match master.stand.now() {
            LeaderStatus::Leading(term) => Some(term),
            _ => None,
        };
        zookeeper::publish(url, flags.zk_session_timeout, leading_term, || master.info()).await;
    }))
}
