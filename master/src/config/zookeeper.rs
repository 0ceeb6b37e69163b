//! Flags for publishing the leader in ZooKeeper.

use std::time::Duration;

use protocol::duration_text;

/// Where the leader is published for `zk://` clients.
#[derive(Clone, Debug, clap::Args)]
pub struct ZooKeeperFlags {
    /// Publish the leader in ZooKeeper for clients that use zk:// URLs, such as zk://host1:2181,host2:2181/mesos, with
    /// an optional user:password@ before the hosts. Only for discovery: the quorum is defined by --masters
    #[arg(
        long,
        help_heading = "ZooKeeper",
        env = "MESOLITH_ZK",
        hide_env_values = true,
        value_name = "URL"
    )]
    pub zk: Option<zookeeper::Url>,
    /// ZooKeeper session timeout. It does not affect the failover time
    #[arg(long, help_heading = "ZooKeeper", alias = "zk_session_timeout", env = "MESOLITH_ZK_SESSION_TIMEOUT",
          value_name = "DURATION", default_value = "10secs", value_parser = duration_text::parse)]
    pub zk_session_timeout: Duration,
}

impl ZooKeeperFlags {
    /// Returns the entries for `/flags`, without credentials.
    pub(super) fn flags(&self) -> Vec<(&'static str, String)> {
        let Some(url) = &self.zk else { return Vec::new() };
        let timeout = duration_text::format(self.zk_session_timeout);
        vec![("zk", url.to_string()), ("zk_session_timeout", timeout)]
    }
}
