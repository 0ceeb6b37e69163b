//! The cause of a task's end follows from the codes of its update, whatever the message says.

use std::sync::Arc;

use statemachine::task::Update;
use statemachine::{Reason, Source, Status, TaskId, TaskState, UpdateId};

use super::{AGENT, decoded};
use crate::model::{AttemptEnd, EndCause, Failure, KnownCause, Scale, Verdict};
use crate::testing::{Harness, path, spec};

/// The source, reason and message of a failure, as agents report them.
const UPDATES: [(Source, Option<Reason>, &str, EndCause); 4] = [
    (Source::Executor, None, "Command exited with status 1", EndCause::Exited),
    (
        Source::Agent,
        Some(Reason(8)),
        "Memory limit exceeded: Requested: 32MB",
        EndCause::OutOfMemory,
    ),
    (
        Source::Agent,
        Some(Reason(12)),
        "The host rebooted, or the agent's runtime directory changed",
        EndCause::Lost,
    ),
    (Source::Agent, Some(Reason(21)), "Failed to launch container: no image", EndCause::Other),
];

fn fail(source: Source, reason: Option<Reason>, message: &str) -> Arc<Failure> {
    let mut harness = Harness::new(&[AGENT]);
    harness.deploy("web", spec(1), Scale::Count(1));
    harness.run(2, |_| ());
    let id: TaskId = harness.instances("web")[0].tasks[0].id.clone();
    let (cluster, state) = (harness.cluster(), TaskState::Failed);
    let task = harness.state().task(cluster, &id).expect("it is launched");
    let base = Status::by_master(state, Reason(0), message, harness.host.world.now);
    let update = Update {
        agent: task.agent,
        session: cluster.agents[&task.agent].session().unwrap_or_default(),
        framework: cluster.frameworks[&task.key.framework].wire_id.clone(),
        task: id,
        executor: None,
        status: Arc::new(Status { source, reason, update: Some(UpdateId([1; 16])), ..base }),
        latest: state,
    };
    harness.call(update);
    harness.state().services[&path("web")].last_failure.clone().expect("a failure")
}

#[test]
fn no_message_changes_the_stored_cause() {
    for (source, reason, _, expected) in UPDATES {
        for (_, _, message, _) in UPDATES {
            assert_eq!(fail(source, reason, message).cause(), expected, "{message}");
        }
    }
}

#[test]
fn a_record_without_a_cause_has_it_in_the_message() {
    for (source, reason, message, expected) in UPDATES {
        let failure = Failure {
            cause: KnownCause::default(),
            ..Failure::clone(&fail(source, reason, message))
        };
        let end = AttemptEnd::new(failure.at, failure.state, message.into(), Verdict::Failed);
        assert_eq!(
            [decoded(&failure).cause, decoded(&end).cause],
            [KnownCause::Implied(expected); 2]
        );
    }
}
