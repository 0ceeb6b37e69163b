//! The recorder against the real state machines, with reports that flap, change and go missing.

use platform_state::conditions::{Code, ENDED_MAX, Shortage, Source, State};
use platform_state::webhooks::{Command, Kind, Subscription};
use proptest::prelude::*;
use scheduler_core::Host;
use scheduler_core::model::{DiskType, Scale, Volume};
use scheduler_core::services::RECONNECT_GRACE_MS;
use scheduler_core::testing::{Harness, job_spec, spec};
use statemachine::TaskState;
use statemachine::agent::{Cause, Disconnect};
use statemachine::cluster::{FeatureLevel, Lead};
use statemachine::resources::Scalar;
use task_preparation::replica::CAPABILITY;

use super::{Findings, Recorder, Survey};

type Rig = crate::testing::Rig<Recorder>;

const AGENT: &str = "cpus:4;mem:4096;disk:1000;ports:[31000-31100]";

fn rig() -> Rig {
    Rig::new(Harness::new(&[]))
}

fn reported(causes: Option<&[&str]>) -> Findings {
    let mut findings = Findings::default();
    findings.report(
        Code::NETWORK_FAILING,
        "a",
        causes.map(|all| all.iter().map(ToString::to_string).collect()),
    );
    findings
}

/// Lets time pass, with only the rounds that the controller asks for.
fn hold(rig: &mut Rig, reports: &Findings, seconds: u64) {
    let mut left_ms = seconds * 1000;
    rig.settle(reports);
    while let Some(delay_ms) = rig.wake_in_ms.filter(|delay_ms| *delay_ms <= left_ms) {
        rig.pass_ms(delay_ms);
        rig.settle(reports);
        left_ms -= delay_ms;
    }
    rig.pass_ms(left_ms);
}

fn recorded(rig: &Rig) -> &State {
    &rig.harness.state().platform.conditions
}

fn events(rig: &Rig) -> usize {
    rig.harness.host.events.iter().filter(|event| event.name().starts_with("Condition")).count()
}

fn current(rig: &Rig, reports: Option<&Findings>) -> Vec<String> {
    let survey = Survey::new(rig.harness.state(), rig.harness.host.view(), reports);
    survey.current().map(|(key, _)| key.to_string()).collect()
}

#[test]
fn a_condition_has_the_times_of_its_problem_and_nothing_else_is_written() {
    let (mut rig, failing, healthy) =
        (rig(), reported(Some(&["http://u:secret@b failed"])), Findings::default());
    hold(&mut rig, &failing, 9);
    assert_eq!(current(&rig, Some(&failing)), ["network-failing a"]);
    hold(&mut rig, &healthy, 100);
    assert_eq!((events(&rig), rig.wake_in_ms), (0, None));

    let start = rig.harness.host.view().now;
    hold(&mut rig, &failing, 5000);
    assert_eq!((events(&rig), rig.wake_in_ms), (1, None));
    hold(&mut rig, &healthy, 5000);
    assert_eq!((events(&rig), rig.wake_in_ms), (2, None));
    let ended = &recorded(&rig).ended[0];
    assert_eq!((ended.start, ended.end), (start, Some(start.after_ms(5_000_000))));
    assert!(!ended.problem.cause.contains("secret"), "{ended:?}");
}

#[test]
fn a_new_leader_without_reports_changes_nothing() {
    let (mut rig, failing, missing) = (rig(), reported(Some(&["down"])), reported(None));
    hold(&mut rig, &failing, 10);
    rig.fail_over();
    hold(&mut rig, &missing, 5000);
    for reports in [Some(&missing), None] {
        assert_eq!(current(&rig, reports), ["network-failing a"]);
    }
    hold(&mut rig, &failing, 5000);
    assert_eq!(events(&rig), 1);
}

#[test]
fn a_problem_that_flaps_quickly_is_one_condition() {
    let mut rig = rig();
    for _ in 0..100 {
        hold(&mut rig, &reported(Some(&["down"])), 2);
        hold(&mut rig, &Findings::default(), 5);
    }
    assert_eq!((events(&rig), recorded(&rig).open.len()), (1, 1));
}

#[test]
fn a_brief_problem_that_keeps_returning_is_recorded_at_every_third_appearance() {
    for (absent, is_recorded) in [(33, true), (200, true), (600, false)] {
        let mut rig = rig();
        for count in 1..=30 {
            hold(&mut rig, &reported(Some(&["down"])), 2);
            assert_eq!(events(&rig) > 0, is_recorded && count >= 3, "{absent} {count}");
            hold(&mut rig, &Findings::default(), absent);
        }
        assert_eq!(recorded(&rig).ended.len(), if is_recorded { 10 } else { 0 }, "{absent}");
    }
}

#[test]
fn a_cause_that_changes_all_day_is_recorded_a_dozen_times() {
    let mut rig = rig();
    for minute in 0..1440 {
        hold(&mut rig, &reported(Some(&[&format!("{minute} {}", "é".repeat(1000))])), 60);
    }
    assert_eq!(events(&rig), 12);
}

#[test]
fn many_problems_are_recorded_at_a_limited_rate_and_the_history_is_bounded() {
    let (mut rig, mut reports) = (rig(), Findings::default());
    rig.harness.checks_snapshots = false;
    for number in 0..510 {
        reports.add(Code::NETWORK_FAILING.of(&number.to_string(), "down"));
        reports.add(Code::LINK_FAILING.of(&number.to_string(), "down").owned_by("shop"));
    }
    hold(&mut rig, &reports, 13);
    assert_eq!(events(&rig), 1003);
    hold(&mut rig, &reports, 2000);
    assert_eq!((events(&rig), current(&rig, Some(&reports)).len()), (1010, 1020));
    hold(&mut rig, &Findings::default(), 100);
    assert_eq!((recorded(&rig).open.len(), recorded(&rig).ended.len()), (0, ENDED_MAX));
}

fn webhook(name: &str, kinds: &[Kind]) -> Command {
    let subscription = Subscription {
        url: "https://hooks.test/".into(),
        kinds: kinds.iter().copied().collect(),
        ..Subscription::default()
    };
    Command::SetWebhook { webhook: name.into(), subscription }
}

fn allow_webhooks(rig: &mut Rig) {
    rig.request(Command::ChangeWebhookHosts {
        allowed: vec!["hooks.test".into()],
        revoked: Vec::new(),
    });
}

#[test]
fn webhooks_receive_only_the_conditions_that_they_select_and_may_view() {
    let (mut rig, mut reports) = (rig(), reported(Some(&["down"])));
    reports.add(Code::REQUESTS_FAILING.of("/shop/web", "502"));
    allow_webhooks(&mut rig);
    rig.request(webhook("released", &[]));
    for name in ["ops", "shop.ops", "blog.ops"] {
        rig.request(webhook(name, &[Kind::ConditionOpened, Kind::ConditionEnded]));
    }
    hold(&mut rig, &reports, 10);
    hold(&mut rig, &Findings::default(), 100);
    let queued = |name: &str| rig.harness.state().platform.webhooks.webhooks[name].pending.len();
    assert_eq!(["released", "ops", "shop.ops", "blog.ops"].map(queued), [0, 4, 2, 0]);
}

#[test]
fn a_service_has_a_problem_only_while_something_is_in_its_way() {
    let mut rig = rig();
    rig.harness.deploy("web", spec(1), Scale::Count(2));
    assert_eq!(current(&rig, None), ["service-down /web"]);
    rig.harness.add_agent(AGENT, &[]);
    rig.harness.run(10, |_| {});
    rig.harness.deploy("web", spec(2), Scale::Count(2));
    for _ in 0..30 {
        rig.harness.run(1, |_| {});
        assert_eq!(current(&rig, None), [""; 0]);
    }
    for (instance, expected) in
        rig.harness.instances("web").iter().zip(["service-degraded /web", "service-down /web"])
    {
        rig.harness.report(&instance.tasks[0].id, TaskState::Failed, None);
        hold(&mut rig, &Findings::default(), 45);
        assert_eq!(current(&rig, None), [expected]);
    }
    assert!(recorded(&rig).ended.is_empty(), "nothing has recovered");
}

#[test]
fn a_service_is_not_down_while_its_agent_may_register_with_a_new_leader() {
    let mut rig = Rig::new(Harness::new(&[AGENT]));
    rig.harness.deploy("web", spec(1), Scale::Count(1));
    rig.harness.run(10, |_| ());
    let term = rig.harness.cluster().cluster.term + 1;
    rig.harness.host.world.must(Lead { term, leader: term, cluster: "c".into(), public: None });
    rig.harness.restart_scheduler();
    rig.fail_over();
    assert_eq!(current(&rig, None), [""; 0]);
    for _ in 0..20 {
        hold(&mut rig, &Findings::default(), 1);
    }
    let start = rig.harness.cluster().cluster.elected_at.after_ms(RECONNECT_GRACE_MS);
    assert_eq!(recorded(&rig).open["service-down /web"].start, start);
}

#[test]
fn a_failed_run_is_a_problem_of_its_job() {
    let mut rig = Rig::new(Harness::new(&[AGENT]));
    rig.harness.start_job("report", job_spec());
    assert_eq!(current(&rig, None), [""; 0]);
    for _ in 0..10 {
        for task in rig.harness.job_tasks("report") {
            rig.harness.report(&task, TaskState::Failed, None);
        }
        rig.pass_ms(60_000);
    }
    assert_eq!(current(&rig, None), ["job-failed report"]);
}

#[test]
fn the_latest_failover_survives_the_truncation_of_a_cause() {
    let mut harness = Harness::new(&[]);
    harness.deploy("db", spec(1), Scale::Count(1));
    let (mut state, view) = (harness.state().clone(), harness.host.view());
    for number in 1..=50 {
        let failover = platform_state::failover::Failover {
            services: vec!["/db".into()],
            reservations: Vec::new(),
            former: statemachine::AgentId(0),
            former_host: format!("host{number}").into(),
            target_host: "target".into(),
            saved_at: view.now,
            stopped_at: view.now,
            completed_at: Some(view.now),
            failures: [].into(),
        };
        state.platform.failover.failovers.insert(number, failover.into());
    }
    let mut findings = Findings::default();
    super::failover::check(&state, view, &mut findings);
    let verdict = &findings.verdicts[&Code::FAILED_OVER.key("/db")];
    let super::findings::Verdict::Present(problem) = verdict else { panic!("{verdict:?}") };
    let cause = problem.truncated().cause;
    assert!(cause.contains("from host50 ") && !cause.contains("from host1 "), "{cause}");
}

#[test]
fn a_set_on_one_host_has_a_condition_only_if_another_host_could_take_a_member() {
    let (mut harness, mut store) = (Harness::new(&[AGENT]), spec(1));
    std::sync::Arc::make_mut(&mut store.needs).volumes.push(Volume {
        roots: Vec::new(),
        name: "data".into(),
        size: Scalar(100_000),
        max_size: None,
        disk: DiskType::Root,
        mount: "data".into(),
    });
    harness.deploy("db", store, Scale::Count(3));
    harness.run(3, |_| ());
    let causes = |harness: &Harness| {
        let survey = Survey::new(harness.state(), harness.host.view(), None);
        let own = survey.current().filter(|(_, it)| *it.code == *Code::MEMBERS_COLOCATED.name);
        own.map(|(_, problem)| problem.cause.to_string()).collect::<String>()
    };
    assert_eq!(causes(&harness), "");

    let mut hello = harness.host.world.hello(None, AGENT);
    hello.description.hostname = "spare".into();
    hello.description.capabilities = hello.description.capabilities.with(CAPABILITY);
    harness.call(hello);
    let cause = causes(&harness);
    assert!(cause.contains("on node-0, and spare has none"), "{cause}");
    assert!(cause.contains("`mesolith node drain node-0`"), "{cause}");
}

#[test]
fn the_manual_lists_every_code() {
    let page = include_str!("../../../../docs/reference/observability/README.md");
    for Code { name, kind, .. } in Code::of_conditions() {
        assert!(page.contains(&format!("| `{name}` | {kind} |")), "{name}");
    }
    let page = include_str!("../../../../docs/reference/api/workloads.md");
    for Code { name, .. } in Code::ALL.iter().filter(|code| code.source == Source::Plan) {
        assert!(page.contains(&format!("| `{name}` |")), "{name}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    /// Every outage of 10 s lies within a condition, whatever the pattern and the failovers.
    #[test]
    fn flapping_is_recorded_completely_in_few_events(
        periods in prop::collection::vec((1..40_u64, prop_oneof![1..100_u64, 1..1200_u64], any::<bool>()), 1..100),
    ) {
        let (mut rig, mut outages, mut recoveries) = (rig(), Vec::new(), 0);
        for (down, up, fails_over) in periods {
            let start = rig.harness.host.view().now;
            hold(&mut rig, &reported(Some(&["down"])), down);
            outages.extend((down >= 10).then_some((start, start.after_ms(down * 1000))));
            if fails_over {
                rig.fail_over();
            }
            hold(&mut rig, &Findings::default(), up);
            recoveries += usize::from(up >= 30);
        }
        hold(&mut rig, &Findings::default(), 60);
        prop_assert!(recorded(&rig).open.is_empty());
        for (start, end) in outages {
            prop_assert!(recorded(&rig).ended.iter().any(|condition| condition.start <= start && Some(end) <= condition.end));
        }
        prop_assert!(events(&rig) <= 2 + 2 * recoveries, "{} events for {recoveries} recoveries", events(&rig));
    }
}

#[test]
fn a_service_on_a_disconnected_agent_names_its_host() {
    let mut harness = Harness::new(&[AGENT]);
    harness.deploy("web", spec(1), Scale::Count(1));
    harness.run(3, |_| ());
    let agent = harness.instances("web")[0].agent;
    let session = harness.cluster().agents[&agent].session().expect("it is connected");
    harness.call(Disconnect { agent, session, cause: Cause::Closed });
    let mut findings = Findings::default();
    super::hosts::check(harness.state(), harness.host.view(), &mut findings);
    super::workloads::check(harness.state(), harness.host.view(), &mut findings);
    let verdict = &findings.verdicts[&Code::SERVICE_DOWN.key("/web")];
    let super::findings::Verdict::Present(problem) = verdict else { panic!("{verdict:?}") };
    assert!(problem.cause.contains("the agent on node-0 is disconnected"), "{problem:?}");
    assert_eq!(problem.link, Some(platform_state::conditions::Link::AbsentHost("node-0".into())));
}

#[test]
fn a_shortage_has_typed_details_from_level_8_on() {
    for level in [FeatureLevel::MINIMUM, FeatureLevel::LATEST] {
        let mut rig = Rig::new(Harness::at_level(level, &[]));
        rig.harness.deploy("web", spec(1), Scale::Count(2));
        hold(&mut rig, &Findings::default(), 5000);
        let expected = Shortage { serving: 0, desired: 2, wait: Some("placement".into()) };
        let problem = &recorded(&rig).open["service-down /web"].problem;
        assert_eq!(problem.shortage, (level == FeatureLevel::LATEST).then_some(expected));
        assert_eq!(events(&rig), 1, "its explanation is no change");
    }
}
