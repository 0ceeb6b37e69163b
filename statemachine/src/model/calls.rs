//! Tags and retained results, which make operator calls conditional and idempotent.

use std::fmt::Write;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::types::id::{AgentId, EventNumber};

/// The number of recent calls that are retained. Clients retry within seconds.
pub const CALLS_MAX: usize = 1000;

/// A content hash of 32 hexadecimal digits, equal on every master.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tag(Arc<str>);

/// The result of an idempotent call, retained for retries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallRemembered {
    /// The idempotency key.
    #[serde(rename = "c")]
    pub call: Tag,
    /// The agent and number of the directive that the call produced.
    #[serde(rename = "d", default, skip_serializing_if = "Option::is_none")]
    pub directive: Option<(AgentId, EventNumber)>,
}

impl Tag {
    /// Returns the tag of a value's serialization.
    ///
    /// # Panics
    /// Panics if the value cannot be serialized, which does not happen for the crate's types.
    pub fn of(value: &impl Serialize) -> Self {
        let bytes = rmp_serde::to_vec(value).expect("writing to memory cannot fail");
        let digits =
            blake3::hash(&bytes).as_bytes()[..16].iter().fold(String::new(), |mut to, byte| {
                let _ = write!(to, "{byte:02x}");
                to
            });
        Self(digits.into())
    }
}

impl From<&str> for Tag {
    fn from(text: &str) -> Self {
        Self(text.into())
    }
}

impl std::fmt::Display for Tag {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}
