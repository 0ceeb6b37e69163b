//! The settings of a service that scales itself.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::units::{Amount, Seconds, is_default};

const SCALE_DOWN_AFTER_MS: u64 = 300_000;

/// The range of a service's instance count, and the load that one instance should have. With both targets, the one that
/// needs more instances decides.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Autoscale {
    /// At least 1.
    pub min: u32,
    pub max: u32,
    /// The CPUs that one instance should use.
    #[serde(default, skip_serializing_if = "is_default")]
    pub cpus: Option<Amount>,
    /// The requests per second that one instance should receive from the ingress.
    #[serde(default, skip_serializing_if = "is_default")]
    pub requests: Option<Amount>,
    /// How long the load must stay low before instances stop; 300 by default.
    #[serde(default, skip_serializing_if = "is_default")]
    pub scale_down_after: Option<Seconds>,
}

impl Autoscale {
    /// Returns the nearest count within the range.
    pub fn bound(&self, count: u32) -> u32 {
        count.min(self.max).max(self.min)
    }

    /// Returns [`Self::scale_down_after`] or its default.
    pub fn scale_down_after_ms(&self) -> u64 {
        self.scale_down_after.map_or(SCALE_DOWN_AFTER_MS, |delay| delay.ms)
    }
}

impl std::fmt::Display for Autoscale {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let cpus = self.cpus.map(|target| format!("{} CPUs", target.0));
        let requests = self.requests.map(|target| format!("{} requests/s", target.0));
        let targets: Vec<String> = cpus.into_iter().chain(requests).collect();
        write!(f, "{} to {} instances, at {} each", self.min, self.max, targets.join(" or "))
    }
}
