//! Tests of forecasts for two roles whose demand exceeds capacity.

use std::path::Path;
use std::sync::OnceLock;

use history::journal::Journal;
use history::moment::Moment;
use history::testing::{Tape, with_gap};
use statemachine::agent::{Register, TaskReport};
use statemachine::offer::{Accept, Decline, Offer, Operation};
use statemachine::resources::Name;
use statemachine::testing::{World, command_task, resources};
use statemachine::{FrameworkId, LeaderSettings, OfferId, TaskState};
use tempfile::TempDir;

use super::{Changes, Forecast, what_if};
use query::amounts;

/// The number of recorded steps.
const STEPS: usize = 300;
/// A task's duration, in steps.
const LENGTH: usize = 40;
/// The steps between a framework's new tasks. Demand slightly exceeds the agents' capacity.
const EVERY: usize = 8;

/// A framework that adds a pending task every few steps, and launches every one that fits.
struct Client {
    framework: FrameworkId,
    wanted: usize,
    launched: usize,
    /// The end step and id of each running task.
    running: Vec<(usize, String)>,
}

impl Client {
    fn new(tape: &mut Tape, role: &str) -> Self {
        let framework = tape.step("Subscribe", |world| world.framework(&[role]));
        Self { framework, wanted: 0, launched: 0, running: Vec::new() }
    }

    fn step(&mut self, tape: &mut Tape, step: usize) {
        self.wanted += usize::from(step.is_multiple_of(EVERY));
        let framework = self.framework;
        for (_, task) in self.running.extract_if(.., |(end, _)| *end <= step) {
            tape.step("Update", |world| {
                world.update(framework, &task, TaskState::Finished, 1).expect("a valid update");
                world.acknowledge(framework, &task, 1);
            });
        }
        for offer in tape.world.offers(framework) {
            self.answer(tape, step, offer);
        }
    }

    fn answer(&mut self, tape: &mut Tape, step: usize, offer: OfferId) {
        let (framework, refuse_seconds) = (self.framework, Some(0.0));
        let Offer { agent, resources, .. } = Offer::clone(&tape.world.state.offers[&offer]);
        let free_cpus = resources.scalar(&Name::Cpus).0 as usize / 1000;
        let count = free_cpus.min(self.wanted);
        let tasks: Vec<_> = (self.launched..).take(count).map(|it| format!("t{it}")).collect();
        (self.wanted, self.launched) = (self.wanted - count, self.launched + count);
        if tasks.is_empty() {
            let decline = Decline { framework, offers: vec![offer], refuse_seconds };
            tape.step("Decline", |world| world.must(decline));
            return;
        }
        let spec = |task: &String| command_task(task, agent, "cpus:1;mem:64");
        let operations = vec![Operation::Launch(tasks.iter().map(spec).collect())];
        let offers = vec![tape.world.reference(offer)];
        let accept = Accept { framework, offers, operations, refuse_seconds };
        tape.step("Accept", |world| world.must(accept));
        self.running.extend(tasks.into_iter().map(|task| (step + LENGTH, task)));
    }
}

/// Records the scenario once.
fn recorded() -> &'static Path {
    static DIR: OnceLock<TempDir> = OnceLock::new();
    let dir = DIR.get_or_init(|| {
        let mut tape = Tape::new();
        for _ in 0..2 {
            tape.step("RegisterAgent", |world| world.agent("cpus:4;mem:4096"));
        }
        let mut clients = ["a", "b"].map(|role| Client::new(&mut tape, role));
        for step in 0..STEPS {
            tape.step("Allocate", World::allocate);
            for client in &mut clients {
                client.step(&mut tape, step);
            }
        }
        tape.written()
    });
    dir.path()
}

fn forecast(changes: &Changes) -> Forecast {
    let journal = Journal::open(recorded()).expect("a journal");
    let span = (Moment::Index(5), Moment::Now);
    what_if(&journal, span, changes, LeaderSettings::default()).expect("a forecast")
}

#[test]
fn period_starts_at_the_first_batch() {
    let journal = Journal::open(recorded()).expect("a journal");
    let from = |from| {
        let changes = Changes::default();
        what_if(&journal, (from, Moment::Now), &changes, LeaderSettings::default())
            .expect("a forecast")
    };
    let all = from(Moment::Index(0));
    assert_eq!(all.from, "1970-01-01T00:16:40.000Z");
    assert!(share(&all.happened, "a") > 0.3, "{all}");
    assert_eq!(from(Moment::beginning("1970-01-01").expect("a day")), all);
}

/// The demand inside a gap and its outcome are unknown.
#[test]
fn period_starts_after_a_gap() {
    let (_dir, journal) = with_gap(&Tape::of_agents().batches(), 20..22);
    let (first, last) = journal.gaps().next().expect("a gap");
    let forecast = |from, to| {
        let span = (Moment::Index(from), Moment::Index(to));
        what_if(&journal, span, &Changes::default(), LeaderSettings::default()).map(|it| it.entries)
    };
    let end = journal.last().expect("entries");
    let (begin, all) = forecast(0, end).expect("a forecast");
    assert!(begin > last && begin <= last + 2 && all == end, "{begin} to {all}");
    assert_eq!(forecast(3, first - 1).expect("all before it"), (4, first - 1));
    forecast(3, last).expect_err("the end is in the gap");
}

#[test]
fn unknown_role_is_rejected() {
    let journal = Journal::open(recorded()).expect("a journal");
    let changes = Changes { weights: vec![("aa".into(), 3.0)], ..Changes::default() };
    let span = (Moment::Index(5), Moment::Now);
    let error =
        what_if(&journal, span, &changes, LeaderSettings::default()).expect_err("no such role");
    assert_eq!(error.to_string(), "unknown role 'aa' from index 5 on; did you mean a?");
}

#[test]
fn wait_time_continues_across_a_leader_change() {
    let mut tape = Tape::new();
    let framework = tape.step("Subscribe", |world| world.framework(&["a"]));
    tape.world.now = tape.world.now.after_ms(5000);
    tape.step("Lead", |world| world.lead(2));
    tape.step("Subscribe", |world| {
        let again = world.subscription(Some("c-0000"), &["a"]);
        world.subscribe(again)
    });
    tape.step("RegisterAgent", |world| world.agent("cpus:1;mem:64"));
    tape.step("Accept", |world| world.launch(framework, "t", "cpus:1;mem:32"));
    let dir = tape.written();
    let journal = Journal::open(dir.path()).expect("a journal");
    let span = (Moment::Index(0), Moment::Now);
    let forecast = what_if(&journal, span, &Changes::default(), LeaderSettings::default());
    assert_eq!(forecast.expect("a forecast").happened.waits.median_ms, 5040);
}

#[test]
fn tasks_of_a_reregistered_agent_count_again() {
    const AGENT_RESOURCES: &str = "cpus:2;mem:64";
    let mut tape = Tape::new();
    let agent = tape.step("RegisterAgent", |world| world.agent(AGENT_RESOURCES));
    let framework = tape.step("Subscribe", |world| world.framework(&["a"]));
    tape.step("Accept", |world| world.launch(framework, "t", "cpus:1;mem:32"));
    tape.step("DisconnectAgent", |world| world.disconnect(agent));
    tape.step("Tick", |world| world.pass_ms(600_000));
    tape.step("RegisterAgent", |world| {
        let report =
            TaskReport { framework: "c-0000".into(), task: "t".into(), state: TaskState::Running };
        let last_launch = world.state.cluster.events;
        let hello = world.hello(Some(agent), AGENT_RESOURCES);
        world.must(Register { tasks: vec![report], last_launch, ..hello })
    });
    tape.step("Subscribe", |world| world.framework(&["b"]));
    let dir = tape.written();
    let journal = Journal::open(dir.path()).expect("a journal");
    let unreachable = journal.last().expect("entries") - 2;
    for from in [0, unreachable] {
        let span = (Moment::Index(from), Moment::Now);
        let forecast = what_if(&journal, span, &Changes::default(), LeaderSettings::default());
        let Forecast { happened, would_have, .. } = forecast.expect("a forecast");
        for measures in [happened, would_have] {
            let [share] = &measures.shares[..] else { panic!("not one role: {measures:?}") };
            assert!(share.end > 0.49 && share.mean < 0.5, "from {from}: {share:?}");
        }
    }
}

fn share(measures: &super::Measures, role: &str) -> f64 {
    measures.shares.iter().find(|share| share.role == role).map_or(0.0, |share| share.mean)
}

#[test]
fn unchanged_simulation_approximates_the_record() {
    let Forecast { happened, would_have, .. } = forecast(&Changes::default());
    for role in ["a", "b"] {
        let (was, would) = (share(&happened, role), share(&would_have, role));
        assert!(was > 0.3 && (was - would).abs() < 0.03, "{role}: {was} and {would}");
    }
    let (was, would) = (happened.waits, would_have.waits);
    assert!(was.launched.abs_diff(would.launched) <= 2, "{was:?} {would:?}");
    assert!(was.median_ms.abs_diff(would.median_ms) <= was.median_ms / 5, "{was:?} {would:?}");
}

#[test]
fn higher_weight_increases_the_share() {
    let weights = vec![("a".into(), 3.0)];
    let would_have = forecast(&Changes { weights, ..Changes::default() }).would_have;
    let (a, b) = (share(&would_have, "a"), share(&would_have, "b"));
    assert!(a > b + 0.05, "{a} {b} {would_have:?}");
}

#[test]
fn quota_limit_is_enforced() {
    let limits = vec![("a".into(), amounts(&resources("cpus:1")))];
    let would_have = forecast(&Changes { limits, ..Changes::default() }).would_have;
    assert!(share(&would_have, "a") <= 0.125, "{would_have:?}");
}

#[test]
fn agent_count_changes_wait_times() {
    let more_agents = vec![amounts(&resources("cpus:8;mem:4096"))];
    let more = forecast(&Changes { more_agents, ..Changes::default() });
    assert!(more.would_have.waits.p90_ms < more.happened.waits.p90_ms / 2, "{more}");
    let without_agents = vec!["c-S0".into()];
    let fewer = forecast(&Changes { without_agents, ..Changes::default() });
    assert!(fewer.would_have.waits.launched < fewer.happened.waits.launched, "{fewer}");
}

#[test]
fn hostname_removes_all_agents_of_the_host() {
    let without = |names: &[&str]| {
        let without_agents = names.iter().map(ToString::to_string).collect();
        forecast(&Changes { without_agents, ..Changes::default() })
    };
    assert_eq!(without(&["node"]), without(&["S0", "S1"]));
}
