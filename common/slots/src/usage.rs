//! What an index has used, whether or not it ran in a slot.

use serde::{Deserialize, Serialize};

/// The usage of one attempt. It is encoded as a pair, because a report has hundreds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "(u64, u64)", into = "(u64, u64)")]
pub struct Usage {
    /// User and system CPU time.
    pub cpu_us: u64,
    /// The peak of its resident memory.
    pub memory_kb: u64,
}

impl From<(u64, u64)> for Usage {
    fn from((cpu_us, memory_kb): (u64, u64)) -> Self {
        Self { cpu_us, memory_kb }
    }
}

impl From<Usage> for (u64, u64) {
    fn from(usage: Usage) -> Self {
        (usage.cpu_us, usage.memory_kb)
    }
}

/// The numbers in the terminal update of a job's task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Accounting {
    /// The exit code of its last index, or 128 plus the number of the fatal signal.
    pub exit_code: Option<u8>,
    /// The usage of that index.
    pub usage: Option<Usage>,
    /// The usage of the indexes directly before it that the scheduler may not have recorded.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<Usage>,
}
