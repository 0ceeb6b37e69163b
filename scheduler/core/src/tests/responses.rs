//! Updates that respond with server errors, and those that fail without changing their data.

use std::sync::Arc;

use proptest::prelude::*;
use statemachine::cluster::FeatureLevel;
use statemachine::{AgentId, TaskState};
use task_orders::{Notice, Order};
use task_preparation::SETS_OWNERS;
use task_preparation::observation::{Inquiry, Observation, Visits};
use task_preparation::replica::CAPABILITY;

use super::readiness::{end, run, server, stopping_first, web};
use super::{AGENT, fingerprints};
use crate::model::{Instance, Recovery, Scale, Spec, Uuid};
use crate::template::Seconds;
use crate::testing::Harness;

/// A service on an agent that responds to inquiries.
struct Site {
    harness: Harness,
    /// The seconds since the latest deployment.
    second: u64,
    /// Whether the programs leave their data unchanged.
    is_idle: bool,
}

impl Site {
    fn at_level(level: FeatureLevel, spec: Spec, count: u32) -> Self {
        let mut harness = Harness::at_level(level, &[]);
        let mut register = harness.host.world.hello(None, AGENT);
        let capabilities = &mut register.description.capabilities;
        *capabilities = capabilities.with(CAPABILITY).with(SETS_OWNERS);
        harness.call(register);
        let first = harness.deploy("web", spec, Scale::Count(count));
        run(&mut harness, 10, &[80]);
        assert_eq!(end(&harness, first), "succeeded");
        let is_inquiry = |(_, order): &(_, Order)| matches!(order, Order::Observe { .. });
        assert!(!harness.host.orders.iter().any(is_inquiry));
        Self { harness, second: 0, is_idle: false }
    }

    fn new(spec: Spec, count: u32) -> Self {
        Self::at_level(FeatureLevel::LATEST, spec, count)
    }

    fn update(&mut self, spec: Spec, count: u32) -> Uuid {
        self.second = 0;
        self.harness.deploy("web", spec, Scale::Count(count))
    }

    fn is_new(&self, instance: &Instance) -> bool {
        web(&self.harness).version_of(instance).spec.fingerprint > 1
    }

    /// Answers the inquiries with the status of the old or the new version, unless that is `None`.
    fn answer(&mut self, statuses: [Option<u16>; 2]) {
        for (agent, order) in std::mem::take(&mut self.harness.host.orders) {
            let Order::Observe { task, inquiry, .. } = order else { continue };
            let owner = self.harness.state().instance_of(&task.as_str().into());
            let Some(is_new) = owner.map(|(_, instance)| self.is_new(instance)) else { continue };
            let observation = match (inquiry, statuses[usize::from(is_new)]) {
                (Inquiry::Data, _) => Observation::Data { is_unchanged: self.is_idle },
                (Inquiry::Route(own), Some(status)) => {
                    Observation::Response { route: own.route, status }
                }
                (Inquiry::Route(_), None) | (Inquiry::MayStop { .. }, _) => continue,
            };
            self.harness.notify(agent, |framework| Notice::Observed {
                framework,
                task,
                observation,
            });
        }
    }

    /// Lets time pass, in which both versions respond with the statuses for each second since the deployment.
    fn pass(&mut self, seconds: u64, statuses: impl Fn(u64) -> [Option<u16>; 2]) {
        for _ in 0..seconds {
            self.answer(statuses(self.second));
            for (task, state) in self.harness.due_reports() {
                if state.is_terminal() {
                    self.exit(&task, state);
                }
            }
            run(&mut self.harness, 1, &[80]);
            self.second += 1;
        }
    }

    fn exit(&mut self, task: &statemachine::TaskId, state: TaskState) {
        let known =
            self.harness.state().task(self.harness.cluster(), task).expect("a task").clone();
        let payload = if self.is_idle { "unchanged" } else { "" };
        self.harness.report_payload(&known, state, None, payload.into());
    }

    /// Reports ten visitors of each ready instance, with the errors of the old and of the new version.
    fn visit(&mut self, errors: [u64; 2]) {
        let ready = self.harness.instances("web").into_iter().filter(|own| own.is_ready());
        let visits = ready.map(|instance| Visits {
            service: "/web".into(),
            instance: instance.id.to_string(),
            requests: 10,
            errors: errors[usize::from(self.is_new(&instance))],
        });
        let visits = visits.collect();
        self.harness.notify(AgentId(0), |_| Notice::Visited { visits });
    }

    fn new_ones_serve(&self) -> bool {
        self.harness.instances("web").iter().any(|own| own.is_ready() && self.is_new(own))
    }
}

#[test]
fn an_instance_with_server_errors_receives_no_traffic_and_fails_its_update() {
    let mut site = Site::new(server(1, &[80]), 2);
    let (old, update) = (site.harness.instances("web"), site.update(server(2, &[80]), 2));
    for second in 0..150 {
        site.pass(1, |_| [Some(200), Some(500)]);
        assert!(!site.new_ones_serve());
        if second == 10 {
            site.harness.restart_scheduler();
        }
    }
    let cause = end(&site.harness, update);
    assert!(cause.contains("0.test responds with 500, unlike the previous version"), "{cause}");
    assert_eq!(site.harness.instances("web"), old);
}

#[test]
fn only_errors_that_the_previous_version_does_not_have_fail_an_update() {
    type Statuses = fn(u64) -> [Option<u16>; 2];
    let cases: [(&str, Statuses, bool); 8] = [
        ("not found", |_| [Some(200), Some(404)], true),
        ("warm-up", |second| [Some(200), Some(if second < 90 { 503 } else { 200 })], true),
        ("always failing", |_| [Some(500), Some(500)], true),
        ("slow", |second| [Some(200), (second > 40).then_some(200)], true),
        ("never responding", |_| [None, None], true),
        ("dependency down", |second| [Some(if second < 1 { 200 } else { 500 }), Some(500)], true),
        ("dependency back", |second| [Some(if second < 3 { 500 } else { 200 }), Some(500)], false),
        ("relapse", |second| [Some(200), Some(if second < 4 { 200 } else { 500 })], false),
    ];
    for (name, statuses, succeeds) in cases {
        let mut site = Site::new(server(1, &[80]), 1);
        let update = site.update(server(2, &[80]), 1);
        site.pass(140, statuses);
        assert_eq!(end(&site.harness, update) == "succeeded", succeeds, "{name}");
        assert_eq!(fingerprints(&site.harness, "web"), [1 + u64::from(succeeds)], "{name}");
    }
}

#[test]
fn responses_are_not_compared_without_a_monitor_or_below_their_feature_level() {
    let mut unmonitored = server(2, &[80]);
    unmonitored.lifecycle.monitor = Some(Seconds::of(0.0));
    for (level, new) in
        [(FeatureLevel::LATEST, unmonitored), (FeatureLevel::CONDITIONS, server(2, &[80]))]
    {
        let mut site = Site::at_level(level, server(1, &[80]), 1);
        let update = site.update(new, 1);
        site.pass(20, |_| [Some(200), Some(500)]);
        assert_eq!((&*end(&site.harness, update), &web(&site.harness).trial), ("succeeded", &None));
    }
}

#[test]
fn lasting_errors_of_visitors_fail_an_update_whose_routes_respond() {
    for (errors, seconds, succeeds) in
        [([0, 9], 30, false), ([0, 9], 4, true), ([9, 9], 30, true), ([0, 2], 30, true)]
    {
        let mut site = Site::new(server(1, &[80]), 1);
        let update = site.update(server(2, &[80]), 1);
        for _ in 0..seconds {
            site.visit(errors);
            site.pass(1, |_| [Some(200); 2]);
        }
        site.pass(20, |_| [Some(200); 2]);
        assert_eq!(end(&site.harness, update) == "succeeded", succeeds, "{errors:?} {seconds}");
        assert_eq!(fingerprints(&site.harness, "web"), [1 + u64::from(succeeds)]);
    }
}

#[test]
fn a_service_that_stopped_first_returns_if_its_data_is_unchanged() {
    // Whether the new version crashes, and whether its data is unchanged while it runs and at its exit.
    for case @ (crashes, is_idle, stays_idle) in [
        (true, true, true),
        (true, true, false),
        (false, true, true),
        (false, true, false),
        (false, false, false),
    ] {
        let mut site = Site::new(stopping_first(1, true), 1);
        let update = site.update(stopping_first(2, true), 1);
        site.is_idle = is_idle;
        site.pass(20, |_| [Some(200), Some(500)]);
        site.harness.restart_scheduler();
        let task = site.harness.instances("web")[0].tasks[0].id.clone();
        if crashes {
            site.is_idle = stays_idle;
            site.exit(&task, TaskState::Failed);
        }
        while end(&site.harness, update) == "running" {
            site.pass(1, |_| [Some(200), Some(500)]);
            assert!(site.second < 200, "{case:?}");
        }
        site.is_idle = stays_idle;
        site.pass(20, |_| [Some(200), Some(500)]);
        assert_eq!(fingerprints(&site.harness, "web"), [2 - u64::from(stays_idle)], "{case:?}");
        assert_eq!(site.harness.serving("web"), 1, "{case:?}");
    }
}

#[test]
fn a_service_stays_on_its_new_version_if_another_new_one_writes_to_its_data() {
    let mut site = Site::new(stopping_first(1, true), 1);
    let mut migration = stopping_first(3, true);
    Arc::make_mut(&mut migration.template).routes.clear();
    site.harness.deploy("migrate", migration, Scale::Count(1));
    site.update(stopping_first(2, true), 1);
    site.is_idle = true;
    site.pass(150, |_| [Some(200), Some(500)]);
    assert_eq!(web(&site.harness).recovery(), Some(Recovery::Keep));
}

#[test]
fn a_service_stays_on_its_new_version_if_it_was_stopped_before() {
    let mut site = Site::new(stopping_first(1, true), 1);
    let mut stopped = stopping_first(1, true);
    stopped.lifecycle.stopped = true;
    site.update(stopped, 1);
    site.is_idle = true;
    site.pass(20, |_| [Some(200); 2]);
    site.update(stopping_first(2, true), 1);
    site.pass(2, |_| [Some(200); 2]);
    let task = site.harness.instances("web")[0].tasks[0].id.clone();
    site.exit(&task, TaskState::Failed);
    site.pass(2, |_| [Some(200); 2]);
    assert_eq!(web(&site.harness).recovery(), Some(Recovery::Keep));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn an_update_succeeds_exactly_if_its_errors_end(
        count in 1..4_u32,
        stops_first: bool,
        recovers_at in prop::option::of(0..60_u64),
        restart_at in 1..60_u64,
    ) {
        let spec = |own| if stops_first { stopping_first(own, false) } else { server(own, &[80]) };
        let statuses = |second| {
            [Some(200), Some(if recovers_at.is_some_and(|at| second >= at) { 200 } else { 503 })]
        };
        let mut site = Site::new(spec(1), count);
        let update = site.update(spec(2), count);
        site.pass(restart_at, statuses);
        site.harness.restart_scheduler();
        site.pass(160, statuses);
        prop_assert_eq!(end(&site.harness, update) == "succeeded", recovers_at.is_some());
        let expected = vec![1 + u64::from(recovers_at.is_some()); count as usize];
        prop_assert_eq!(fingerprints(&site.harness, "web"), expected);
    }
}
