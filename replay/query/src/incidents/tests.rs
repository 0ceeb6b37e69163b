//! The items of a report, and their order.

use event_log::incidents::{Clues, ConditionClues, Incident, Report};
use platform_state::conditions::Code;
use proptest::prelude::*;

use super::folding::{fold, members};

const UNTIL: u64 = 3_600_000;

fn problem(code: Code, name: &str, second: u64) -> Incident {
    let object = if name.starts_with('/') { "service" } else { "host" }.into();
    Incident { object, ..Incident::of(code, name, code.name, 1000 * second) }
}

fn open(code: Code, name: &str, second: u64) -> Incident {
    let condition = Some(ConditionClues { is_open: true, peers: Vec::new() });
    Incident {
        last: UNTIL,
        clues: Clues { condition, ..Clues::default() },
        ..problem(code, name, second)
    }
}

fn caused(mut problem: Incident, by: &Incident) -> Incident {
    problem.clues.trigger = Some(Box::new(by.clone()));
    problem
}

/// Folds problems, where `/web` needs `/db`.
fn items(incidents: Vec<Incident>) -> Vec<Incident> {
    let needs = |name: &str| Vec::from_iter((name == "/web").then(|| "/db".to_owned()));
    fold(&Report { incidents, until: UNTIL, ..Report::default() }, needs)
}

fn outline(incidents: Vec<Incident>) -> Vec<String> {
    let line = |item: &Incident| {
        let kinds: Vec<&str> = members(item).map(|it| it.kind.as_str()).collect();
        format!("{} {} +{}", item.name, kinds.join(","), item.consequences.len())
    };
    items(incidents).iter().map(line).collect()
}

#[test]
fn each_failure_of_a_host_has_its_own_consequences() {
    let [first, second] = [0, 1200].map(|at| problem(Code::DISCONNECTED, "host", at));
    let lost = |name, by: &Incident| caused(problem(Code::LOST, name, by.first / 1000), by);
    let all = vec![lost("/db", &first), lost("/db", &second), lost("/web", &second), first, second];
    assert_eq!(outline(all), ["host disconnected +2", "host disconnected +1"]);
}

#[test]
fn a_lingering_condition_adopts_no_later_failure() {
    let all = vec![open(Code::SERVICE_DEGRADED, "/web", 0), problem(Code::EXITED, "/web", 3590)];
    assert_eq!(outline(all), ["/web exited +0", "/web service-degraded +0"]);
}

#[test]
fn a_dependency_precedes_its_users_and_a_risk_is_last() {
    let all = vec![
        open(Code::FAILOVER_BLOCKED, "/db", 3000),
        open(Code::REQUESTS_FAILING, "/web", 3010),
        open(Code::SERVICE_DOWN, "/db", 3000),
        problem(Code::EXITED, "/db", 3001),
    ];
    assert_eq!(
        outline(all),
        ["/db exited,service-down +0", "/web requests-failing +0", "/db failover-blocked +0"]
    );
}

proptest! {
    #[test]
    fn every_problem_is_shown_once_and_none_gets_a_cause(
        all in prop::collection::vec((prop::sample::select(Code::ALL), 0..3_usize, 0..400_u64), 0..20),
    ) {
        let all: Vec<_> = all.into_iter().map(|(code, name, at)| problem(code, ["/web", "/db", "host"][name], at)).collect();
        let items = items(all.clone());
        prop_assert_eq!(items.iter().flat_map(members).count(), all.len());
        prop_assert!(items.iter().all(|it| it.consequences.is_empty() && it.cause.is_none() && it.principal.is_none()));
    }
}
