//! `why-not` names the quota or filter that withholds offers, and the entry that set it.

use std::sync::Arc;

use history::testing::Tape;
use statemachine::agent::Oversubscribe;
use statemachine::framework::{Revive, Teardown};
use statemachine::offer::Decline;
use statemachine::operation::{Operate, Request};
use statemachine::quota::{Before, Quota, SetQuotas};
use statemachine::testing::{World, reserved, resources, revocable};
use statemachine::{AgentId, Context, FrameworkId, LeaderSettings};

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

/// Returns the message about the first agent, for a task of one CPU.
fn first_message(tape: Tape) -> String {
    let dir = tape.written();
    let journal = Journal::open(dir.path()).expect("a journal");
    let needs = amounts(&resources("cpus:1"));
    let asked = WhyNot { framework: "0000".into(), needs, ..WhyNot::default() };
    let explanation = why_not(&journal, &asked, Moment::Now, LeaderSettings::default());
    explanation.expect("an explanation").roles[0].agents[0].message.clone()
}

/// Checks the message for a task of one CPU. `#` stands for the entry `back` before the last.
fn check(tape: Tape, back: u64, expected: &str) {
    let dir = tape.written();
    let journal = Journal::open(dir.path()).expect("a journal");
    let needs = amounts(&resources("cpus:1"));
    let asked = WhyNot { framework: "0000".into(), needs, ..WhyNot::default() };
    let explanation = why_not(&journal, &asked, Moment::Now, LeaderSettings::default());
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
fn an_agent_is_not_said_to_have_its_revocable_cpus() {
    let mut tape = Tape::new();
    let agent = tape.step("RegisterAgent", |world| world.agent("cpus:0.5;mem:512"));
    tape.step("Subscribe", |world| world.framework(&["batch"]));
    let session = tape.world.state.agents[&agent].session().expect("connected");
    let estimate = revocable(&resources("cpus:0.25"));
    tape.step("Oversubscribe", |world| world.must(Oversubscribe { agent, session, estimate }));
    let message = first_message(tape);
    assert!(message.ends_with("it has 0.5 of 1 cpus needed"), "{message}");
}

#[test]
fn names_the_unanswered_offer_that_consumes_a_limit() {
    let (mut tape, framework) = cluster();
    set_quota(&mut tape, "ops", "batch", limit("cpus:0.5"));
    tape.step("Allocate", World::allocate);
    let offer = tape.world.state.offer_text(tape.world.offers(framework)[0]);
    let holder = &tape.world.state.frameworks[&framework].wire_id;
    let expected = format!("(0.5 of it in unanswered offers: {offer} to framework {holder})");
    let message = first_message(tape);
    assert!(message.ends_with(&expected), "{message}");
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

/// Returns the verdict and message for the only agent, without stating any needs.
fn verdict_without_needs(tape: &Tape) -> (String, String) {
    let context =
        Context { now: tape.world.now, seed: 0, principal: None, settings: Arc::default() };
    let query = WhyNot { framework: "0000".into(), ..WhyNot::default() };
    let question = query.question(&tape.world.state, "now").expect("a known framework");
    let agent = crate::explain(&tape.world.state, &context, &question).roles[0].agents[0].clone();
    (agent.verdict, agent.message)
}

fn decline_all(tape: &mut Tape, framework: FrameworkId) {
    let offers = tape.world.offers(framework);
    assert!(!offers.is_empty(), "the framework holds no offer");
    tape.step("Decline", |world| world.must(Decline { framework, offers, refuse_seconds: None }));
}

/// Launches a task with one CPU under a limit, and clears the filter that the launch leaves.
fn limited_cluster(text: &str) -> (Tape, FrameworkId) {
    let (mut tape, framework) = cluster();
    set_quota(&mut tape, "ops", "batch", limit(text));
    tape.step("Accept", |world| world.launch(framework, "t", "cpus:1;mem:32"));
    tape.step("Revive", |world| world.must(Revive { framework, roles: Vec::new() }));
    (tape, framework)
}

#[test]
fn names_an_exhausted_limit_that_prevents_all_offers() {
    let (mut tape, framework) = limited_cluster("cpus:1;mem:32768");
    tape.step("Allocate", World::allocate);
    assert_eq!(tape.world.offers(framework), []);
    let (verdict, message) = verdict_without_needs(&tape);
    let cause = "role 'batch' consumes 1 of its limit of 1 cpus";
    assert!(verdict == "LIMIT" && message.starts_with(cause), "{verdict}: {message}");
}

#[test]
fn names_a_limit_that_shrank_a_declined_offer() {
    let (mut tape, framework) = limited_cluster("cpus:1.5;mem:32768");
    assert_eq!(verdict_without_needs(&tape).0, "NEXT");
    tape.step("Allocate", World::allocate);
    decline_all(&mut tape, framework);
    let (verdict, message) = verdict_without_needs(&tape);
    let cap = "; offers are capped because role 'batch' consumes 1 of its limit of 1.5 cpus";
    assert!(verdict == "REFUSED" && message.ends_with(cap), "{verdict}: {message}");
}

#[test]
fn limit_on_an_optional_resource_is_not_blamed() {
    let (mut tape, framework) = limited_cluster("gpus:0");
    assert_eq!(verdict_without_needs(&tape).0, "NEXT");
    tape.step("Allocate", World::allocate);
    decline_all(&mut tape, framework);
    let (verdict, message) = verdict_without_needs(&tape);
    assert!(verdict == "REFUSED" && !message.contains("limit"), "{verdict}: {message}");
}

#[test]
fn names_a_guarantee_that_withholds_all_cpus() {
    let (mut tape, _) = cluster();
    let guarantees = amounts(&resources("cpus:4"));
    set_quota(&mut tape, "ops", "web", Quota { guarantees, ..Quota::default() });
    let (verdict, message) = verdict_without_needs(&tape);
    let cause = "role 'web' consumes 0 of its guarantee of 4 cpus, so offers contain no cpus";
    assert!(verdict == "GUARANTEES" && message.ends_with(cause), "{verdict}: {message}");
}

#[test]
fn framework_is_found_by_a_unique_name() {
    let (mut tape, _) = cluster();
    let find = |tape: &Tape, name: &str| {
        let query = WhyNot { framework: name.into(), ..WhyNot::default() };
        let question = query.question(&tape.world.state, "now");
        question.map(|it| it.framework).map_err(|error| error.to_string())
    };
    let first = tape.named_framework("analytics", &["a"]);
    assert_eq!(find(&tape, "analytics"), Ok(first));
    let typo = "unknown framework 'analytcs' now; did you mean analytics?";
    assert_eq!(find(&tape, "analytcs"), Err(typo.into()));
    let second = tape.named_framework("analytics", &["a"]);
    let error = find(&tape, "analytics").expect_err("two frameworks");
    assert!(error.contains("ambiguous") && error.ends_with("c-0001 or c-0002?"), "{error}");
    tape.step("Teardown", |world| world.must(Teardown { framework: first }));
    assert_eq!(find(&tape, "analytics"), Ok(second));
}
