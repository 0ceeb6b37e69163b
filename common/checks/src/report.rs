//! The results of a task's planned checks.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::Plan;

/// A preserved response body is truncated to this size.
pub const BODY_BYTES_MAX: usize = 4096;

/// The latest result of each check, in the order of the [`Plan`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    pub health: Vec<HealthResult>,
    /// `None` before a check's first attempt.
    pub readiness: Vec<Option<ReadinessResult>>,
    /// Whether each port has accepted a connection.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub ports: BTreeMap<String, bool>,
}

/// The history of one health check. Times are milliseconds since the epoch, by the agent's clock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HealthResult {
    /// The number of consecutive failures.
    pub failures: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_success_ms: Option<u64>,
    /// As of this report. A repeated success causes no status update.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_success_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_failure_ms: Option<u64>,
    /// The cause of the latest failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
}

/// The latest attempt of a readiness check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadinessResult {
    pub is_ready: bool,
    /// Set if the check preserves it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub response: Option<Response>,
}

/// A preserved HTTP response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Response {
    pub status: u16,
    /// The media type, without parameters.
    pub content_type: String,
    pub body: String,
}

impl HealthResult {
    /// Returns whether the check passes, or `None` before its first result that counts.
    pub fn is_passing(&self) -> Option<bool> {
        (self.failures > 0 || self.first_success_ms.is_some()).then_some(self.failures == 0)
    }
}

impl Report {
    /// Returns the report with one entry for each check of `plan`.
    #[must_use]
    pub fn sized_for(mut self, plan: &Plan) -> Self {
        self.health.resize(plan.health.len(), HealthResult::default());
        self.readiness.resize(plan.readiness.len(), None);
        for check in &plan.ports {
            self.ports.entry(check.name.clone()).or_default();
        }
        self
    }

    /// Returns false if any health check fails, true if there are some and all pass, and otherwise `None`.
    pub fn is_healthy(&self) -> Option<bool> {
        if self.health.iter().any(|it| it.failures > 0) {
            return Some(false);
        }
        let all_pass = self.health.iter().all(|it| it.is_passing() == Some(true));
        (all_pass && !self.health.is_empty()).then_some(true)
    }

    /// Returns whether every readiness check has passed.
    pub fn is_ready(&self) -> bool {
        self.readiness.iter().all(|it| it.as_ref().is_some_and(|it| it.is_ready))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_is_healthy_only_if_all_checks_pass() {
        let pending = HealthResult::default;
        let passing = || HealthResult { first_success_ms: Some(1), ..pending() };
        let failing = || HealthResult { failures: 1, ..passing() };
        for (health, expected) in [
            (vec![], None),
            (vec![passing(), pending()], None),
            (vec![passing(), passing()], Some(true)),
            (vec![passing(), failing()], Some(false)),
            (vec![pending(), failing()], Some(false)),
        ] {
            let report = Report { health, ..Report::default() };
            assert_eq!(report.is_healthy(), expected, "{report:?}");
        }
    }
}
