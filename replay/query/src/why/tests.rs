//! Tests of task histories.

use bytes::Bytes;
use history::journal::Journal;
use history::moment::Moment;
use history::testing::{Step, Tape, with_gap, written_with};
use statemachine::agent::{Cause, Disconnect, DrainAgent};
use statemachine::framework::Teardown;
use statemachine::offer::{Accept, Decline, Operation};
use statemachine::task::{ExecutorSpec, GroupSpec, Kill};
use statemachine::testing::{World, command_task, resources};
use statemachine::{AgentId, FrameworkId, TaskState};

use super::{TaskHistory, WhyError, why};
use crate::WhyNot;

/// Records a framework that declines offers, one of which fits, and then launches task `t`.
fn launched() -> (Tape, FrameworkId) {
    let mut tape = Tape::new();
    let framework = tape.step("Subscribe", |world| world.framework(&["eng"]));
    tape.step("RegisterAgent", |world| world.agent("cpus:0.5;mem:64"));
    decline(&mut tape, framework);
    tape.step("RegisterAgent", |world| world.agent("cpus:4;mem:512"));
    decline(&mut tape, framework);
    tape.step("Allocate", World::allocate);
    launch(&mut tape, framework, "cpus:1;mem:32");
    (tape, framework)
}

fn decline(tape: &mut Tape, framework: FrameworkId) {
    tape.step("Allocate", World::allocate);
    let offers = tape.world.offers(framework);
    let decline = Decline { framework, offers, refuse_seconds: Some(0.0) };
    tape.step("Decline", |world| world.must(decline));
}

/// Launches `t` on the larger agent.
fn launch(tape: &mut Tape, framework: FrameworkId, needs: &str) {
    let offers = tape.world.offers(framework).into_iter();
    let agent = |offer| (tape.world.state.offers[&offer].agent, offer);
    let (agent, offer) = offers.map(agent).max().expect("an offer");
    let launch = Accept {
        framework,
        offers: vec![tape.world.reference(offer)],
        operations: vec![Operation::Launch(vec![command_task("t", agent, needs)])],
        refuse_seconds: Some(0.0),
    };
    tape.step("Accept", |world| world.must(launch));
}

fn report(tape: &mut Tape, framework: FrameworkId, state: TaskState, number: u8) {
    let update =
        |world: &mut World| world.update(framework, "t", state, number).expect("a valid update");
    tape.step("Update", update);
    tape.step("Acknowledge", |world| world.acknowledge(framework, "t", number));
}

fn explained(tape: Tape) -> TaskHistory {
    let dir = tape.written();
    let journal = Journal::open(dir.path()).expect("a journal");
    why(&journal, "t", None, Moment::Now).expect("it was launched")
}

#[test]
fn history_covers_the_offer_to_the_last_acknowledgement() {
    let (mut tape, framework) = launched();
    report(&mut tape, framework, TaskState::Running, 1);
    report(&mut tape, framework, TaskState::Finished, 2);
    tape.step("RegisterAgent", |world| world.disconnect(AgentId(1)));
    let history = explained(tape);
    let steps: Vec<_> = history.steps.iter().map(|step| (&*step.what, step.after_ms)).collect();
    let offered = &*history.steps[0].what;
    assert!(offered.ends_with(": cpus:4;mem:512"), "{offered}");
    let expected = [
        (offered, None),
        ("its framework accepted the offer; launched on c-S1", Some(10)),
        ("TASK_RUNNING from the master (REASON_COMMAND_EXECUTOR_FAILED): reported", Some(10)),
        ("its framework acknowledged TASK_RUNNING", Some(10)),
        ("TASK_FINISHED from the master (REASON_COMMAND_EXECUTOR_FAILED): reported", Some(10)),
        ("its framework acknowledged TASK_FINISHED", Some(10)),
    ];
    assert_eq!(steps, expected);
    assert_eq!(
        history.ending,
        "TASK_FINISHED after 30ms, because it completed successfully: reported"
    );
    let before = history.before.as_ref().expect("its launch is in the history");
    let found = (before.declined, before.declined_lately, before.declined_with_room);
    assert_eq!(found, (3, 3, 1), "{before:?}");
    assert_eq!(history.agent_id.as_deref(), Some("c-S1"));
}

/// Checks the outcome of a running task after `step`.
fn check(step: impl FnOnce(&mut Tape, FrameworkId), ending: &str) {
    let (mut tape, framework) = launched();
    report(&mut tape, framework, TaskState::Running, 1);
    step(&mut tape, framework);
    assert_eq!(explained(tape).ending, ending);
}

#[test]
fn outcome_names_its_cause() {
    check(|_, _| {}, "TASK_RUNNING at the newest entry, 20ms after it was accepted");
    let kill = |tape: &mut Tape, framework| {
        let kill = Kill { framework, task: "t".into(), agent: None, policy: Bytes::new() };
        tape.step_by("ops", "Kill", |world| _ = world.must(kill));
        report(tape, framework, TaskState::Killed, 2);
    };
    check(kill, "TASK_KILLED after 40ms, because its framework requested a kill at 14: reported");
    let drain = |tape: &mut Tape, framework| {
        let drain = DrainAgent { agent: AgentId(1), max_grace_ns: None, mark_gone: false };
        tape.step("DrainAgent", |world| world.must(drain));
        report(tape, framework, TaskState::Killed, 2);
    };
    check(drain, "TASK_KILLED after 40ms, because its agent was drained at 14: reported");
    let teardown = |tape: &mut Tape, framework| {
        tape.step("Teardown", |world| world.must(Teardown { framework }));
    };
    check(teardown, "TASK_KILLED after 30ms, because its framework was removed at 14");
}

/// The default executor kills the whole group when one task fails.
#[test]
fn task_killed_with_its_group_names_the_failed_task() {
    let mut tape = Tape::new();
    let framework = tape.step("Subscribe", |world| world.framework(&["eng"]));
    let agent = tape.step("RegisterAgent", |world| world.agent("cpus:4;mem:512"));
    let payload = Bytes::new();
    let executor = ExecutorSpec { id: "x".into(), resources: resources("cpus:1;mem:32"), payload };
    let tasks = ["t", "u", "v"].map(|id| command_task(id, agent, "cpus:1;mem:32")).into();
    let group = Operation::LaunchGroup(GroupSpec { executor, tasks, fault: None });
    tape.step("Accept", |world| world.operate(framework, vec![group]));
    for (task, state) in
        [("v", TaskState::Finished), ("u", TaskState::Failed), ("t", TaskState::Killed)]
    {
        tape.step("Update", |world| {
            world.update(framework, task, state, 1).expect("a valid update")
        });
    }
    let history = explained(tape);
    let [.., failed, _] = &history.steps[..] else { panic!("no steps: {history}") };
    assert_eq!(failed.what, "u of its group failed: reported");
    let index = failed.index.expect("in the history");
    let expected =
        format!("TASK_KILLED after 30ms, because u of its group failed at {index}: reported");
    assert_eq!(history.ending, expected);
}

#[test]
fn reconnect_deadline_is_shown_only_if_time_remains() {
    for (cause, expected) in [
        (Cause::Closed, "its agent disconnected; it has 10m to reconnect"),
        (Cause::Silent, "its agent disconnected"),
    ] {
        let (mut tape, _) = launched();
        tape.step("DisconnectAgent", |world| {
            let agent = AgentId(1);
            let session = world.state.agents[&agent].session().expect("connected");
            world.must(Disconnect { agent, session, cause })
        });
        let history = explained(tape);
        assert!(history.steps.iter().any(|step| step.what == expected), "{history}");
    }
}

#[test]
fn rejected_task_gives_the_validation_error() {
    let mut tape = Tape::new();
    let framework = tape.step("Subscribe", |world| world.framework(&["eng"]));
    tape.step("RegisterAgent", |world| world.agent("cpus:1;mem:64"));
    tape.step("Allocate", World::allocate);
    launch(&mut tape, framework, "cpus:2;mem:32");
    let history = explained(tape);
    assert!(
        history.ending.starts_with("TASK_ERROR after 0s, because it is invalid: Total"),
        "{history}"
    );
}

/// The launch is pruned, but a snapshot still contains the task.
#[test]
fn history_with_a_pruned_launch_comes_from_a_snapshot() {
    let (mut tape, framework) = launched();
    report(&mut tape, framework, TaskState::Running, 1);
    for _ in 0..40 {
        tape.step("RegisterAgent", |world| world.agent("cpus:1;mem:64"));
    }
    let before = tape.batches().len();
    report(&mut tape, framework, TaskState::Finished, 2);
    let mut steps: Vec<_> = tape.batches().into_iter().map(Step::Batch).collect();
    steps.insert(before, Step::Snapshot);
    let dir = written_with(steps, |config| {
        config.segment_bytes = 1 << 10;
        config.retention.max_bytes = Some(1);
    });
    let journal = Journal::open(dir.path()).expect("a journal");
    let history = why(&journal, "t", None, Moment::Now).expect("still known");
    assert_eq!(history.before, None);
    let steps: Vec<_> = history.steps.iter().map(|it| (it.index.is_some(), &*it.what)).collect();
    let expected = [
        (false, "it was launched on c-S1"),
        (false, "TASK_RUNNING from the master (REASON_COMMAND_EXECUTOR_FAILED): reported"),
        (true, "TASK_FINISHED from the master (REASON_COMMAND_EXECUTOR_FAILED): reported"),
        (true, "its framework acknowledged TASK_FINISHED"),
    ];
    assert_eq!(steps, expected, "{history}");
    assert!(history.ending.starts_with("TASK_FINISHED after "), "{history}");
    let error = why(&journal, "tt", None, Moment::Now).expect_err("no such task").to_string();
    assert!(error.contains("did you mean t?"), "{error}");
    let asked = WhyNot::of_task(&journal, "t", None).expect("still known");
    assert_eq!((&*asked.framework, asked.role.as_deref()), ("c-0000", Some("eng")));
    assert_eq!(asked.needs.len(), 2, "what it uses");
    WhyNot::of_task(&journal, "tt", None).expect_err("no such task");
}

/// The state after a gap may have what the archive lacks.
#[test]
fn history_continues_after_a_gap() {
    let agents = |tape: &mut Tape, count| {
        for _ in 0..count {
            tape.step("RegisterAgent", |world| world.agent("cpus:1;mem:64"));
        }
    };
    let (mut tape, framework) = launched();
    report(&mut tape, framework, TaskState::Running, 1);
    agents(&mut tape, 20);
    let start = tape.batches().len() as u64;
    let kill = Kill { framework, task: "t".into(), agent: None, policy: Bytes::new() };
    tape.step("Kill", |world| _ = world.must(kill));
    report(&mut tape, framework, TaskState::Killed, 2);
    let end = tape.batches().len() as u64;
    agents(&mut tape, 60);

    let (dir, journal) = with_gap(&tape.batches(), start..end);
    let (first, last) = journal.gaps().next().expect("a gap");
    let ending = |journal: &Journal| why(journal, "t", None, Moment::Now).expect("known").ending;
    let explained = ending(&journal);
    assert!(explained.starts_with("TASK_KILLED after "), "{explained}");
    assert!(explained.ends_with("because its framework requested a kill: reported"), "{explained}");

    // Without that state, the outcome is unknown.
    let archive = dir.path().join("archive");
    for dir in [dir.path(), &archive] {
        let name = format!("snapshot-{last:020}-");
        for file in std::fs::read_dir(dir).expect("readable") {
            let path = file.expect("readable").path();
            if path.file_name().is_some_and(|it| it.to_string_lossy().starts_with(&name)) {
                std::fs::remove_file(path).expect("removed");
            }
        }
    }
    let journal = Journal::open_with(dir.path(), &[archive]).expect("a journal");
    let expected = format!(
        "TASK_RUNNING before entries {first} to {last}, which are missing: the outcome is \
         unknown"
    );
    assert_eq!(ending(&journal), expected);
}

/// Only the state after the gap records the launch.
#[test]
fn task_launched_in_a_gap_is_found() {
    let mut tape = Tape::new();
    let framework = tape.step("Subscribe", |world| world.framework(&["eng"]));
    for _ in 0..20 {
        tape.step("RegisterAgent", |world| world.agent("cpus:1;mem:64"));
    }
    tape.step("Allocate", World::allocate);
    let start = tape.batches().len() as u64;
    launch(&mut tape, framework, "cpus:1;mem:32");
    for _ in 0..60 {
        tape.step("RegisterAgent", |world| world.agent("cpus:1;mem:64"));
    }
    let (_dir, journal) = with_gap(&tape.batches(), start..start + 1);
    let (first, last) = journal.gaps().next().expect("a gap");
    let history = why(&journal, "t", None, Moment::Index(last + 1)).expect("known since");
    assert_eq!((history.before, &*history.steps[0].what), (None, "it was launched on c-S19"));
    why(&journal, "t", None, Moment::Index(first - 1)).expect_err("not launched yet");
}

#[test]
fn ambiguous_and_unknown_tasks_are_rejected() {
    let (mut tape, _) = launched();
    let other = tape.step("Subscribe", |world| world.framework(&["other"]));
    tape.step("Allocate", World::allocate);
    launch(&mut tape, other, "cpus:1;mem:32");
    let dir = tape.written();
    let journal = Journal::open(dir.path()).expect("a journal");
    let ask = |task: &str, framework| why(&journal, task, framework, Moment::Now);
    let error = ask("t", None).expect_err("two frameworks").to_string();
    let expected = "task id 't' is ambiguous: pass --framework with one of c-0000, c-0001";
    assert_eq!(error, expected);
    assert_eq!(ask("t", Some("0001")).expect("one").framework_id, "c-0001");
    let error = ask("tt", None).expect_err("no such task");
    assert!(matches!(error, WhyError::Unknown(_)), "{error}");
    let error = ask("t", Some("c-0002")).expect_err("no such framework").to_string();
    let expected = "unknown framework 'c-0002' for task 't'; did you mean c-0000 or c-0001?";
    assert_eq!(error, expected);
}
