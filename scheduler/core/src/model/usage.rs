//! What the attempts of a run, a job or a namespace have used.

use serde::{Deserialize, Serialize};
use task_slots::Usage;

/// The totals of the attempts that their agents have measured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsageTotals {
    pub attempts: u64,
    /// The sum of their CPU times, and the largest of their peaks.
    pub usage: Usage,
}

impl UsageTotals {
    pub(crate) fn add(&mut self, usage: Usage) {
        self.attempts += 1;
        self.usage.cpu_us = self.usage.cpu_us.saturating_add(usage.cpu_us);
        self.usage.memory_kb = self.usage.memory_kb.max(usage.memory_kb);
    }
}
