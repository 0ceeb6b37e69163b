//! The settings of a member set.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::units::is_default;

/// How the instances of a service take part in a member set. With these settings, they form one even without volumes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct Members {
    /// Keeps the service out of every set. It excludes the other settings.
    #[serde(skip_serializing_if = "is_default")]
    pub independent: bool,
    /// The services of a group with the same name here form one set.
    #[serde(skip_serializing_if = "is_default")]
    pub set: Option<String>,
    /// The number of members that may be down after a planned stop of one of its instances; 1 by default.
    #[serde(skip_serializing_if = "is_default")]
    pub max_down: Option<u32>,
    /// A program and its arguments, which run in a member's container before its planned stop. The exit status 0 allows
    /// the stop, 10 allows it after those of the other members, and any other refuses it for now.
    #[serde(skip_serializing_if = "is_default")]
    pub may_stop: Vec<String>,
    /// Starts an instance for the first time only while all others serve.
    #[serde(skip_serializing_if = "is_default")]
    pub ordered: bool,
}

impl Members {
    /// The exit status of `may_stop` with which a member, such as a leader, stops last.
    pub const LAST_STATUS: u32 = 10;
    /// After this time, `may_stop` is killed, and counts as a refusal.
    pub const TIMEOUT_MS: u64 = 30_000;
}
