//! The flags of the built-in scheduler.

use std::time::Duration;

use clap::Args;

const HEADING: &str = "Services and jobs";

/// The flags of the built-in scheduler.
#[derive(Clone, Debug, Args, serde::Serialize)]
pub struct ServiceFlags {
    /// Framework name of the built-in scheduler. It is part of the DNS names of services
    #[arg(long, help_heading = HEADING, env = "MESOLITH_SERVICES_FRAMEWORK_NAME", value_name = "NAME", default_value = "marathon",
          value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub services_framework_name: String,

    /// Role of services and jobs whose definition names none
    #[arg(long, help_heading = HEADING, env = "MESOLITH_SERVICES_ROLE", value_name = "ROLE", default_value = "*", value_parser = role)]
    pub services_role: String,

    /// Delay before the failed task of a job is retried, unless the job sets its own
    #[arg(long, help_heading = HEADING, env = "MESOLITH_FAILURE_RETRY", value_name = "DURATION", default_value = "1mins",
          value_parser = protocol::duration_text::parse)]
    pub failure_retry: Duration,

    /// Maximum compressed size of the pushed images of one namespace
    #[arg(long, help_heading = HEADING, env = "MESOLITH_IMAGE_QUOTA", value_name = "SIZE", default_value = "50GB",
          value_parser = protocol::size_text::parse)]
    #[serde(serialize_with = "protocol_server::listing::size")]
    pub image_quota: u64,

    /// Turn the cluster network on. It then stays on. A cluster made by `init` always has it
    #[arg(long, help_heading = HEADING, env = "MESOLITH_CLUSTER_NETWORK")]
    pub cluster_network: bool,

    /// Turn the cluster network on once a definition names it, and do not make it the default
    #[arg(long, help_heading = HEADING, env = "MESOLITH_CLUSTER_NETWORK_ON_DEMAND")]
    pub cluster_network_on_demand: bool,

    /// Do not turn on the encryption of the cluster network, as a cluster made by `init` otherwise does
    #[arg(long, help_heading = HEADING, env = "MESOLITH_NO_NETWORK_ENCRYPTION")]
    pub no_network_encryption: bool,
}

fn role(text: &str) -> Result<String, protocol::role::RoleError> {
    protocol::role::validate(text).map(|()| text.to_owned())
}

impl ServiceFlags {
    pub(crate) fn scheduler(&self, ping_timeout: Duration) -> scheduler_core::Options {
        scheduler_core::Options {
            framework_name: self.services_framework_name.as_str().into(),
            failure_retry_ms: self.failure_retry.as_millis().try_into().unwrap_or(u64::MAX),
            ping_timeout_ms: ping_timeout.as_millis().try_into().unwrap_or(u64::MAX),
        }
    }

    pub(crate) fn api(&self) -> scheduler_api::Options {
        scheduler_api::Options {
            default_role: self.services_role.clone(),
            network: self.network(),
            reserved_ports: Vec::new(),
        }
    }

    pub(crate) fn network(&self) -> scheduler_api::NetworkMode {
        match (self.cluster_network, self.cluster_network_on_demand) {
            (true, _) => scheduler_api::NetworkMode::On,
            (false, true) => scheduler_api::NetworkMode::OnDemand,
            (false, false) => scheduler_api::NetworkMode::Off,
        }
    }
}
