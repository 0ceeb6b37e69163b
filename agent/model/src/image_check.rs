//! The `HEALTHCHECK` of an image.

use protocol::v1::CommandInfo;
use serde::{Deserialize, Serialize};

/// The `Healthcheck` of an image's config. Times are in nanoseconds, and 0 stands for the default.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ImageCheck {
    pub test: Option<Vec<String>>,
    pub interval: Option<i64>,
    pub timeout: Option<i64>,
    pub start_period: Option<i64>,
    pub retries: Option<i64>,
}

impl ImageCheck {
    /// Returns the command, unless the check is disabled.
    pub fn command(&self) -> Option<CommandInfo> {
        let (kind, words) = self.test.as_deref()?.split_first()?;
        let (shell, value, arguments) = match kind.as_str() {
            "CMD" => (false, words.first()?.clone(), words.to_vec()),
            "CMD-SHELL" => (true, words.first()?.clone(), Vec::new()),
            _ => return None,
        };
        Some(CommandInfo {
            shell: Some(shell),
            value: Some(value),
            arguments,
            ..CommandInfo::default()
        })
    }
}
