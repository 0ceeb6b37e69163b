//! The name server of containers. It forwards the cluster's domain to the masters, and the rest to the host's servers.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use agent_config::cluster_dns::{ClusterDnsFlags, ClusterDnsServers};
use dns::{Action, Domain, Handler, Listener, Query, Server, Upstreams};
use futures::future::join_all;
use ipnet::Ipv4Net;
use rand::seq::SliceRandom;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::isolators::network::kernel::links::{self, Links};
use crate::isolators::network::resolver;

/// `resolv.conf` cannot name another port.
const PORT: u16 = 53;
/// Masters answer from memory, and a client waits only five seconds for all of them.
const MASTER_TIMEOUT: Duration = Duration::from_millis(700);
const HOST_TIMEOUT: Duration = Duration::from_secs(2);
/// How often the host's settings are read, and failed lookups of masters are repeated.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);
const MASTER_LOOKUP_INTERVAL: Duration = Duration::from_secs(30);

/// The running name server. Dropping it leaves its address in place, so that clients fail over without a timeout.
#[derive(Debug)]
pub struct Resolver {
    _server: Server,
}

impl Resolver {
    /// Starts the name server, if the flags ask for one. `masters` holds the `host:port` addresses of the known masters.
    pub fn start(
        flags: &ClusterDnsFlags,
        masters: watch::Receiver<Vec<String>>,
    ) -> io::Result<Option<Self>> {
        let Some(servers) = flags.cluster_dns.clone() else { return Ok(None) };
        let address = flags.address();
        Links::of_host()?.add_address("lo", address, address.into())?;
        let listener = Listener::bind((address, PORT).into())?;
        let forwarder = Arc::new(Forwarder {
            address,
            domain: flags.domain(),
            masters: Upstreams::new(MASTER_TIMEOUT),
            host: Upstreams::new(HOST_TIMEOUT),
            routes: Mutex::default(),
        });
        forwarder.reload();
        let server = listener.serve(forwarder.clone(), async move {
            tokio::join!(forwarder.follow_masters(&servers, masters), forwarder.follow_host());
        })?;
        tracing::info!(%address, "resolver for containers listening");
        Ok(Some(Self { _server: server }))
    }
}

type Routes = Vec<(Ipv4Net, String)>;

struct Forwarder {
    address: Ipv4Addr,
    domain: Domain,
    masters: Arc<Upstreams>,
    host: Arc<Upstreams>,
    routes: Mutex<Routes>,
}

impl Forwarder {
    fn reload(&self) {
        let listed = resolver::of_host().nameservers;
        let mut servers: Vec<IpAddr> = listed.iter().filter_map(|it| it.parse().ok()).collect();
        servers.retain(|server| *server != self.address);
        if listed.is_empty() {
            // The default of the C library.
            servers.push(Ipv4Addr::LOCALHOST.into());
        }
        self.host.set(servers.into_iter().map(|server| SocketAddr::new(server, PORT)));
        self.routes.lock().unwrap_or_else(PoisonError::into_inner).clear();
    }

    async fn follow_host(&self) {
        loop {
            sleep(RELOAD_INTERVAL).await;
            self.reload();
        }
    }

    async fn follow_masters(
        &self,
        servers: &ClusterDnsServers,
        mut masters: watch::Receiver<Vec<String>>,
    ) {
        let mut known = BTreeMap::<(String, u16), Vec<SocketAddr>>::new();
        loop {
            let endpoints = servers.endpoints(&masters.borrow_and_update());
            known.retain(|endpoint, _| endpoints.contains(endpoint));
            let lookups = join_all(endpoints.iter().cloned().map(tokio::net::lookup_host)).await;
            let pause = if lookups.iter().all(Result::is_ok) {
                MASTER_LOOKUP_INTERVAL
            } else {
                RELOAD_INTERVAL
            };
            // A failed lookup keeps the previous addresses.
            let found = endpoints.into_iter().zip(lookups);
            known.extend(
                found.filter_map(|(endpoint, found)| Some((endpoint, found.ok()?.collect()))),
            );
            let distinct: BTreeSet<_> = known.values().flatten().copied().collect();
            let mut addresses = Vec::from_iter(distinct);
            // Spreads the agents over the masters.
            addresses.shuffle(&mut rand::rng());
            self.masters.set(addresses);
            if let Ok(Err(_)) = timeout(pause, masters.changed()).await {
                sleep(pause).await;
            }
        }
    }

    fn is_allowed(&self, client: IpAddr) -> bool {
        let IpAddr::V4(client) = client else { return false };
        let mut routes = self.routes.lock().unwrap_or_else(PoisonError::into_inner);
        if client == self.address || client.is_loopback() || is_internal(&routes, client) {
            return true;
        }
        // The container's network may be new.
        *routes = links::routes();
        is_internal(&routes, client)
    }
}

/// Returns whether the client is behind an interface that has no default route, such as a bridge.
fn is_internal(routes: &Routes, client: Ipv4Addr) -> bool {
    let matching = routes.iter().filter(|(network, _)| network.contains(&client));
    matching.max_by_key(|(network, _)| network.prefix_len()).is_some_and(|(_, interface)| {
        // VPN clients replace the default route with two /1 routes.
        !routes.iter().any(|(network, other)| other == interface && network.prefix_len() <= 1)
    })
}

impl Handler for Forwarder {
    fn handle(&self, query: &Query, client: IpAddr) -> Action {
        if !self.is_allowed(client) {
            return Action::Respond(query.refuse());
        }
        let upstreams =
            if query.name_in(&self.domain).is_some() { &self.masters } else { &self.host };
        Action::Forward(Arc::clone(upstreams))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_behind_the_uplink_are_external() {
        let routes = [("0.0.0.0/0", "eth0"), ("10.0.0.0/8", "eth0"), ("10.9.0.0/16", "bridge")];
        let routes =
            routes.map(|(to, name)| (to.parse().expect("a network"), name.to_owned())).into();
        for (client, expected) in
            [([10, 9, 0, 2], true), ([10, 1, 0, 2], false), ([192, 0, 2, 1], false)]
        {
            assert_eq!(is_internal(&routes, client.into()), expected, "{client:?}");
        }
    }
}
