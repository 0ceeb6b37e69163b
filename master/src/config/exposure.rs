//! Derives from the flags which clients the master serves.

use std::net::IpAddr;

use protocol_server::exposure::{Authentication, Exposed, Exposure};

use super::Flags;

impl Flags {
    /// Returns the clients that this master serves.
    pub fn exposure(&self) -> Exposure {
        self.access.exposure.of_daemon(Authentication {
            is_managed: self.node_dir.is_some(),
            tls: &self.tls,
            operators: &self.access.operators,
            others: &[
                ("--authenticate-frameworks", self.access.authenticate_http_frameworks),
                ("--authenticate-agents", self.access.authenticate_agents),
            ],
        })
    }

    /// Returns the address to listen on.
    pub(crate) fn ip(&self) -> IpAddr {
        self.exposure().listen_ip(self.ip)
    }

    /// Rejects flags that need other hosts, unless the master may serve them.
    pub(super) fn check_exposure(&self) -> Result<(), Exposed> {
        let mut hosts: Vec<_> = self.masters.iter().map(|it| ("--masters", it.clone())).collect();
        let servers = self.zookeeper.zk.iter().flat_map(zookeeper::Url::servers);
        hosts.extend(servers.map(|it| ("--zk", it.to_owned())));
        hosts.extend(self.advertise_ip.map(|it| ("--advertise-ip", it.to_string())));
        hosts.extend(self.hostname.clone().map(|it| ("--hostname", it)));
        self.exposure().check(self.ip, &hosts)
    }
}
