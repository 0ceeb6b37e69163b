//! Services, jobs, faults and claims in the history.

use std::sync::Arc;

use history::exclusions::periods;
use history::log::{last_within, search_within};
use history::states::States;
use history::testing::{Step, written};
use history::workloads::{self, Selection};
use scheduler_core::model::{Fault, Scale, Spec};
use scheduler_core::services::Command;
use scheduler_core::testing::{Harness, job_spec, spec};
use scheduler_core::{EntryWriter, Record};
use statemachine::resources::Scalar;
use statemachine::{AgentId, Batch, LeaderSettings, TaskState, Time};
use tempfile::TempDir;

use crate::{Changes, Filter, Journal, Moment, WhyNot, what_if, why, why_not};

/// A cluster with the built-in scheduler, whose steps become journal entries one second apart.
pub(super) struct Recording {
    harness: Harness,
    steps: Vec<Step>,
}

impl Recording {
    pub(super) fn new() -> Self {
        let mut recording = Self { harness: Harness::new(&["cpus:2;mem:4096"]), steps: Vec::new() };
        recording.step(|_| ());
        recording
    }

    /// Runs a step, and returns its time.
    pub(super) fn step<T>(&mut self, step: impl FnOnce(&mut Harness) -> T) -> Time {
        let at = self.harness.host.world.now.after_ms(1000);
        self.harness.host.world.now = at;
        step(&mut self.harness);
        let (host, mut writer) = (&mut self.harness.host, EntryWriter::default());
        writer.begin(Record {
            cause: "Test".into(),
            principal: None,
            origin: None,
            events: Vec::new(),
        });
        host.events.drain(..).for_each(|event| writer.push(&event));
        let events = std::mem::take(&mut host.world.events);
        let record =
            statemachine::Record { cause: "Test".into(), principal: None, origin: None, events };
        let records: Vec<_> =
            (!record.events.is_empty()).then(|| record.write()).into_iter().collect();
        self.steps.push(Step::Entry(writer.finish(Batch::join(at, &records))));
        at
    }

    fn report(&mut self, message: Option<&str>) -> Time {
        self.step(|harness| {
            let at = harness.host.world.now;
            let fault =
                message.map(|it| Fault { cause: "DISK_FULL".into(), message: it.into(), at });
            let reported = fault.map(|it| (AgentId(0), Arc::new(it))).into_iter().collect();
            harness.commit(|scheduler, host| scheduler.record_health(host, &reported));
        })
    }

    pub(super) fn finish(self) -> (TempDir, Journal) {
        let dir = written(self.steps);
        let journal = Journal::open(dir.path()).expect("a journal");
        (dir, journal)
    }
}

fn verdict(journal: &Journal, at: Time) -> String {
    let asked = WhyNot { framework: "c-0000".into(), ..WhyNot::default() };
    let explanation = why_not(journal, &asked, Moment::Time(at), LeaderSettings::default());
    let agent = &explanation.expect("an explanation").roles[0].agents[0];
    format!("{}: {}", agent.verdict, agent.message)
}

#[test]
fn a_claim_and_its_eviction_are_explained() {
    let mut recording = Recording::new();
    let before = recording.step(|harness| {
        let framework = harness.host.world.framework(&["batch"]);
        harness.host.world.launch(framework, "victim", "cpus:1;mem:100");
        let command = Command::SetPreemptible { role: "batch".into(), priority: Some(0) };
        harness.request(&command).expect("accepted");
    });
    let mut urgent = Spec { priority: 10, ..spec(1) };
    Arc::make_mut(&mut urgent.needs).tasks[0].cpus = Scalar(1500);
    let claimed = recording.step(|harness| harness.deploy("api", urgent, Scale::Count(1)));
    let released = recording.step(|harness| {
        let victim = harness.cluster().tasks.values().find(|it| it.kill.is_some()).cloned();
        harness.report_task(&victim.expect("a victim"), TaskState::Killed, None);
    });
    let (_dir, journal) = recording.finish();
    assert!(
        verdict(&journal, claimed).starts_with("CLAIMED: the agent is claimed for service /api ")
    );
    for at in [before, released] {
        assert!(!verdict(&journal, at).starts_with("CLAIMED"), "{}", verdict(&journal, at));
    }
    let history = why(&journal, "victim", None, Moment::Now).expect("a history");
    let steps: Vec<_> = history.steps.iter().map(|it| &*it.what).collect();
    let eviction = steps.iter().position(|it| it.starts_with("Preempted by service /api"));
    assert_eq!(
        steps[eviction.expect("an eviction") + 1],
        "the master requested a kill to preempt it"
    );
    assert!(!steps.iter().any(|it| it.contains("its framework requested")), "{steps:?}");
}

#[test]
fn a_fault_applies_to_explanations_and_simulations_while_it_lasts() {
    let mut recording = Recording::new();
    let before = recording.step(|harness| harness.host.world.framework(&["batch"]));
    let failed = recording.report(Some("the disk is full"));
    let recovered = recording.report(None);
    recording.step(|harness| {
        let framework = statemachine::FrameworkId(0);
        harness.host.world.launch(framework, "t", "cpus:1;mem:100")
    });
    let (_dir, journal) = recording.finish();
    let verdicts = [before, failed, recovered].map(|at| verdict(&journal, at));
    let next = "NEXT: the next cycle offers it";
    assert_eq!(verdicts, [next, "UNHEALTHY: the agent cannot run tasks: the disk is full", next]);
    let found = periods(&journal, 0, u64::MAX - 1).expect("readable");
    let found: Vec<_> = found.iter().map(|it| (it.agent, it.from, it.until)).collect();
    assert_eq!(found, [(AgentId(0), Some(failed), Some(recovered))]);
    let period = (Moment::Time(failed.after_ms(1)), Moment::Now);
    let forecast = what_if(&journal, period, &Changes::default(), LeaderSettings::default())
        .expect("a forecast");
    let waits = forecast.would_have.waits;
    assert_eq!((waits.launched, waits.median_ms), (1, 999), "the task waits for the recovery");
}

#[test]
fn a_change_of_only_the_scheduler_has_its_own_time_and_author() {
    let mut recording = Recording::new();
    recording.step(|harness| harness.deploy("idle", spec(1), Scale::Count(0)));
    let before = recording.step(|harness| harness.define_job("backup", job_spec()));
    let deployed = recording.step(|harness| {
        harness.host.author = Some("ann".into());
        harness.deploy("idle", spec(2), Scale::Count(0))
    });
    let (_dir, journal) = recording.finish();
    let [before, after] =
        [before, deployed].map(|at| States::at(&journal, Moment::Time(at)).expect("a state"));
    assert_eq!((after.index, after.time), (before.index + 1, deployed));
    assert!(after.cluster.cluster.now < deployed, "the entry has no event of the cluster");
    let changes: Vec<_> =
        workloads::changes(&before, &after, true).iter().map(ToString::to_string).collect();
    let [change] = &changes[..] else { panic!("{changes:?}") };
    assert!(
        change.starts_with("~ service=/idle  version=") && change.contains("author=none → ann"),
        "{change}"
    );
}

#[test]
fn a_selection_includes_deployments_and_tasks_that_began_before_the_range() {
    let mut recording = Recording::new();
    for id in ["prod/web", "production"] {
        recording.step(|harness| harness.deploy(id, spec(1), Scale::Count(1)));
    }
    for id in ["prod/web", "production"] {
        recording.step(|harness| {
            let task = harness.instances(id)[0].tasks[0].id.clone();
            harness.report(&task, TaskState::Running, None);
        });
    }
    let (_dir, journal) = recording.finish();
    let (last, selection) = (journal.last().expect("entries"), Selection::new(["prod"], []));
    let log = search_within(&journal, last - 1..=last, &Filter::default(), &selection);
    let lines: Vec<_> = log.expect("a log").map(|it| it.expect("readable")).collect();
    assert!(lines.iter().all(|it| it.index == last - 1), "{lines:?}");
    for event in ["TaskUpdated", "InstanceReady", "DeploymentEnded"] {
        assert!(lines.iter().any(|it| it.event == event), "{event}: {lines:?}");
    }
    let (newest, _) =
        last_within(&journal, 0..=last, &Filter::default(), &selection, 1).expect("a log");
    assert_eq!(newest.back(), lines.last());
}
