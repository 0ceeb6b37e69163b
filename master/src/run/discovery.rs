//! Publishes this master in ZooKeeper while it leads, if `--zk` is set, and disconnects the clients of a takeover that it
//! must not serve.

use std::sync::Arc;
use std::time::Duration;

use protocol::v1::MasterInfo;
use tokio_util::task::AbortOnDropHandle;
use zookeeper::{Candidate, Stance};

use crate::quorum::leadership::LeaderStatus;
use crate::service::master::Master;
use crate::service::takeover;

/// The interval at which a standby or a ZooKeeper outage is applied to open streams.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Starts a separate task, so that no failure in it affects the quorum. Dropping the handle stops it.
pub(super) fn spawn(master: Arc<Master>) -> AbortOnDropHandle<()> {
    AbortOnDropHandle::new(tokio::spawn(async move {
        tokio::join!(Box::pin(publish(&master)), follow_takeover(&master));
    }))
}

struct Published<'a>(&'a Master);

impl Candidate for Published<'_> {
    fn leading(&self) -> Option<(u64, Stance)> {
        match self.0.leadership.now() {
            LeaderStatus::Leading(term) => Some((term, takeover::stance(self.0))),
            _ => None,
        }
    }

    fn info(&self) -> MasterInfo {
        self.0.info()
    }
}

async fn publish(master: &Master) {
    let (flags, published) = (&master.config.zookeeper, Published(master));
    let Some(url) = &flags.zk else { return };
    if master.config.masters.is_empty() && !master.config.join && flags.quorum.is_none() {
        tracing::warn!(
            "--zk alone does not form a quorum; to run several masters, add --quorum or --masters"
        );
    }
    let members = || async {
        published.leading()?;
        let members = master.journal.members().await.ok()?;
        Some(members.into_iter().map(|member| member.address).collect())
    };
    let timeout = flags.zk_session_timeout;
    let record = async {
        if flags.quorum.is_some() {
            Box::pin(zookeeper::record_members(url, timeout, members)).await;
        }
    };
    tokio::join!(
        zookeeper::publish(url, timeout, &published, &master.discovery.publication),
        record
    );
}

async fn follow_takeover(master: &Master) {
    let flags = &master.config.migration;
    if !flags.accepts_mesos_agents() {
        return;
    }
    if !flags.await_switch {
        tracing::warn!(
            "until a switch is recorded, --accept-mesos-agents lets an outage of either cluster's masters move all \
             agents; use --await-switch and `mesolith migrate --switch`"
        );
    }
    let mut reported = Vec::new();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        if Published(master).leading().is_none() {
            continue;
        }
        takeover::disconnect_unserved(master);
        if master.discovery.publication.borrow().others == reported {
            continue;
        }
        let status = takeover::status(master);
        reported = status.other_masters;
        if status.has_conflict {
            tracing::warn!(masters = ?reported, "Mesos masters are running after the switch; disable them");
        }
    }
}
