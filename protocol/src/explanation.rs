//! Response types of `/explain`, which reports why a framework does or does not receive offers.

use serde::{Deserialize, Serialize};

/// The path of the endpoint, which the leader serves.
pub const EXPLAIN_PATH: &str = "/explain";

/// The response to `GET /explain?framework_id=…`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Explanation {
    /// The framework that is explained.
    pub framework_id: String,
    /// Why the framework receives no offers in any role.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<String>,
    /// One entry per requested role.
    pub roles: Vec<RoleExplanation>,
}

/// The explanation for one of a framework's roles.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RoleExplanation {
    /// The role.
    pub role: String,
    /// Why this role receives no offers at all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<String>,
    /// The role's unweighted dominant share, from 0 to 1. Absent while no framework accepts offers for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub share: Option<f64>,
    /// The role's weight.
    pub weight: f64,
    /// One entry per agent.
    pub agents: Vec<AgentExplanation>,
}

/// Why a framework does or does not receive offers from one agent.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AgentExplanation {
    /// The agent's id.
    pub agent_id: String,
    /// The agent's hostname.
    pub hostname: String,
    /// A machine-readable code: `OFFERED`, `NEXT`, `DRAWN`, `OTHERS_FIRST`, `UNREACHABLE`, `DISCONNECTED`, `DRAINING`,
    /// `DRAINED`, `DEACTIVATED`, `GPUS`, `REGION`, `CONSTRAINTS`, `TOO_SMALL`, `TAKEN`, `REFUSED`, `LIMIT` or
    /// `GUARANTEES`.
    pub verdict: String,
    /// A human-readable description of the verdict.
    pub message: String,
}
