//! The `HEALTHCHECK` of an image.

use serde::{Deserialize, Serialize};
use task_checks::Probe;

/// The `Healthcheck` of an image's config. Times are in nanoseconds, and 0 stands for the default.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ImageCheck {
    pub test: Option<Vec<String>>,
    pub interval: Option<i64>,
    pub timeout: Option<i64>,
    pub start_period: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub start_interval: Option<i64>,
    pub retries: Option<i64>,
}

impl ImageCheck {
    /// Returns the command, unless the check is disabled.
    pub fn command(&self) -> Option<Probe> {
        let (kind, words) = self.test.as_deref()?.split_first()?;
        match (kind.as_str(), words.first()?) {
            ("CMD", _) => Some(Probe::Exec(words.to_vec())),
            ("CMD-SHELL", line) => Some(Probe::Shell(line.clone())),
            _ => None,
        }
    }
}
