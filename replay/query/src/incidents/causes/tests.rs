//! Which cause is named first, given symptoms, dependencies and updates.

use event_log::incidents::{Clues, ConditionClues, Incident, Report};

use super::changes::Update;
use super::surroundings::{Workload, Workloads};
use super::symptom::{Source, Symptom};
use super::{conclude, symptoms_of};

const WEB: &str = "/shop/web";
const DB: &str = "/shop/db";
/// The end of each report, in seconds like all times here.
const NOW: u64 = 1000;

fn failure(name: &str, kind: &str, first: u64, last: u64) -> Incident {
    let mut incident = Incident::of_workload(name, first * 1000);
    if name.starts_with("host") {
        incident.object = "host".into();
    }
    Incident { kind: kind.into(), summary: kind.into(), last: last * 1000, ..incident }
}

fn action(name: &str, kind: &str, at: u64, principal: &str) -> Incident {
    Incident { is_action: true, principal: Some(principal.into()), ..failure(name, kind, at, at) }
}

fn condition(name: &str, code: &str, first: u64, peers: &[&str]) -> Incident {
    let peers = peers.iter().map(ToString::to_string).collect();
    let condition = Some(ConditionClues { is_open: true, peers });
    Incident { clues: Clues { condition, ..Clues::default() }, ..failure(name, code, first, NOW) }
}

fn requests(first: u64, last_success: u64) -> Incident {
    let clues = Clues { last_success: Some(last_success * 1000), ..Clues::default() };
    Incident { clues, ..failure(WEB, "requests", first, NOW) }
}

fn related(incident: Incident) -> Symptom {
    Symptom::new(incident, Source::Related)
}

fn stop(at: u64) -> Symptom {
    Symptom { end: NOW * 1000, ..related(action(DB, "stopped", at, "bob")) }
}

/// Explains the incidents of `web`, which needs `db`. Ann has updated it at 880, and that deployment has succeeded at 890.
fn explain(incidents: Vec<Incident>, others: Vec<Symptom>) -> Report {
    let update = Update {
        action: action(WEB, "updated", 880, "ann"),
        fields: vec!["greeting: a -> b".into()],
        ended_at: Some(890_000),
        has_succeeded: true,
        changes_resources: false,
    };
    let on = |host: &str| Workload { hosts: [host.to_owned()].into(), ..Workload::default() };
    let web = Workload { dependencies: vec![DB.into()], updates: vec![update], ..on("host1") };
    let db = Workload { accesses: vec![action(DB, "access", 919, "joe")], ..on("host3") };
    let workloads = Workloads::from([(WEB.into(), web), (DB.into(), db)]);
    let mut report = Report { until: NOW * 1000, incidents, ..Report::default() };
    let mut symptoms = symptoms_of(&report);
    symptoms.extend(others);
    conclude(&mut report, symptoms, &workloads);
    report
}

#[track_caller]
fn check(report: &Report, expected: (&str, &str, Option<&str>)) {
    let first = &report.causes[0];
    assert_eq!((&*first.name, &*first.kind, first.principal.as_deref()), expected, "{report}");
    for blamed in report.incidents.iter().filter_map(|incident| incident.principal.as_deref()) {
        assert_eq!(Some(blamed), expected.2, "{report}");
    }
}

#[test]
fn a_stopped_dependency_clears_an_update() {
    let report = explain(vec![failure(WEB, "unhealthy", 893, 990)], vec![stop(891)]);
    check(&report, (DB, "stopped", Some("bob")));
    assert!(
        report.to_string().contains("led to   1970-01-01 00:14:53  /shop/web  unhealthy"),
        "{report}"
    );
}

#[test]
fn a_stop_is_not_blamed_for_what_began_before_it_or_worked_without_it() {
    check(&explain(vec![requests(920, 919)], vec![stop(930)]), (WEB, "requests", None));
    check(&explain(vec![requests(960, 959)], vec![stop(900)]), (WEB, "requests", None));
    check(&explain(vec![requests(960, 895)], vec![stop(900)]), (DB, "stopped", Some("bob")));
    assert!(explain(Vec::new(), vec![stop(900)]).causes.is_empty());
}

#[test]
fn an_update_is_blamed_only_if_it_has_never_worked() {
    for (incident, principal) in [
        (requests(914, 870), Some("ann")),
        (requests(914, 913), None),
        (requests(870, 869), None),
        (failure(WEB, "exited", 891, 990), Some("ann")),
        (failure(WEB, "exited", 914, 990), None),
        (failure(WEB, "health-check", 885, 990), None),
    ] {
        let kind = incident.kind.clone();
        check(&explain(vec![incident], Vec::new()), (WEB, &kind, principal));
    }
}

#[test]
fn an_update_is_not_blamed_for_a_condition_that_began_just_before_it() {
    for (noticed_at, principal) in [(879, None), (881, Some("ann"))] {
        let failing = related(condition(WEB, "requests-failing", noticed_at, &[]));
        check(&explain(vec![requests(886, 870)], vec![failing]), (WEB, "requests", principal));
    }
}

#[test]
fn a_dead_host_is_the_root_although_it_is_noticed_last() {
    let lost = Incident { host: Some("host3".into()), ..failure(DB, "lost", 935, 935) };
    let others = [
        lost,
        condition("host3", "agent-disconnected", 935, &[]),
        condition("host1", "link-failing", 926, &["host3"]),
    ];
    let report = explain(vec![requests(920, 919)], others.map(related).into());
    check(&report, ("host3", "agent-disconnected", None));
    assert_eq!((report.causes.len(), report.causes[0].consequences.len()), (1, 3), "{report}");
}

#[test]
fn broken_links_lead_to_the_host_that_they_share() {
    let links = [("host1", &["host3"][..]), ("host2", &["host3"]), ("host3", &["host1", "host2"])];
    let others = links.map(|(host, peers)| related(condition(host, "link-failing", 925, peers)));
    check(&explain(vec![requests(920, 919)], others.into()), ("host3", "link-failing", None));
}

#[test]
fn a_broken_link_explains_only_the_traffic_that_crosses_it() {
    let link = |peer: &str| vec![related(condition("host2", "link-failing", 925, &[peer]))];
    check(&explain(vec![requests(920, 919)], link("host1")), (WEB, "requests", None));
    check(&explain(vec![requests(920, 919)], link("host3")), (WEB, "requests", None));
    let unanswered = Incident { cause: Some("cannot connect".into()), ..requests(920, 919) };
    check(&explain(vec![unanswered], link("host1")), ("host2", "link-failing", None));
}

#[test]
fn an_access_just_before_an_unexplained_failure_is_listed_without_blame() {
    for (first, is_listed) in [(900, false), (920, true), (990, false)] {
        let report = explain(vec![requests(first, first - 1)], Vec::new());
        check(&report, (WEB, "requests", None));
        assert_eq!(report.to_string().contains("/shop/db access by joe"), is_listed, "{report}");
    }
}

#[test]
fn a_drain_during_an_outage_is_a_later_cause_of_its_own() {
    let drain = action("host1", "drained", 950, "eve");
    let clues = Clues { trigger: Some(Box::new(drain.clone())), ..Clues::default() };
    let evacuated = Incident { clues, ..failure(WEB, "evacuated", 951, 951) };
    let crash = related(failure(DB, "exited", 920, 990));
    let report = explain(vec![requests(920, 919), evacuated], vec![related(drain), crash]);
    check(&report, (DB, "exited", None));
    assert_eq!(report.causes[1].principal.as_deref(), Some("eve"), "{report}");
}

fn on(host: &str, incident: Incident) -> Incident {
    Incident { host: Some(host.into()), ..incident }
}

/// Lists the name and the kind of each cause.
fn causes(report: &Report) -> Vec<(&str, &str)> {
    report.causes.iter().map(|cause| (&*cause.name, &*cause.kind)).collect()
}

#[test]
fn a_lasting_outage_does_not_tie_later_failures_to_its_host() {
    let absence = ("host3", "agent-disconnected");
    let with = |later: Incident| {
        let others = [
            condition("host3", "agent-disconnected", 100, &[]),
            condition(DB, "service-down", 100, &[]),
        ];
        explain(vec![on("host3", failure(DB, "lost", 100, 100)), later], others.map(related).into())
    };
    for kind in ["exited", "failed", "out-of-memory", "unhealthy", "lost"] {
        for (host, first) in [("host2", 110), ("host2", 500)] {
            let report = with(on(host, failure(DB, kind, first, 990)));
            assert_eq!(causes(&report), [(DB, kind), absence], "{report}");
        }
    }
    let report = with(on("host3", failure(DB, "exited", 500, 990)));
    assert_eq!(causes(&report), [(DB, "exited"), absence], "after its return: {report}");
    for later in [on("host3", failure(DB, "lost", 700, 700)), failure(DB, "requests", 500, 990)] {
        let report = with(later);
        assert_eq!(causes(&report), [absence], "{report}");
    }
}

#[test]
fn a_dependency_explains_later_crashes_but_no_lost_or_oom_killed_task() {
    for (kind, is_separate) in [("exited", false), ("out-of-memory", true), ("lost", true)] {
        let incidents = vec![requests(101, 99), on("host1", failure(WEB, kind, 700, 700))];
        let report = explain(incidents, vec![stop(100)]);
        assert_eq!(causes(&report).contains(&(WEB, kind)), is_separate, "{report}");
    }
}

#[test]
fn a_drain_is_not_blamed_for_a_crash_on_another_host() {
    let drain = action("host1", "drained", 950, "eve");
    let clues = Clues { trigger: Some(Box::new(drain.clone())), ..Clues::default() };
    let evacuated = Incident { clues, ..on("host1", failure(WEB, "evacuated", 951, 951)) };
    let crash = on("host2", failure(WEB, "exited", 955, 990));
    check(&explain(vec![evacuated, crash], vec![related(drain)]), (WEB, "exited", None));
}

#[test]
fn a_drain_explains_only_the_requests_that_found_no_instance() {
    let after_drain = |requests: Incident, mut others: Vec<Symptom>| {
        let drain = action("host1", "drained", 950, "eve");
        let clues = Clues { trigger: Some(Box::new(drain.clone())), ..Clues::default() };
        others.push(related(drain));
        explain(vec![Incident { clues, ..failure(WEB, "evacuated", 951, 951) }, requests], others)
    };
    let unanswered = Incident { cause: Some("no instance".into()), ..requests(955, 950) };
    check(&after_drain(unanswered, Vec::new()), ("host1", "drained", Some("eve")));
    check(&after_drain(requests(955, 954), Vec::new()), (WEB, "requests", None));
    let crash = related(failure(DB, "exited", 955, 990));
    check(&after_drain(requests(955, 954), vec![crash]), (DB, "exited", None));
}

#[test]
fn a_wait_for_a_quota_is_no_consequence_of_a_later_failure() {
    let cause =
        "1 of 2 serving: waiting for an agent: the quota of role 'shop' limits cpus to 0.01";
    let wait =
        Incident { cause: Some(cause.into()), ..condition(WEB, "service-degraded", 920, &[]) };
    for later in [
        related(failure(DB, "health-check", 940, 990)),
        related(failure(WEB, "unhealthy", 940, 990)),
        related(condition("host1", "host-fault", 940, &[])),
    ] {
        let report =
            explain(Vec::new(), vec![Symptom::new(wait.clone(), Source::Condition), later]);
        check(&report, (WEB, "service-degraded", None));
    }
}
