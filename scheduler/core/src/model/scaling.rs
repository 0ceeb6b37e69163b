//! What autoscaling has done to a service, and what keeps it from doing more.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use statemachine::{Role, Time};

use crate::template::{Amount, is_default};

/// The record of a service's autoscaling.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Scaling {
    #[serde(skip_serializing_if = "is_default")]
    pub last_step: Option<(Time, ScaleStep)>,
    /// Set while the load needs more instances than the service may have.
    #[serde(skip_serializing_if = "is_default")]
    pub limit: Option<ScaleLimit>,
}

/// One automatic change of an instance count, with its measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScaleStep {
    pub from: u32,
    pub to: u32,
    pub metric: Metric,
    /// The load of the service, divided by `from`.
    pub measured: Amount,
    pub target: Amount,
}

/// A kind of load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Metric {
    Cpus,
    /// Per second.
    Requests,
}

/// Why a service cannot have the instances that its load needs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScaleLimit {
    Maximum,
    Quota { role: Role, resource: Arc<str> },
}

impl Metric {
    /// Returns the name of its setting.
    pub fn name(self) -> &'static str {
        match self {
            Self::Cpus => "cpus",
            Self::Requests => "requests",
        }
    }
}

impl fmt::Display for ScaleStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { from, to, metric, measured, target } = self;
        let unit = if *metric == Metric::Cpus { "CPUs" } else { "requests/s" };
        write!(
            f,
            "from {from} to {to} instances at {} {unit} each (target {})",
            measured.0, target.0
        )
    }
}

impl fmt::Display for ScaleLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Maximum => f.write_str("its maximum"),
            Self::Quota { role, resource } => write!(f, "the {resource} quota of role '{role}'"),
        }
    }
}
