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
        if master.config.masters.is_empty() && !master.config.join && flags.quorum.is_none() {
            tracing::warn!(
                "--zk alone does not form a quorum; to run several masters, add --quorum or --masters"
            );
        }
        let leading_term = || match master.leadership.now() {
            LeaderStatus::Leading(term) => Some(term),
            _ => None,
        };
        let members = || async {
            leading_term()?;
            let members = master.journal.members().await.ok()?;
            Some(members.into_iter().map(|member| member.address).collect())
        };
        let timeout = flags.zk_session_timeout;
        let record = async {
            if flags.quorum.is_some() {
                Box::pin(zookeeper::record_members(url, timeout, members)).await;
            }
        };
        tokio::join!(zookeeper::publish(url, timeout, leading_term, || master.info()), record);
    }))
}
