//! Measured memory, bandwidth, a launch hook and loans work across a failover.

use proptests::client::job_owner::SPARE_PICKS;
use proptests::{Action, JobChange, Plan, ProjectChange, Shape, Step, run};

#[test]
fn jobs_share_hosts_with_a_measured_service() {
    let project = |change| Action::ChangeProject { change };
    let steps = [
        (5_000, project(ProjectChange::UpMetered(3))),
        (5_000, project(ProjectChange::RunMetered(0))),
        (0, project(ProjectChange::RunMetered(1))),
        (0, Action::ChangeJob { pick: SPARE_PICKS, change: JobChange::Run }),
        (2_000, Action::CrashMasters { down_ms: 100 }),
    ];
    let steps = steps.map(|(after_ms, action)| Step { after_ms, action }).into();
    let outcome = run(
        &Plan { seed: 1, shape: Shape { masters: 1, agents: 2, schedulers: 1, tasks: 2 }, steps },
        None,
        true,
    );
    assert_eq!(outcome.violation, None);
    for text in ["OveruseMeasured", "TaskBorrowed", "~bulk~1.11", "~upload~1.11"] {
        assert!(outcome.trace.iter().any(|line| line.contains(text)), "no {text}");
    }
}
