//! Turns the cluster network on, and assigns and releases the subnets of agents and the addresses of services.

mod addresses;
pub mod encryption;
mod subnets;
#[cfg(test)]
mod tests;

use std::convert::Infallible;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use scheduler_core::model::Service;
use scheduler_core::template::ClusterNetwork;

pub use self::addresses::Addresses;
pub use self::subnets::{Activation, Reports, Subnets, Tunnel};

/// The pause after a rejected command, such as for an exhausted range.
const REJECTION_PAUSE_MS: u64 = 5000;

type Round<'a> = crate::Round<'a, Infallible, Infallible>;

/// Returns the settings of a service that is on the network, or still has instances there.
pub fn settings_of(service: &Service) -> Option<&ClusterNetwork> {
    let older = service.instances.values().map(|instance| service.version_of(instance));
    let mut versions = std::iter::once(&service.current).chain(service.target()).chain(older);
    versions.find_map(|version| version.spec.template.network.cluster())
}

/// Iterates over the keys whose values differ. It skips the parts that the maps share.
pub fn changed<'a, K: Ord + Clone, V: PartialEq>(
    old: &'a OrdMap<K, V>,
    new: &'a OrdMap<K, V>,
) -> impl Iterator<Item = K> {
    old.diff(new).map(|item| match item {
        DiffItem::Add(key, _)
        | DiffItem::Update { new: (key, _), .. }
        | DiffItem::Remove(key, _) => key.clone(),
    })
}

/// Pauses a controller after a rejected command.
#[derive(Debug, Default)]
struct Backoff {
    /// The text of a rejection that has not been logged yet.
    rejection: Option<String>,
    until_ms: u64,
}

impl Backoff {
    fn has_ended(&mut self, round: &mut Round<'_>) -> bool {
        if self.rejection.is_some() {
            self.until_ms = round.uptime_ms + REJECTION_PAUSE_MS;
        }
        round.has_uptime(self.until_ms)
    }
}
