//! Writes, reads and validates plan files.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use super::{Plan, Shape};

/// The maximum number of actions in a plan.
pub const STEPS_MAX: usize = 10_000;
/// The maximum duration of a plan and of any action in it: a day of virtual time.
const TIME_MAX_MS: u64 = 86_400_000;

/// Why a plan file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum PlanError {
    /// It cannot be read or written.
    #[error("cannot access plan {0}")]
    Access(PathBuf, #[source] io::Error),
    /// It is not a plan in JSON.
    #[error("{0} is not a plan")]
    Malformed(PathBuf, #[source] serde_json::Error),
    /// It describes something that cannot be simulated.
    #[error("plan {0} has {1}")]
    Invalid(PathBuf, &'static str),
}

impl Plan {
    /// Reads a plan.
    pub fn read(path: &Path) -> Result<Self, PlanError> {
        let bytes = fs::read(path).map_err(|error| PlanError::Access(path.into(), error))?;
        let plan: Self = serde_json::from_slice(&bytes)
            .map_err(|error| PlanError::Malformed(path.into(), error))?;
        match plan.validation_error() {
            None => Ok(plan),
            Some(validation_error) => Err(PlanError::Invalid(path.into(), validation_error)),
        }
    }

    /// Writes the plan in the format that [`Plan::read`] reads.
    pub fn write(&self, path: &Path) -> Result<(), PlanError> {
        let access = |error| PlanError::Access(path.into(), error);
        let text = serde_json::to_string_pretty(self).map_err(io::Error::from).map_err(access)?;
        fs::write(path, text + "\n").map_err(access)
    }

    fn validation_error(&self) -> Option<&'static str> {
        match self.shape {
            Shape { masters: 1 | 3 | 5, agents: 1..=50, schedulers: 1..=50, tasks: 0..=1000 } => {
                let waits = self.steps.iter().map(|step| step.after_ms);
                let is_long = waits.fold(0, u64::saturating_add) > TIME_MAX_MS
                    || self.steps.iter().any(|step| step.action.longest_ms() > TIME_MAX_MS);
                match self.steps.len() {
                    0..=STEPS_MAX => is_long.then_some("more than a day of virtual time"),
                    _ => Some("too many steps"),
                }
            }
            Shape { masters: 1 | 3 | 5, .. } => Some("no agents or schedulers, or too many"),
            Shape { .. } => Some("a number of masters other than 1, 3 or 5"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHAPE: Shape = Shape { masters: 3, agents: 3, schedulers: 3, tasks: 5 };

    #[test]
    fn a_plan_survives_a_round_trip() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let path = folder.path().join("plan.json");
        let plan = Plan::generate(7, SHAPE);
        plan.write(&path).expect("written");
        assert_eq!(Plan::read(&path).expect("read"), plan);
    }

    fn check_rejected(text: &str, want: &str) {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let path = folder.path().join("plan.json");
        fs::write(&path, text).expect("written");
        let error = Plan::read(&path).expect_err("no plan");
        assert!(error.to_string().contains(want), "{error}");
    }

    #[test]
    fn invalid_plans_are_rejected_with_a_reason() {
        check_rejected("{", "is not a plan");
        let mut plan = Plan::generate(1, Shape { masters: 2, ..SHAPE });
        check_rejected(&serde_json::to_string(&plan).expect("json"), "number of masters");
        plan.shape = Shape { agents: 0, ..SHAPE };
        check_rejected(&serde_json::to_string(&plan).expect("json"), "no agents");
        plan.shape = SHAPE;
        plan.steps[0].after_ms = u64::MAX;
        check_rejected(&serde_json::to_string(&plan).expect("json"), "more than a day");
        let step =
            r#"{"after_ms":1,"action":{"CrashMaster":{"pick":1,"down_ms":18446744073709551615}}}"#;
        let shape = r#""shape":{"masters":3,"agents":1,"schedulers":1,"tasks":1}"#;
        check_rejected(&format!(r#"{{"seed":1,{shape},"steps":[{step}]}}"#), "more than a day");
        check_rejected(&format!(r#"{{"seed":1,{shape},"steps":[],"step":[]}}"#), "is not a plan");
        let step = r#"{"after_ms":1,"action":{"CrashMaster":{"pick":1,"down_ms":1,"for_ms":1}}}"#;
        check_rejected(&format!(r#"{{"seed":1,{shape},"steps":[{step}]}}"#), "is not a plan");
        let missing = Plan::read(Path::new("/nonexistent/plan")).expect_err("missing");
        assert!(missing.to_string().contains("/nonexistent/plan"), "{missing}");
    }
}
