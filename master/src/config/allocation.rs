//! Allocator flags.

use protocol::domain;
use protocol::v1::DomainInfo;
use statemachine::{LeaderSettings, Sorter};

use super::minimums::OfferMinimums;

/// Allocator flags. The journal does not record them, so a query about the past must repeat them.
#[derive(Clone, Debug, clap::Args, serde::Serialize)]
pub struct AllocationFlags {
    /// Minimum size of an offer, as alternatives separated by '|'. Empty: no minimum
    #[arg(
        long,
        help_heading = "Allocation",
        alias = "min_allocatable_resources",
        env = "MESOLITH_MIN_ALLOCATABLE_RESOURCES",
        default_value = "cpus:0.01|mem:32"
    )]
    #[serde(serialize_with = "protocol_server::listing::text")]
    pub min_allocatable_resources: OfferMinimums,
    /// Order in which roles receive offers: lowest dominant share first, or weighted random
    #[arg(
        long,
        help_heading = "Allocation",
        alias = "role_sorter",
        env = "MESOLITH_ROLE_SORTER",
        default_value = "drf"
    )]
    pub role_sorter: SorterName,
    /// Order in which the frameworks of a role receive offers
    #[arg(
        long,
        help_heading = "Allocation",
        alias = "framework_sorter",
        env = "MESOLITH_FRAMEWORK_SORTER",
        default_value = "drf"
    )]
    pub framework_sorter: SorterName,
    /// Offer agents with GPUs only to GPU-capable frameworks
    #[arg(long, help_heading = "Allocation", alias = "filter_gpu_resources", env = "MESOLITH_FILTER_GPU_RESOURCES",
          default_value_t = true, action = clap::ArgAction::Set)]
    pub filter_gpu_resources: bool,
    /// Comma-separated resource names to exclude from fair sharing, such as gpus
    #[arg(
        long,
        help_heading = "Allocation",
        alias = "fair_sharing_excluded_resource_names",
        env = "MESOLITH_FAIR_SHARING_EXCLUDED_RESOURCE_NAMES",
        value_delimiter = ','
    )]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub fair_sharing_excluded_resource_names: Vec<String>,
    /// Fault domain of this master. All masters must be in the same region:
    /// {"fault_domain":{"region":{"name":"eu"},"zone":{"name":"eu-1"}}}
    #[arg(long, help_heading = "Allocation", env = "MESOLITH_DOMAIN", value_name = "JSON", value_parser = domain::parse)]
    #[serde(serialize_with = "protocol_server::listing::message")]
    pub domain: Option<DomainInfo>,
}

/// A sorter, by its Mesos name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, serde::Serialize)]
#[serde(rename_all = "lowercase")]
#[allow(missing_docs, reason = "documented on the state machine's Sorter")]
pub enum SorterName {
    Drf,
    Random,
}

impl From<SorterName> for Sorter {
    fn from(name: SorterName) -> Self {
        match name {
            SorterName::Drf => Self::Drf,
            SorterName::Random => Self::Random,
        }
    }
}

impl AllocationFlags {
    /// Returns the allocator settings, with defaults for all other settings.
    pub fn settings(&self) -> LeaderSettings {
        let unshared = self.fair_sharing_excluded_resource_names.iter();
        let fault_domain = self.domain.as_ref().and_then(|domain| domain.fault_domain.as_ref());
        LeaderSettings {
            offer_minimums: self.min_allocatable_resources.0.clone(),
            role_sorter: self.role_sorter.into(),
            framework_sorter: self.framework_sorter.into(),
            filter_gpu_resources: self.filter_gpu_resources,
            unshared: unshared.map(|name| name.as_str().into()).collect(),
            region: fault_domain.map(|fault_domain| fault_domain.region.name.as_str().into()),
            ..LeaderSettings::default()
        }
    }
}
