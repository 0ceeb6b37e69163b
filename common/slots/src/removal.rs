//! The request to delete the sandboxes of all indexes of a removed job. If it is lost, they are garbage-collected by age.

use serde::{Deserialize, Serialize};

/// A job that was removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Removal {
    /// The job's name.
    pub job: String,
    /// The time of the removal. A run that is due from then on belongs to a new job of this name.
    pub at_ms: u64,
}

impl Removal {
    /// Returns whether a task id belongs to the job.
    pub fn covers(&self, task: &str) -> bool {
        let parts: Vec<&str> = task.split('~').collect();
        let ["ct", due, _, job, _] = parts[..] else { return false };
        job == self.job && due.parse::<u64>().is_ok_and(|due| due < self.at_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_jobs_and_later_runs_are_not_covered() {
        let removal = Removal { job: "a".into(), at_ms: 10 };
        let tasks = ["ct~9~0~a~1.0", "ct~10~0~a~1.0", "ct~9~0~ab~1.0", "a.instance-1"];
        assert_eq!(tasks.map(|task| removal.covers(task)), [true, false, false, false]);
    }
}
