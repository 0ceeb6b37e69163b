//! Caches the addresses of masters, agents and schedulers that are known by host name, so that no query waits for them.

use std::collections::{HashMap, HashSet};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use futures::future::join_all;

use super::group::sorted;

const REFRESH_INTERVAL: Duration = Duration::from_secs(30);
/// Each lookup occupies a thread.
const CONCURRENT_LOOKUPS_MAX: usize = 16;

/// A host name, and its addresses unless the lookup failed.
pub(super) type Resolved = (String, Option<Vec<IpAddr>>);

#[derive(Clone, Default)]
pub(super) struct Hosts(HashMap<String, (Vec<IpAddr>, Instant)>);

impl Hosts {
    /// Returns the addresses of an IP address or host name, as far as they are known.
    pub(super) fn addresses(&self, host: &str) -> Vec<IpAddr> {
        match host.parse::<IpAddr>() {
            Ok(address) if address.is_unspecified() => Vec::new(),
            Ok(address) => vec![address],
            Err(_) => self.0.get(host).map_or_default(|(addresses, _)| addresses.clone()),
        }
    }

    /// Forgets all hosts but `in_use`, and returns the next ones to resolve: new ones first, then the oldest.
    pub(super) fn due<'a>(&mut self, in_use: impl Iterator<Item = &'a str>) -> Vec<String> {
        let mut names = HashSet::new();
        let in_use = in_use.filter(|host| host.parse::<IpAddr>().is_err() && names.insert(*host));
        let mut due: Vec<_> =
            in_use.map(|host| (host, self.0.get(host).map(|(_, at)| *at))).collect();
        due.retain(|(_, at)| at.is_none_or(|at| at.elapsed() >= REFRESH_INTERVAL));
        due.sort_by_key(|(_, at)| *at);
        self.0.retain(|host, _| names.contains(host.as_str()));
        due.into_iter().take(CONCURRENT_LOOKUPS_MAX).map(|(host, _)| host.to_owned()).collect()
    }

    /// Records a lookup, and returns whether the addresses changed. A failure keeps the previous addresses.
    pub(super) fn insert(&mut self, (host, addresses): Resolved) -> bool {
        let previous = self.addresses(&host);
        let addresses = addresses.unwrap_or_else(|| previous.clone());
        let has_changed = addresses != previous;
        self.0.insert(host, (addresses, Instant::now()));
        has_changed
    }
}

/// Looks up host names with the system's resolver.
pub(super) async fn resolve(hosts: Vec<String>) -> Vec<Resolved> {
    let lookup = |host: String| async move {
        let found = tokio::net::lookup_host((host.clone(), 0)).await.ok();
        (host, found.map(|found| sorted(found.map(|address| address.ip()))))
    };
    join_all(hosts.into_iter().map(lookup)).await
}
