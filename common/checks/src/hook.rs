//! A lifecycle hook, which the agent runs like the command of a check.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A command in a task's container. An unset field keeps the container's setting.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Hook {
    pub command: Vec<String>,
    pub user: Option<String>,
    pub working_directory: Option<String>,
    pub environment: BTreeMap<String, String>,
}
