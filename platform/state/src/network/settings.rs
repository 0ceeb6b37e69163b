//! The settings of the cluster network, and the division of its range.

use std::net::Ipv4Addr;

use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};

/// Services get the first sixteenth of the range.
const SERVICE_BITS: u8 = 4;
const RANGE_PREFIXES: std::ops::RangeInclusive<u8> = 8..=20;
/// The smallest subnet has room for five containers.
const SUBNET_PREFIX_MAX: u8 = 29;
const MTUS: std::ops::RangeInclusive<u32> = 1000..=65_535;

/// What all hosts of the network share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// Contains the addresses of all services and containers.
    pub range: Ipv4Net,
    /// The prefix length of an agent's subnet.
    pub subnet_prefix: u8,
    /// Selects `WireGuard` instead of VXLAN.
    pub is_encrypted: bool,
    /// Whether an operator has turned encryption off, so that the cluster does not switch by itself. It needs feature level 8.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allows_plaintext: bool,
    /// The MTU of the path between the hosts, if it is lower than that of their interfaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mtu: Option<u32>,
}

impl Default for Settings {
    fn default() -> Self {
        let range = Ipv4Net::new_assert(Ipv4Addr::new(10, 208, 0, 0), 12);
        Self {
            range,
            subnet_prefix: Self::default_prefix(range),
            is_encrypted: false,
            allows_plaintext: false,
            mtu: None,
        }
    }
}

impl Settings {
    /// Returns the subnet size that suits a range.
    pub fn default_prefix(range: Ipv4Net) -> u8 {
        if range.prefix_len() <= 14 { 22 } else { 24 }
    }

    /// Returns the part of the range that services get their addresses from.
    pub fn services(&self) -> Ipv4Net {
        Ipv4Net::new(self.range.network(), self.range.prefix_len().saturating_add(SERVICE_BITS))
            .unwrap_or(self.range)
    }

    /// Iterates over the subnets for agents.
    pub fn subnets(&self) -> impl Iterator<Item = Ipv4Net> + use<> {
        let services = self.services();
        let all = self.range.subnets(self.subnet_prefix).into_iter().flatten();
        all.filter(move |it| !services.contains(&it.network()))
    }

    pub(super) fn validate(self) -> Result<(), String> {
        let (range, first) = (self.range, self.range.network());
        let (shortest, longest) = (RANGE_PREFIXES.start(), RANGE_PREFIXES.end());
        let prefixes = range.prefix_len().saturating_add(SERVICE_BITS)..=SUBNET_PREFIX_MAX;
        if !RANGE_PREFIXES.contains(&range.prefix_len()) {
            Err(format!("the prefix length of {range} must be from {shortest} to {longest}"))
        } else if range != range.trunc() {
            Err(format!("{range} has host bits; use {}", range.trunc()))
        } else if matches!(first.octets()[0], 0 | 127 | 224..)
            || range.contains(&Ipv4Addr::new(169, 254, 0, 0))
            || first.is_link_local()
        {
            Err(format!("{range} has loopback, link-local or multicast addresses"))
        } else if !prefixes.contains(&self.subnet_prefix) {
            let shortest = prefixes.start();
            Err(format!(
                "the subnets' prefix length must be from {shortest} to {SUBNET_PREFIX_MAX}"
            ))
        } else if self.mtu.is_some_and(|it| !MTUS.contains(&it)) {
            Err(format!("the MTU must be from {} to {}", MTUS.start(), MTUS.end()))
        } else {
            Ok(())
        }
    }
}
