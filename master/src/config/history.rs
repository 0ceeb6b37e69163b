//! Retention flags for completed frameworks and tasks.

use std::time::Duration;

use protocol::duration_text;
use statemachine::Retention;

use super::milliseconds;

/// Retention flags for completed frameworks and tasks. The leader's values apply, and followers prune with it.
#[derive(Clone, Debug, clap::Args, serde::Serialize)]
pub struct HistoryFlags {
    /// Maximum number of completed frameworks to retain
    #[arg(
        long,
        help_heading = "Completed frameworks and tasks",
        alias = "max_completed_frameworks",
        env = "MESOLITH_MAX_COMPLETED_FRAMEWORKS",
        default_value_t = 50
    )]
    pub max_completed_frameworks: u32,
    /// Maximum number of completed tasks to retain per framework
    #[arg(
        long,
        help_heading = "Completed frameworks and tasks",
        alias = "max_completed_tasks_per_framework",
        env = "MESOLITH_MAX_COMPLETED_TASKS_PER_FRAMEWORK",
        default_value_t = 1000
    )]
    pub max_completed_tasks_per_framework: u32,
    /// How long a completed framework and its tasks are retained. Default: no age limit
    #[arg(long, help_heading = "Completed frameworks and tasks",
          alias = "max_completed_framework_age", env = "MESOLITH_MAX_COMPLETED_FRAMEWORK_AGE",
          value_parser = duration_text::parse)]
    pub max_completed_framework_age: Option<Duration>,
    /// How long a completed task is retained. Default: no age limit
    #[arg(long, help_heading = "Completed frameworks and tasks", alias = "max_completed_task_age", env = "MESOLITH_MAX_COMPLETED_TASK_AGE",
          value_parser = duration_text::parse)]
    pub max_completed_task_age: Option<Duration>,
}

impl HistoryFlags {
    /// Returns the retention policy of the state.
    pub(super) fn retention(&self) -> Retention {
        Retention {
            completed_frameworks: self.max_completed_frameworks,
            completed_tasks_per_framework: self.max_completed_tasks_per_framework,
            completed_framework_age_ms: self.max_completed_framework_age.map(milliseconds),
            completed_task_age_ms: self.max_completed_task_age.map(milliseconds),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::parse;
    use super::*;

    #[test]
    fn default_retention_matches_mesos() {
        let retention = parse(&[]).expect("flags").settings().retention;
        assert_eq!(retention, Retention::default());
    }

    #[test]
    fn retention_is_limited_by_count_and_age() {
        let config =
            parse(&["--max_completed_tasks_per_framework=7", "--max-completed-task-age=1days"]);
        let config = config.expect("flags");
        let expected = Retention {
            completed_tasks_per_framework: 7,
            completed_task_age_ms: Some(86_400_000),
            ..Retention::default()
        };
        assert_eq!(config.settings().retention, expected);
        let listed = protocol_server::listing::list(&config);
        assert_eq!(listed["max_completed_task_age"], "1days");
    }
}
