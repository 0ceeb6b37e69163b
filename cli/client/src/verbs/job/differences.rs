//! What behaves differently from Chronos, for `job import`.

use serde_json::Value;

use crate::verbs::definitions::{Difference, describe, items, text};

const JOBS: &[Difference] = &[
    Difference {
        applies: |_| true,
        text: "counters and history start empty, and task ids end with the run, not the arguments",
    },
    Difference {
        applies: |it| !text(&it["owner"]).is_empty(),
        text: "the owner gets no notification of failures; use the alert rules",
    },
    Difference {
        applies: |it| it["retries"] != 0,
        text: "every run gets its retries, also after a failed run",
    },
    Difference {
        applies: |it| is_scheduled(it) && it["concurrent"] != true && it["epsilon"].is_null(),
        text: "a slot during an earlier run is skipped, not run afterwards; see mesolith.overlap",
    },
    Difference {
        applies: |it| !items(&it["parents"]).is_empty() && it["concurrent"] != true,
        text: "if the parents succeed during a run, another run follows it",
    },
    Difference {
        applies: is_scheduled,
        text: "CHRONOS_JOB_RUN_TIME is the time of the slot, and slots that are missed or skipped \
               use up repetitions",
    },
    Difference {
        applies: |it| it["shell"] == false && !items(&it["arguments"]).is_empty(),
        text: "without a shell, the arguments are not also appended to the command's name",
    },
    Difference {
        applies: |it| it["highPriority"] == true,
        text: "highPriority also evicts the tasks of roles that are marked as preemptible",
    },
    Difference {
        applies: |it| it["container"]["type"] == "MESOS" && it["container"]["network"] == "BRIDGE",
        text: "a MESOS container joins the network BRIDGE, which Chronos ignores",
    },
    Difference {
        applies: |it| !items(&it["constraints"]).is_empty(),
        text: "constraints see a numeric attribute as 1, not 1.0, and a set as one text such as {a,b}",
    },
];

/// Describes the differences of the jobs in a listing of Chronos.
pub(super) fn of_import(jobs: &[Value]) -> Vec<String> {
    describe(JOBS, jobs, "name")
}

fn is_scheduled(job: &Value) -> bool {
    text(&job["schedule"]).starts_with('R') && !text(&job["schedule"]).starts_with("R0/")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_difference_names_the_jobs_that_have_it() {
        let jobs = [
            json!({"name": "a", "retries": 0, "owner": "", "schedule": "R0//P1D"}),
            json!({"name": "b", "retries": 0, "owner": "ops@example.com", "parents": ["a"], "concurrent": true}),
        ];
        let lines = of_import(&jobs);
        assert!(lines.len() == 2 && lines[0].ends_with("(all 2)"), "{lines:?}");
        assert!(lines[1].contains("notification") && lines[1].ends_with("(b)"), "{lines:?}");
    }
}
