//! Flags for publishing the leader and finding the other masters in ZooKeeper.

use std::time::Duration;

use protocol::duration_text;
use protocol::reloadable::Reloadable;

/// Where the leader is published for `zk://` clients.
#[derive(Clone, Debug, clap::Args, serde::Serialize)]
pub struct ZooKeeperFlags {
    /// Publish the leader in ZooKeeper for clients that use zk:// URLs, such as zk://host1:2181,host2:2181/mesos, with
    /// an optional user:password@ before the hosts. With --quorum, new masters also find one another there
    #[arg(
        long,
        help_heading = "ZooKeeper",
        env = "MESOLITH_ZK",
        hide_env_values = true,
        value_name = "URL"
    )]
    #[serde(serialize_with = "protocol_server::listing::optional_text")]
    pub zk: Option<zookeeper::Url>,
    /// ZooKeeper session timeout. It does not affect the failover time
    #[arg(long, help_heading = "ZooKeeper", alias = "zk_session_timeout", env = "MESOLITH_ZK_SESSION_TIMEOUT",
          value_name = "DURATION", default_value = "10secs", value_parser = duration_text::parse)]
    pub zk_session_timeout: Duration,
    /// Size of a majority: 1 to 4. With --zk and without --masters, the first 1, 3, 5 or 7 masters form the quorum
    #[arg(long, help_heading = "Quorum", env = "MESOLITH_QUORUM", value_name = "COUNT",
          value_parser = clap::value_parser!(u8).range(1..=4))]
    pub quorum: Option<u8>,
    /// The initial members, once they have been found in ZooKeeper.
    #[arg(skip)]
    #[serde(skip)]
    pub(crate) discovered: Reloadable<Vec<String>>,
}

impl ZooKeeperFlags {
    pub(super) fn is_unused(&self) -> bool {
        self.zk.is_none()
    }
}
