//! The notifications of faults and of planned work, from the real state machines.

use std::collections::BTreeMap;
use std::sync::Arc;

use platform_state::conditions::{Code, Problem};
use platform_state::ingress;
use platform_state::webhooks::{Command, Kind, Subscription};
use proptest::prelude::*;
use scheduler_core::Host;
use scheduler_core::model::{Fault, Overlap, Recurrence, Scale, Schedule, Spec, Trigger};
use scheduler_core::testing::{Harness, job_spec, path, spec};
use statemachine::agent::{Cause, Disconnect, DrainAgent};
use statemachine::resources::Scalar;
use statemachine::{AgentId, TaskState};

use crate::conditions::{Findings, Recorder, Verdict};
use crate::testing::Rig;

const AGENT: &str = "cpus:8;mem:4096;disk:1000;ports:[31000-31100]";
const NOTHING: [&str; 0] = [];

/// A cluster with one agent, and webhooks of the administrator and of two teams.
struct Site {
    rig: Rig<Recorder>,
    reports: Findings,
}

impl Site {
    fn new(services: &[&str]) -> Self {
        let mut rig = Rig::new(Harness::new(&[AGENT]));
        rig.harness.checks_snapshots = false;
        let allowed = vec!["hooks.test".into()];
        rig.request(Command::ChangeWebhookHosts { allowed, revoked: Vec::new() });
        for name in ["ops", "shop.ops", "blog.ops"] {
            let (url, kinds) = ("https://hooks.test/".into(), Kind::OF_OUTAGES.into());
            let subscription = Subscription { url, kinds, ..Subscription::default() };
            rig.request(Command::SetWebhook { webhook: name.into(), subscription });
        }
        let mut site = Self { rig, reports: Findings::default() };
        for id in services {
            site.rig.harness.deploy(id, spec(1), Scale::Count(1));
        }
        site.run(5);
        site
    }

    /// Lets time pass, while the agents start and stop tasks.
    fn run(&mut self, seconds: u64) {
        for _ in 0..seconds {
            while let Some((task, state)) = self.rig.harness.due_reports().pop() {
                self.rig.harness.report(&task, state, None);
            }
            self.wait(1);
        }
    }

    /// Lets time pass, while no task starts or stops.
    fn wait(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.rig.settle(&self.reports);
            self.rig.pass_ms(1000);
        }
        self.rig.settle(&self.reports);
    }

    fn crash(&mut self, id: &str) {
        for task in self.rig.harness.instances(id).iter().flat_map(|instance| &instance.tasks) {
            self.rig.harness.report(&task.id, TaskState::Failed, None);
        }
    }

    fn disconnect(&mut self, agent: AgentId) {
        let session = self.rig.harness.cluster().agents[&agent].session().expect("it is connected");
        self.rig.harness.call(Disconnect { agent, session, cause: Cause::Closed });
    }

    fn fill_disk(&mut self, agent: AgentId) {
        let at = self.rig.harness.host.view().now;
        let fault = Arc::new(Fault { cause: "DISK_FULL".into(), message: "no inodes".into(), at });
        let reported = BTreeMap::from([(agent, fault)]);
        self.rig.harness.commit(|scheduler, host| scheduler.record_health(host, &reported));
    }

    fn break_link(&mut self, from: &str, to: &str) {
        let peers = vec![to.into()];
        self.reports.add(Problem { peers, ..Code::LINK_FAILING.of(from, "no reply") });
    }

    fn fail_requests(&mut self, id: &str, errors: u64, is_recovering: bool) {
        let problem = Code::REQUESTS_FAILING.of(id, "they fail");
        self.reports.request_errors.insert(problem.key(), errors);
        if is_recovering {
            self.reports.verdicts.remove(&problem.key());
        } else {
            self.reports.verdicts.insert(problem.key(), Verdict::Present(problem));
        }
    }

    /// Lists the texts of a webhook's notifications. That of an end is only the word "resolved".
    fn sent(&self, webhook: &str) -> Vec<String> {
        let pending = self.rig.harness.state().platform.webhooks.webhooks[webhook].pending.values();
        pending
            .map(|it| {
                if it.kind == Kind::OutageEnded { "resolved" } else { &*it.summary }.to_owned()
            })
            .collect()
    }

    fn has_condition(&self, key: &str) -> bool {
        self.rig.harness.state().platform.conditions.open.contains_key(key)
    }
}

#[test]
fn a_dead_host_is_one_outage_of_which_a_team_sees_its_own_services() {
    let mut site = Site::new(&["shop/db", "shop/web", "wiki/web"]);
    site.rig.harness.add_agent(AGENT, &[]);
    site.disconnect(AgentId(0));
    site.reports.add(Code::MASTER_UNREACHABLE.of("node-0:5050", "silent"));
    site.run(16);
    let host = "Host node-0 is out of contact. Affected: /shop/db, /shop/web";
    let (all, own) = (format!("{host}, /wiki/web."), format!("{host}."));
    assert_eq!((site.sent("ops"), site.sent("shop.ops")), (vec![all.clone()], vec![own.clone()]));
    let peers = vec!["node-0".into()];
    site.reports.add(Problem { peers, ..Code::LINK_FAILING.of("node-1", "no reply") });
    site.rig.fail_over();
    site.run(800);
    assert!(
        site.has_condition("agent-unreachable node-0") && site.rig.harness.serving("shop/db") == 1
    );
    assert_eq!(site.sent("ops"), [&*all]);
    assert_eq!(site.sent("shop.ops"), [&*own, "resolved"]);
    let team = &site.rig.harness.state().platform.webhooks.webhooks["shop.ops"];
    assert!(!format!("{team:?}").contains("wiki"), "{team:?}");

    // The host's outage does not hide the next one of a service that it had.
    site.crash("shop/db");
    site.wait(11);
    assert_eq!(site.sent("ops"), [&*all, "Service /shop/db is down."]);
    site.reports = Findings::default();
    site.rig.harness.call(statemachine::agent::MarkGone { agent: AgentId(0) });
    site.run(100);
    assert_eq!(site.sent("ops")[2..], ["resolved", "resolved"]);
    assert_eq!(site.sent("blog.ops"), NOTHING);
}

#[test]
fn a_dependant_in_another_application_joins_the_outage_of_its_dependency() {
    let mut site = Site::new(&["shop/db"]);
    let dependant = Spec { dependencies: vec![path("shop/db")], ..spec(1) };
    site.rig.harness.deploy("blog/web", dependant, Scale::Count(1));
    site.run(5);
    site.crash("shop/db");
    site.wait(200);
    site.fail_requests("/blog/web", 9, false);
    site.wait(11);
    assert_eq!(site.sent("ops"), ["Service /shop/db is down."]);
    assert_eq!(site.sent("blog.ops"), ["Requests to service /blog/web are failing."]);
    site.run(100);
    assert_eq!((site.sent("ops").len(), site.sent("shop.ops").len()), (1, 2));
    site.reports = Findings::default();
    site.run(100);
    assert_eq!(site.sent("ops")[1..], ["resolved"]);
}

#[test]
fn an_old_outage_or_a_warning_hides_no_later_outage() {
    let mut site = Site::new(&["shop/worker", "shop/web"]);
    site.crash("shop/worker");
    site.reports.add(Code::SERVICE_DEGRADED.of("/shop/web", "1 of 2"));
    site.wait(100);
    site.crash("shop/web");
    site.wait(11);
    let first = "Service /shop/worker is down. Also failing: /shop/web.";
    assert_eq!(site.sent("ops"), [first, "Service /shop/web is down."]);
}

#[test]
fn a_host_with_an_outage_is_reported_again_when_it_dies() {
    let mut site = Site::new(&["shop/web"]);
    site.reports.add(Code::PROXY_FAILING.of("node-0", "port 80 is in use"));
    site.run(20);
    site.disconnect(AgentId(0));
    site.run(16);
    let dead = "Host node-0 is out of contact. Affected: /shop/web.";
    assert_eq!(site.sent("ops"), ["The ingress on host node-0 is failing.", dead]);
}

#[test]
fn a_full_disk_is_one_outage() {
    let mut site = Site::new(&["shop/web"]);
    site.fill_disk(AgentId(0));
    site.run(4);
    site.reports.add(Code::DISK_LOW.of("node-0", "almost full"));
    site.crash("shop/web");
    site.wait(40);
    assert_eq!(site.sent("ops"), ["Host node-0 cannot run tasks. Also failing: /shop/web."]);
}

#[test]
fn a_service_that_crashes_every_35_seconds_is_one_outage() {
    let mut site = Site::new(&["shop/web"]);
    for count in 1..=20 {
        site.crash("shop/web");
        site.run(35);
        assert_eq!(site.has_condition("service-crashing /shop/web"), count >= 3, "{count}");
        assert_eq!(site.sent("ops").len(), usize::from(count >= 3), "{count}");
    }
    site.run(600);
    assert_eq!(site.sent("ops"), ["Service /shop/web keeps crashing.", "resolved"]);
}

#[test]
fn runs_that_keep_being_replaced_are_an_outage_and_a_manual_run_is_none() {
    let mut site = Site::new(&[]);
    let (mut job, rule) = (job_spec(), Recurrence::Cron("* * * * *".into()));
    (job.trigger, job.overlap) =
        (Trigger::Schedule(Schedule { zone: "UTC".into(), rule }), Overlap::Replace);
    site.rig.harness.define_job("shop.report", job);
    site.rig.harness.start_job("shop.once", job_spec());
    site.run(2);
    let once = site.rig.harness.job_tasks("shop.once");
    site.rig.harness.report(&once[0], TaskState::Failed, None);
    site.run(600);
    assert!(site.has_condition("job-failed shop.once"));
    for task in site.rig.harness.job_tasks("shop.report") {
        site.rig.harness.report(&task, TaskState::Finished, None);
    }
    site.run(40);
    assert_eq!(site.sent("shop.ops"), ["Job shop.report is failing.", "resolved"]);
}

#[test]
fn a_scheduled_job_that_fits_no_host_is_an_outage_until_one_joins() {
    let mut site = Site::new(&[]);
    let (mut job, rule) = (job_spec(), Recurrence::Cron("* * * * *".into()));
    job.trigger = Trigger::Schedule(Schedule { zone: "UTC".into(), rule });
    Arc::make_mut(&mut Arc::make_mut(&mut job.task).needs).tasks[0].cpus = Scalar(16_000);
    site.rig.harness.define_job("shop.report", job);
    site.run(120);
    site.rig.harness.add_agent("cpus:32;mem:4096;disk:1000", &[]);
    site.run(60);
    assert_eq!(site.sent("shop.ops"), ["Job shop.report cannot start.", "resolved"]);
}

#[test]
fn an_uploaded_certificate_is_reported_before_it_expires_and_again_then() {
    let mut site = Site::new(&[]);
    let renew_at = site.rig.harness.host.view().now;
    let certificate = ingress::Certificate {
        issuer: ingress::Issuer::Uploaded,
        chain: "chain".into(),
        key: platform_state::Sealed { key: 1, bytes: "key".into() },
        expires_at: renew_at.after_ms(400_000),
        renew_at,
    };
    site.rig.request(ingress::Command::StoreCertificate { host: "shop.test".into(), certificate });
    site.run(190);
    assert_eq!(site.sent("ops"), NOTHING);
    site.run(40);
    let soon = "The certificate of shop.test expires soon.";
    assert_eq!(site.sent("ops"), [soon]);
    site.run(200);
    assert_eq!(site.sent("ops"), [soon, "The certificate of shop.test has expired."]);
}

#[test]
fn slow_releases_drains_and_stops_send_nothing() {
    let mut site = Site::new(&["shop/web"]);
    let stop_first = |fingerprint| {
        let mut spec = spec(fingerprint);
        (spec.update.minimum_healthy_ppm, spec.update.maximum_surge_ppm) = (0, 0);
        spec
    };
    site.rig.harness.deploy("shop/web", stop_first(2), Scale::Count(1));
    site.fail_requests("/shop/web", 20, false);
    site.wait(40);
    site.run(60);
    site.reports = Findings::default();

    // No other agent can take the instance, and the drained host is switched off.
    let (agent, max_grace_ns) = (AgentId(0), Some(1_000_000_000));
    site.rig.harness.call(DrainAgent { agent, max_grace_ns, mark_gone: false });
    site.run(60);
    site.disconnect(agent);
    site.run(60);
    assert!(
        site.has_condition("service-down /shop/web")
            && site.has_condition("agent-disconnected node-0")
    );
    site.rig.fail_over();
    site.rig.harness.add_agent(AGENT, &[]);
    site.wait(40);
    site.run(60);

    site.rig.harness.deploy("shop/web", stop_first(2), Scale::Count(0));
    site.fail_requests("/shop/web", 50, false);
    site.run(60);
    site.rig.harness.deploy("shop/web", stop_first(2), Scale::Count(2));
    site.run(60);
    assert_eq!(site.sent("ops"), NOTHING);

    site.fail_requests("/shop/web", 60, true);
    site.run(60);
    assert_eq!(site.sent("ops"), NOTHING);
    site.fail_requests("/shop/web", 70, false);
    site.run(11);
    assert_eq!(site.sent("ops"), ["Requests to service /shop/web are failing."]);
}

#[test]
fn a_crash_during_a_drain_is_an_outage() {
    let mut site = Site::new(&["shop/web"]);
    site.rig.harness.call(DrainAgent { agent: AgentId(0), max_grace_ns: None, mark_gone: false });
    site.run(20);
    site.crash("shop/web");
    site.run(11);
    assert_eq!(site.sent("ops"), ["Service /shop/web is down."]);
}

#[test]
fn brief_restarts_of_daemons_send_nothing_but_constant_flapping_does() {
    let mut site = Site::new(&["shop/web"]);
    for count in 1..=10 {
        site.reports.add(Code::AGENT_DISCONNECTED.of("node-0", "restarting"));
        site.run(5);
        site.reports = Findings::default();
        site.run(8);
        assert_eq!(site.sent("ops").len(), usize::from(count >= 5), "{count}");
    }
}

#[test]
fn a_relapse_soon_after_a_recovery_is_another_outage() {
    let mut site = Site::new(&["shop/web"]);
    site.fail_requests("/shop/web", 20, false);
    site.run(70);
    site.fail_requests("/shop/web", 20, true);
    site.run(40);
    let failing = "Requests to service /shop/web are failing.";
    assert_eq!(site.sent("ops"), [failing, "resolved"]);
    site.fail_requests("/shop/web", 30, false);
    site.run(12);
    assert_eq!(site.sent("ops"), [failing, "resolved", failing]);
}

#[test]
fn two_abandoned_requests_are_an_outage_only_if_another_fails() {
    let mut site = Site::new(&["shop/web"]);
    site.fail_requests("/shop/web", 2, false);
    site.run(120);
    assert_eq!(site.sent("ops"), NOTHING);
    site.fail_requests("/shop/web", 3, false);
    site.run(1);
    assert_eq!(site.sent("ops"), ["Requests to service /shop/web are failing."]);
}

#[test]
fn a_drain_excuses_a_service_that_is_down_for_ten_minutes() {
    let mut site = Site::new(&["shop/web"]);
    let (agent, max_grace_ns) = (AgentId(0), Some(1_000_000_000));
    site.rig.harness.call(DrainAgent { agent, max_grace_ns, mark_gone: false });
    site.run(560);
    assert!(site.has_condition("service-down /shop/web"));
    assert_eq!(site.sent("ops"), NOTHING);
    site.run(200);
    assert_eq!(site.sent("ops"), ["Service /shop/web is down."]);
}

#[test]
fn a_problem_of_a_host_hides_no_outage_without_evidence() {
    for code in [Code::AGENT_UNHEALTHY, Code::PROXY_FAILING, Code::LINK_FAILING] {
        let mut site = Site::new(&["shop/web"]);
        site.reports.add(code.of("node-0", "broken"));
        site.reports.add(Code::NETWORK_FAILING.of("node-0", "broken"));
        site.run(4);
        site.fail_requests("/shop/web", 9, false);
        site.run(30);
        let mut sent = site.sent("ops");
        sent.retain(|summary| summary.contains("/shop/web"));
        assert_eq!(sent, ["Requests to service /shop/web are failing."], "{}", code.name);
    }
}

#[test]
fn a_crash_is_not_the_outage_of_an_unhealthy_host_that_the_service_does_not_wait_for() {
    let mut site = Site::new(&["shop/web"]);
    site.rig.harness.add_agent(AGENT, &[]);
    site.fill_disk(AgentId(0));
    site.run(20);
    site.crash("shop/web");
    site.wait(40);
    assert_eq!(site.sent("ops"), ["Host node-0 cannot run tasks.", "Service /shop/web is down."]);
}

#[test]
fn a_broken_link_explains_only_a_service_that_it_separates_from_a_dependency() {
    for (peer, count) in [("node-0", 1), ("node-7", 2)] {
        let mut site = Site::new(&["shop/db"]);
        site.rig.harness.add_agent(AGENT, &[]);
        // That keeps the dependant off the first agent.
        site.fill_disk(AgentId(0));
        let dependant = Spec { dependencies: vec![path("shop/db")], ..spec(1) };
        site.rig.harness.deploy("shop/web", dependant, Scale::Count(1));
        site.run(100);
        site.break_link("node-1", peer);
        site.run(4);
        site.fail_requests("/shop/web", 9, false);
        site.run(30);
        let sent = site.sent("ops").split_off(1);
        assert_eq!(sent.len(), count, "{sent:?}");
    }
}

#[test]
fn requests_that_fail_long_after_the_loss_of_one_instance_are_an_outage_of_their_own() {
    for (pause, count) in [(2, 1), (100, 2)] {
        let mut site = Site::new(&["shop/web"]);
        site.rig.harness.add_agent(AGENT, &[]);
        site.rig.harness.deploy("shop/web", spec(1), Scale::Count(2));
        site.run(5);
        site.disconnect(AgentId(0));
        site.wait(pause);
        site.fail_requests("/shop/web", 9, false);
        site.wait(20);
        assert_eq!(site.sent("ops").len(), count, "{:?}", site.sent("ops"));
    }
}

#[test]
fn failing_requests_name_a_faulty_dependency_within_the_namespace() {
    let mut site = Site::new(&["shop/db"]);
    let dependant = Spec { dependencies: vec![path("shop/db")], ..spec(1) };
    site.rig.harness.deploy("blog/web", dependant, Scale::Count(1));
    site.run(5);
    site.rig.harness.deploy("shop/db", spec(1), Scale::Count(0));
    site.run(30);
    site.fail_requests("/blog/web", 9, false);
    site.run(12);
    for (webhook, name) in [("ops", "/shop/db"), ("blog.ops", "a service of another namespace")] {
        let pending = site.rig.harness.state().platform.webhooks.webhooks[webhook].pending.values();
        let causes: Vec<&str> = pending.filter_map(|it| it.message.as_deref()).collect();
        assert_eq!(causes, [format!("they fail; it needs {name}, which is stopped")]);
    }
}

#[test]
fn late_backups_are_one_warning() {
    let mut site = Site::new(&[]);
    for volume in ["/shop/db/data", "/shop/db/logs"] {
        site.reports.add(Code::BACKUP_OVERDUE.of(volume, "stalled").owned_by("shop/db"));
        site.run(20);
    }
    assert_eq!(site.sent("shop.ops"), ["The backup of /shop/db/data is overdue."]);
}

#[test]
fn the_manual_lists_the_severity_of_every_reported_code() {
    let page = include_str!("../../../../../docs/reference/observability/webhooks.md");
    for code in Code::of_conditions().filter(|code| code.title("").is_some()) {
        let label = if code.is_risk() { "risk" } else { code.severity.as_str() };
        let row = page.lines().find(|it| it.starts_with(&format!("| {label} |")));
        assert!(row.is_some_and(|it| it.contains(&format!("`{}`", code.name))), "{code:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    /// Begins and ends alternate, and every period of 30 s lies between two of them, even with a failover in it.
    #[test]
    fn failovers_neither_lose_nor_repeat_a_notification(
        periods in prop::collection::vec((1..50_u64, 1..150_u64, 0..200_u64), 1..8),
    ) {
        let (mut site, mut long) = (Site::new(&["shop/web"]), Vec::new());
        for (down, up, fails_over_at) in periods {
            let start = site.rig.harness.host.view().now;
            long.extend((down >= 30).then_some((start.after_ms(down * 500), start.after_ms(down * 1000))));
            for second in 0..down + up {
                site.reports = Findings::default();
                if second < down {
                    site.fail_requests("/shop/web", 9, false);
                }
                if second == fails_over_at {
                    site.rig.fail_over();
                }
                site.wait(1);
            }
        }
        site.wait(1000);
        let pending = &site.rig.harness.state().platform.webhooks.webhooks["ops"].pending;
        let outages: Vec<Arc<_>> = pending.values().filter_map(|it| it.outage.clone()).collect();
        for pair in outages.chunks(2) {
            let is_pair = matches!(pair, [a, b] if a.number == b.number && a.end.is_none() && b.end.is_some());
            prop_assert!(is_pair, "{pair:?}");
        }
        for (middle, end) in long {
            prop_assert!(outages.iter().any(|it| it.start <= middle && Some(end) <= it.end));
        }
    }
}
