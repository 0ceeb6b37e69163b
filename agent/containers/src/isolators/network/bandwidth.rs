//! Isolator that limits the bandwidth of the namespaces that `network/cni` and `network/port_mapping` create.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use agent_config::Flags;
use agent_config::bandwidth::{PerCpu, RatePolicy};
use agent_model::allocation::{Allocation, scalar};
use agent_model::launch::IsolateError;
use agent_model::layout::{NETWORKS, PORT_MAPPING};
use agent_shim::container::spec::Spec;
use caps::Capability;
use protocol::v1;

use super::kernel::links::{self, Links};
use super::kernel::shaping::{self, BURST_MIN, Limit};
use crate::container::{Container, namespaces};
use crate::isolators::Isolator;

/// The scalar resource that sets both limits of a container, in Mbit/s.
const RESOURCE: &str = "network_bandwidth";
const BYTES_PER_MEGABIT: u64 = 125_000;

/// The egress and ingress limits.
type Limits = [Option<Limit>; 2];

#[derive(Debug)]
pub(crate) struct Bandwidth {
    policies: [RatePolicy; 2],
    directories: [PathBuf; 2],
    limits: Mutex<HashMap<String, Limits>>,
}

impl Bandwidth {
    pub(crate) fn new(config: &Flags) -> Result<Self, String> {
        let mut policies = config.network.bandwidth.policies();
        for policy in &mut policies {
            if policy.maximum.is_some_and(|maximum| maximum > 0 && policy.minimum > Some(maximum)) {
                return Err("the minimum rate limit exceeds the maximum".to_owned());
            }
            if policy.per_cpu == Some(PerCpu::Auto) {
                policy.per_cpu = Some(PerCpu::Bytes(automatic_rate(config)?));
            }
        }
        let directories = [NETWORKS, PORT_MAPPING].map(|it| config.work_dir.join(it));
        Ok(Self { policies, directories, limits: Mutex::default() })
    }

    fn limits(&self) -> MutexGuard<'_, HashMap<String, Limits>> {
        self.limits.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the namespace that a container owns, once its interfaces are complete.
    fn namespace(&self, id: &str) -> Option<PathBuf> {
        let mut all = self.directories.iter().map(|directory| directory.join(id).join("ns"));
        all.find(|it| namespaces::is_persisted(it) && it.with_file_name("hosts").exists())
    }
}

impl Isolator for Bandwidth {
    fn name(&self) -> &'static str {
        "network/bandwidth"
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        let own = self.policies.map(|policy| limit(&policy, &container.share));
        let Some(namespace) = &spec.network else {
            if own != [None; 2] {
                tracing::warn!(
                    container_id = container.id,
                    "cannot limit bandwidth on the host network; use a named network or network/port_mapping"
                );
            }
            return Ok(());
        };
        let owner = namespace.parent().and_then(Path::file_name).unwrap_or_default();
        let mut all = self.limits();
        let limits = *all.entry(owner.to_string_lossy().into_owned()).or_insert(own);
        if limits != [None; 2] {
            apply(namespace, limits)?;
            drop_default_raw_sockets(container, spec);
        }
        Ok(())
    }

    fn share(&self, container_id: &str, share: &Allocation) -> Result<(), IsolateError> {
        self.update(container_id, share)
    }

    fn update(&self, container_id: &str, share: &Allocation) -> Result<(), IsolateError> {
        let (limits, mut all) = (self.policies.map(|policy| limit(&policy, share)), self.limits());
        if all.get(container_id) != Some(&limits) {
            self.namespace(container_id).map_or(Ok(()), |it| apply(&it, limits))?;
            all.insert(container_id.to_owned(), limits);
        }
        Ok(())
    }

    fn usage(&self, container_id: &str, _: &[i32], statistics: &mut v1::ResourceStatistics) {
        let limits = self.limits().get(container_id).copied().filter(|it| *it != [None; 2]);
        let Some([egress, ingress]) = limits else { return };
        let Some(namespace) = self.namespace(container_id) else { return };
        statistics.net_tx_rate_limit = egress.map(|it| it.rate);
        statistics.net_tx_burst_rate_limit = egress.and_then(|it| it.ceiling);
        statistics.net_tx_burst_size = egress.map(|it| it.burst);
        statistics.net_rx_rate_limit = ingress.map(|it| it.rate);
        statistics.net_rx_burst_rate_limit = ingress.and_then(|it| it.ceiling);
        statistics.net_rx_burst_size = ingress.map(|it| it.burst);
        match Links::of(&namespace).and_then(|links| shaping::statistics(&links)) {
            Ok(queues) => statistics.net_traffic_control_statistics = queues,
            Err(error) => tracing::debug!(container_id, %error, "cannot read queue statistics"),
        }
    }

    fn cleanup(&self, container_id: &str) -> Result<(), IsolateError> {
        self.limits().remove(container_id);
        Ok(())
    }
}

/// Removes `NET_RAW` from Docker's default capabilities, because packet sockets can bypass traffic control.
fn drop_default_raw_sockets(container: &Container, spec: &mut Spec) {
    let (raw, options) = (Capability::CAP_NET_RAW.bitmask(), &container.settings.security);
    let is_requested = options.is_privileged
        || options.cap_add & raw != 0
        || container.settings.capabilities.are_requested();
    if let Some(granted) =
        spec.capabilities.as_mut().filter(|_| container.is_docker() && !is_requested)
    {
        granted.effective &= !raw;
        granted.bounding &= !raw;
    }
}

fn apply(namespace: &Path, limits: Limits) -> Result<(), IsolateError> {
    let doing = "cannot set the rate limits (requires ifb, tbf, u32 and mirred)".to_owned();
    namespaces::in_network(namespace, || shaping::apply(limits))
        .map_err(|source| IsolateError::Io { doing, source })
}

/// Computes one limit of a container. A value of zero counts as unset.
fn limit(policy: &RatePolicy, share: &Allocation) -> Option<Limit> {
    let set = |value: Option<u64>| value.filter(|value| *value > 0);
    let requested = (scalar(&share.resources, RESOURCE) * BYTES_PER_MEGABIT as f64) as u64;
    let scaled = match policy.per_cpu {
        // Less than one CPU gets the minimum if there is one, and never an unlimited rate.
        Some(PerCpu::Bytes(rate)) => set(Some(rate.saturating_mul(share.cpus() as u64)))
            .or(set(policy.minimum))
            .or(Some(rate)),
        _ => None,
    };
    let rate = [Some(requested), policy.fixed, scaled, policy.minimum, policy.maximum]
        .into_iter()
        .find_map(set)?;
    let rate = rate.max(policy.minimum.unwrap_or(0)).min(set(policy.maximum).unwrap_or(u64::MAX));
    let burst = set(policy.burst).unwrap_or(rate / 20).max(BURST_MIN);
    Some(Limit { rate, ceiling: policy.ceiling.filter(|ceiling| *ceiling > rate), burst })
}

/// Divides the link speed by the agent's CPUs.
fn automatic_rate(config: &Flags) -> Result<u64, String> {
    let detected = links::uplink_property(config.network.eth0_name.as_deref(), "speed");
    let speed = config
        .network
        .bandwidth
        .network_link_speed
        .or(detected.map(|it| u64::from(it) * BYTES_PER_MEGABIT));
    let speed = speed.ok_or("cannot detect the link speed; set --network-link-speed")?;
    let declared =
        scalar(&protocol::resource::parse(&config.resources, "*").unwrap_or_default(), "cpus");
    let present = std::thread::available_parallelism().map_or(1.0, |it| it.get() as f64);
    Ok((speed as f64 / if declared > 0.0 { declared } else { present }) as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_resource_overrides_the_flags_within_their_bounds() {
        let rate = |policy, resources| {
            let resources = protocol::resource::parse(resources, "*").expect("resources");
            limit(&policy, &Allocation { resources, ..Allocation::default() }).map(|it| it.rate)
        };
        let none = RatePolicy::default();
        assert_eq!(rate(RatePolicy { fixed: Some(0), ..none }, "cpus:1"), None);
        assert_eq!(
            rate(RatePolicy { fixed: Some(5), ..none }, "network_bandwidth:8"),
            Some(1_000_000)
        );
        let scaled = RatePolicy { per_cpu: Some(PerCpu::Bytes(100)), ..none };
        assert_eq!(rate(scaled, "cpus:0.5"), Some(100));
        let bounded = RatePolicy { minimum: Some(30), maximum: Some(250), ..scaled };
        let rates =
            ["cpus:0.5", "cpus:2.9", "cpus:3", "network_bandwidth:8"].map(|it| rate(bounded, it));
        assert_eq!(rates, [30, 200, 250, 250].map(Some));
    }
}
