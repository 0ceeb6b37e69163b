//! A job with parents runs once for each round in which all of them have succeeded.

use statemachine::TaskState::{Failed, Finished};

use super::AGENT;
use super::jobs::{after, end_all, job};
use super::runs::{repeat, start, start_without_input};
use crate::Event;
use crate::model::{JobSpec, Overlap, RunPolicy, Spec};
use crate::testing::{Harness, job_spec};

fn diamond() -> Harness {
    let mut harness = Harness::new(&[AGENT]);
    harness.define_job("root", job_spec());
    for name in ["slow", "fast"] {
        harness.define_job(name, JobSpec { overlap: Overlap::Queue, ..after(&["root"]) });
    }
    harness.define_job("merge", JobSpec { overlap: Overlap::Queue, ..after(&["slow", "fast"]) });
    harness
}

fn succeed(harness: &mut Harness, name: &str, parameters: &[(&str, &str)]) {
    harness.request_jobs(&start(name, parameters));
    end_all(harness, name, Finished);
}

/// Describes the round of each run of a job.
fn rounds(harness: &Harness, name: &str) -> Vec<String> {
    let round = |event: &Event| match event {
        Event::RunCreated { job, input: Some(it), .. } if **job == *name => {
            let values = it.round.parameters.values().map(|it| format!(" {it}"));
            Some(it.round.label() + &values.collect::<Vec<_>>().concat())
        }
        _ => None,
    };
    harness.host.events.iter().filter_map(round).collect()
}

#[test]
fn a_failure_does_not_mix_rounds_and_its_repeat_completes_the_round() {
    let mut harness = diamond();
    for (fast, before, then) in [(Failed, 0, 0), (Finished, 0, 1), (Finished, 1, 2)] {
        succeed(&mut harness, "root", &[]);
        end_all(&mut harness, "fast", fast);
        harness.restart_scheduler();
        assert_eq!(rounds(&harness, "merge").len(), before);
        end_all(&mut harness, "slow", Finished);
        assert_eq!(rounds(&harness, "merge").len(), then);
    }
    harness.request_jobs(&repeat("fast", 1));
    end_all(&mut harness, "fast", Finished);
    assert_eq!(rounds(&harness, "merge"), ["root:2", "root:3", "root:1"]);
}

#[test]
fn a_manual_run_joins_the_latest_round_and_no_later_one() {
    let mut harness = diamond();
    succeed(&mut harness, "fast", &[]);
    succeed(&mut harness, "root", &[]);
    end_all(&mut harness, "slow", Finished);
    end_all(&mut harness, "fast", Failed);
    assert_eq!(rounds(&harness, "merge"), [""; 0]);
    succeed(&mut harness, "fast", &[]);
    assert_eq!(rounds(&harness, "merge"), ["root:1"]);
}

#[test]
fn the_latest_result_of_an_independent_parent_stands_for_all() {
    let mut harness = Harness::new(&[AGENT]);
    harness.define_job("a", job_spec());
    harness.define_job("b", job_spec());
    harness.define_job("c", JobSpec { overlap: Overlap::Allow, ..after(&["a", "b"]) });
    for name in ["a", "a", "b", "b", "a"] {
        succeed(&mut harness, name, &[]);
    }
    assert_eq!(rounds(&harness, "c"), ["a:2,b:1", "a:3,b:2"]);
}

#[test]
fn a_busy_child_records_its_skips_but_skips_no_parameters() {
    for (default, expected, skips) in
        [(None, &["a:1", "a:4"][..], 2), (Some("x"), &["a:1 x", "a:2 x", "a:3 x", "a:4 x"][..], 0)]
    {
        let mut harness = Harness::new(&[AGENT]);
        let parameters = default.map(|it| ("DAY".into(), Some(it.into()))).into_iter().collect();
        let policy = RunPolicy { parameters, ..RunPolicy::default() };
        harness.define_job("a", JobSpec { policy, ..job_spec() });
        harness.define_job("b", after(&["a"]));
        for _ in 0..4 {
            succeed(&mut harness, "a", &[]);
        }
        end_all(&mut harness, "b", Finished);
        assert_eq!(rounds(&harness, "b"), expected);
        assert_eq!(job(&harness, "b").totals.overlaps, skips);
    }
}

#[test]
fn runs_without_an_input_complete_a_round_of_their_own() {
    let mut harness = diamond();
    for name in ["slow", "fast"] {
        start_without_input(&mut harness, name);
    }
    end_all(&mut harness, "slow", Finished);
    end_all(&mut harness, "fast", Finished);
    succeed(&mut harness, "root", &[]);
    end_all(&mut harness, "fast", Finished);
    end_all(&mut harness, "slow", Finished);
    assert_eq!(rounds(&harness, "merge"), ["", "root:1"]);
}

#[test]
fn the_parameters_of_a_confined_job_reach_only_confined_jobs_of_its_namespace() {
    let declaring = |is_confined, job: JobSpec| JobSpec {
        task: Spec { is_confined, ..Spec::clone(&job.task) }.into(),
        policy: RunPolicy {
            parameters: [("P".into(), Some("default".into()))].into(),
            ..RunPolicy::default()
        },
        ..job
    };
    let mut harness = Harness::new(&[AGENT]);
    harness.define_job("bio.root", declaring(true, job_spec()));
    let children =
        [("bio.a", true, "given"), ("bio.b", false, "default"), ("lab.c", true, "default")];
    for (name, is_confined, _) in children {
        harness.define_job(name, declaring(is_confined, after(&["bio.root"])));
    }
    succeed(&mut harness, "bio.root", &[("P", "given")]);
    for (name, _, value) in children {
        assert_eq!(rounds(&harness, name), [format!("bio.root:1 {value}")]);
    }
}

#[test]
fn a_run_executes_with_all_inherited_parameters_or_fails() {
    for (count, executes) in [(15, true), (16, false), (17, false)] {
        let mut harness = Harness::new(&[AGENT]);
        harness.checks_snapshots = false;
        let parents: Vec<String> = (0..count).map(|number| format!("p{number}")).collect();
        for name in &parents {
            let parameters = [(name.as_str().into(), Some("x".repeat(16_000).into()))].into();
            let policy = RunPolicy { parameters, ..RunPolicy::default() };
            harness.define_job(name, JobSpec { policy, ..job_spec() });
        }
        harness.define_job("merge", after(&Vec::from_iter(parents.iter().map(String::as_str))));
        for name in &parents {
            succeed(&mut harness, name, &[]);
        }
        let run = job(&harness, "merge").run(1).expect("the round has started a run");
        let is_complete = run.round().expect("a round").parameters.len() == count;
        assert_eq!(is_complete, count < 17);
        assert_eq!(harness.job_tasks("merge").len(), usize::from(executes), "{count}");
        let has_failed = format!("{:?}", harness.host.events).contains("exceed 240 KiB");
        assert_eq!(has_failed, !executes, "{count}");
    }
}
