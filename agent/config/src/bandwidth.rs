//! Flags that limit the network bandwidth of containers.

use clap::Args;
use protocol::size_text;
use serde::{Serialize, Serializer};

use crate::listing::{self, listed_as};

/// Rate limits for containers that have a network namespace.
#[derive(Debug, Clone, PartialEq, Args, Serialize)]
pub struct BandwidthFlags {
    /// Limit on each container's outgoing traffic, in bytes per second, such as 100MB. Default: unlimited
    #[arg(long, value_name = "SIZE", value_parser = size_text::parse_bytes, conflicts_with = "egress_rate_per_cpu")]
    #[serde(serialize_with = "or_zero")]
    pub egress_rate_limit_per_container: Option<u64>,

    /// Limit on outgoing bytes per second for each whole CPU of a container. `auto` divides the link speed by the
    /// agent's CPUs
    #[arg(long, value_name = "SIZE|auto", value_parser = parse_per_cpu)]
    #[serde(serialize_with = "per_cpu_or_zero")]
    pub egress_rate_per_cpu: Option<PerCpu>,

    /// Lower bound of a container's egress limit, in bytes per second
    #[arg(long, value_name = "SIZE", value_parser = size_text::parse_bytes)]
    #[serde(serialize_with = "or_zero")]
    pub minimum_egress_rate_limit: Option<u64>,

    /// Upper bound of a container's egress limit, in bytes per second
    #[arg(long, value_name = "SIZE", value_parser = size_text::parse_bytes)]
    #[serde(serialize_with = "or_zero")]
    pub maximum_egress_rate_limit: Option<u64>,

    /// Peak rate of an egress burst, in bytes per second. Default: unlimited
    #[arg(long, value_name = "SIZE", value_parser = size_text::parse_bytes)]
    #[serde(serialize_with = "or_zero")]
    pub egress_ceil_limit: Option<u64>,

    /// Amount of outgoing data that may exceed the limit after an idle period. Default: 50 ms of traffic
    #[arg(long, value_name = "SIZE", value_parser = size_text::parse_bytes)]
    #[serde(serialize_with = "or_zero")]
    pub egress_burst: Option<u64>,

    /// Limit on each container's incoming traffic, in bytes per second, such as 100MB. Default: unlimited
    #[arg(long, value_name = "SIZE", value_parser = size_text::parse_bytes, conflicts_with = "ingress_rate_per_cpu")]
    #[serde(serialize_with = "or_zero")]
    pub ingress_rate_limit_per_container: Option<u64>,

    /// Limit on incoming bytes per second for each whole CPU of a container. `auto` divides the link speed by the
    /// agent's CPUs
    #[arg(long, value_name = "SIZE|auto", value_parser = parse_per_cpu)]
    #[serde(serialize_with = "per_cpu_or_zero")]
    pub ingress_rate_per_cpu: Option<PerCpu>,

    /// Lower bound of a container's ingress limit, in bytes per second
    #[arg(long, value_name = "SIZE", value_parser = size_text::parse_bytes)]
    #[serde(serialize_with = "or_zero")]
    pub minimum_ingress_rate_limit: Option<u64>,

    /// Upper bound of a container's ingress limit, in bytes per second
    #[arg(long, value_name = "SIZE", value_parser = size_text::parse_bytes)]
    #[serde(serialize_with = "or_zero")]
    pub maximum_ingress_rate_limit: Option<u64>,

    /// Peak rate of an ingress burst, in bytes per second. Default: unlimited
    #[arg(long, value_name = "SIZE", value_parser = size_text::parse_bytes)]
    #[serde(serialize_with = "or_zero")]
    pub ingress_ceil_limit: Option<u64>,

    /// Amount of incoming data that may exceed the limit after an idle period. Default: 50 ms of traffic
    #[arg(long, value_name = "SIZE", value_parser = size_text::parse_bytes)]
    #[serde(serialize_with = "or_zero")]
    pub ingress_burst: Option<u64>,

    /// Link speed for `auto` rates, in bytes per second. Default: the speed of --eth0-name
    #[arg(long, value_name = "SIZE", value_parser = size_text::parse_bytes)]
    #[serde(serialize_with = "or_zero")]
    pub network_link_speed: Option<u64>,
}

/// A rate that scales with a container's CPUs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PerCpu {
    Auto,
    Bytes(u64),
}

/// The flags of one traffic direction.
#[derive(Debug, Clone, Copy, Default)]
pub struct RatePolicy {
    pub fixed: Option<u64>,
    pub per_cpu: Option<PerCpu>,
    pub minimum: Option<u64>,
    pub maximum: Option<u64>,
    pub ceiling: Option<u64>,
    pub burst: Option<u64>,
}

impl BandwidthFlags {
    /// Returns the egress and ingress policies.
    pub fn policies(&self) -> [RatePolicy; 2] {
        [
            RatePolicy {
                fixed: self.egress_rate_limit_per_container,
                per_cpu: self.egress_rate_per_cpu,
                minimum: self.minimum_egress_rate_limit,
                maximum: self.maximum_egress_rate_limit,
                ceiling: self.egress_ceil_limit,
                burst: self.egress_burst,
            },
            RatePolicy {
                fixed: self.ingress_rate_limit_per_container,
                per_cpu: self.ingress_rate_per_cpu,
                minimum: self.minimum_ingress_rate_limit,
                maximum: self.maximum_ingress_rate_limit,
                ceiling: self.ingress_ceil_limit,
                burst: self.ingress_burst,
            },
        ]
    }
}

listed_as!(PerCpu => |rate| match rate {
    PerCpu::Auto => "auto".to_owned(),
    PerCpu::Bytes(rate) => size_text::format(*rate),
});

/// Lists an unset rate as zero, which also means unset on the command line.
#[expect(clippy::ref_option, reason = "serde passes a reference to the field")]
fn or_zero<S: Serializer>(rate: &Option<u64>, to: S) -> Result<S::Ok, S::Error> {
    listing::size(&rate.unwrap_or(0), to)
}

#[expect(clippy::ref_option, reason = "serde passes a reference to the field")]
fn per_cpu_or_zero<S: Serializer>(rate: &Option<PerCpu>, to: S) -> Result<S::Ok, S::Error> {
    rate.unwrap_or(PerCpu::Bytes(0)).serialize(to)
}

fn parse_per_cpu(text: &str) -> Result<PerCpu, String> {
    if text == "auto" { Ok(PerCpu::Auto) } else { size_text::parse_bytes(text).map(PerCpu::Bytes) }
}
