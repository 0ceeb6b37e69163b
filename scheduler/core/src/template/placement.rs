//! Where instances may run, as a definition states it.

use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::units::is_default;

/// The role, priority and constraints of a service or job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct Placement {
    /// The master's `--services-role` by default.
    #[serde(skip_serializing_if = "is_default")]
    pub role: Option<Arc<str>>,
    /// Higher priorities are placed first, and can evict tasks in preemptible roles.
    #[serde(skip_serializing_if = "is_default")]
    pub priority: i32,
    #[serde(skip_serializing_if = "is_default")]
    pub constraints: Vec<Rule>,
    /// Spreads the instances over the values of these fields as far as capacity allows: `hostname`, `@region`, `@zone` or attributes.
    #[serde(skip_serializing_if = "is_default")]
    pub preferences: Vec<String>,
    /// Uses only resources that are reserved for the role.
    #[serde(skip_serializing_if = "is_default")]
    pub avoids_unreserved: bool,
    /// Uses only unreserved resources.
    #[serde(skip_serializing_if = "is_default")]
    pub avoids_reserved: bool,
}

/// A constraint before it is parsed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Rule {
    /// `hostname`, `@region`, `@zone`, `@role` or an attribute.
    pub field: String,
    /// `UNIQUE`, `CLUSTER`, `GROUP_BY`, `MAX_PER`, `IS`, `LIKE` or `UNLIKE`.
    pub operator: String,
    #[serde(default, skip_serializing_if = "is_default")]
    pub value: Option<String>,
}

impl Rule {
    /// Reads `[field, operator]` or `[field, operator, value]`. An empty value counts as none.
    pub fn of_parts(parts: &[&str]) -> Result<Self, &'static str> {
        let (field, operator, value) = match *parts {
            [field, operator] | [field, operator, ""] => (field, operator, None),
            [field, operator, value] => (field, operator, Some(value.to_owned())),
            _ => return Err("must be [field, operator] or [field, operator, value]"),
        };
        Ok(Self { field: field.into(), operator: operator.into(), value })
    }

    /// Returns the inverse of [`Self::of_parts`].
    pub fn into_parts(self) -> Vec<String> {
        [self.field, self.operator].into_iter().chain(self.value).collect()
    }
}
