//! `why-not` names the quota or filter that withholds offers, and the entry that set it.

use history::testing::Tape;
use statemachine::offer::Decline;
use statemachine::operation::{Operate, Request};
use statemachine::quota::{Before, Quota, SetQuotas};
use statemachine::testing::{World, reserved, resources};
use statemachine::{AgentId, FrameworkId, Settings};

use crate::{Journal, Moment, WhyNot, why_not};
use query::amounts;

fn cluster() -> (Tape, FrameworkId) {
    let mut tape = Tape::new();
    tape.step("RegisterAgent", |world| world.agent("cpus:4;mem:512"));
    let framework = tape.step("Subscribe", |world| world.framework(&["batch/etl"]));
    (tape, framework)
}

fn set_quota(tape: &mut Tape, principal: &str, role: &str, quota: Quota) {
    let call = SetQuotas { quotas: vec![(role.into(), quota)], force: true, before: Before::Any };
    tape.step_by(principal, "SetQuotas", |world| _ = world.must(call));
}

fn limit(text: &str) -> Quota {
    Quota { limits: amounts(&resources(text)), ..Quota::default() }
}

/// Checks the message for a task of one CPU. `#` stands for the entry `back` before the last.
fn check(tape: Tape, back: u64, expected: &str) {
    let dir = tape.written();
    let journal = Journal::open(dir.path()).expect("a journal");
    let needs = amounts(&resources("cpus:1"));
    let asked = WhyNot { framework: "0000".into(), needs, ..WhyNot::default() };
    let explanation = why_not(&journal, &asked, Moment::Now, Settings::default());
    let index = journal.last().expect("entries") - back;
    let expected = expected.replace('#', &index.to_string());
    assert_eq!(explanation.expect("an explanation").roles[0].agents[0].message, expected);
}

#[test]
fn names_only_the_binding_limit_and_its_latest_update() {
    let (mut tape, framework) = cluster();
    set_quota(&mut tape, "ops", "batch", limit("cpus:3"));
    set_quota(&mut tape, "finance", "batch", limit("cpus:1;mem:256"));
    set_quota(&mut tape, "ops", "batch/etl", limit("mem:128"));
    tape.step("Accept", |world| world.launch(framework, "t", "cpus:1;mem:32"));
    check(tape, 2, "role 'batch' consumes 1 of its limit of 1 cpus, set by finance at entry #");
}

#[test]
fn names_the_unmet_guarantee() {
    let (mut tape, _) = cluster();
    let guarantees = amounts(&resources("cpus:4"));
    set_quota(&mut tape, "ops", "web", Quota { guarantees, ..Quota::default() });
    let expected = "the free resources are held back for unmet quota guarantees: \
                    role 'web' consumes 0 of its guarantee of 4 cpus, set by ops at entry #";
    check(tape, 0, expected);
}

#[test]
fn names_the_decline_behind_a_filter() {
    let (mut tape, framework) = cluster();
    tape.step("Allocate", World::allocate);
    let offers = tape.world.offers(framework);
    tape.step("Decline", |world| world.must(Decline { framework, offers, refuse_seconds: None }));
    let expected = "an offer filter applies for another 5.000 s: \
                    the framework declined these resources at entry #";
    check(tape, 0, expected);
}

#[test]
fn names_the_operator_call_behind_a_filter() {
    let (mut tape, _) = cluster();
    tape.step("Allocate", World::allocate);
    let request = Request::Reserve(Ok(reserved(&resources("cpus:1"), "web")));
    let call = Operate { agent: Some(AgentId(0)), request };
    tape.step_by("ops", "Operate", |world| _ = world.must(call));
    let expected = "an offer filter applies for another 5.000 s: \
                    an operator call by ops at entry # rescinded the offer";
    check(tape, 0, expected);
}
