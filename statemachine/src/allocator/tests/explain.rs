//! Tests of allocation explanations.

use std::sync::Arc;

use crate::agent::{Deactivate, Domain, DrainAgent};
use crate::allocator::{Question, RoleAnswer, Standing, explain};
use crate::framework::{Disconnect, Suppress, Teardown};
use crate::offer::{Constraint, Decline, OfferConstraints, Predicate, Selector};
use crate::quota::{Amounts, Before, Quota, SetQuotas};
use crate::testing::{World, resources};
use crate::types::resources::{Name, Scalar};
use crate::{AgentId, Context, FrameworkId};

fn ask(world: &World, framework: FrameworkId, needs: Amounts) -> Vec<RoleAnswer> {
    let settings = world.settings.clone().into();
    let context = Context { now: world.now, seed: 0, principal: None, settings };
    let question = Question { framework, role: None, agent: None, needs };
    explain(&world.state, &context, &question)
}

fn amounts(text: &str) -> Amounts {
    let resources = resources(text);
    resources.iter().map(|it| (it.name.clone(), Scalar(it.value.thousandths()))).collect()
}

/// Explains the first role and compares the verdict for each agent.
fn check(world: &World, framework: FrameworkId, needs: &str, expected: &[(&str, &str)]) {
    let answers = ask(world, framework, amounts(needs));
    let [answer, ..] = &*answers else { panic!("no role: {answers:?}") };
    let words =
        |verdict: &crate::allocator::Verdict| verdict.words(&world.state, framework, world.now);
    let found: Vec<_> = answer.agents.iter().map(|(_, it)| (it.name(), words(it))).collect();
    let found: Vec<_> = found.iter().map(|(name, words)| (*name, &**words)).collect();
    assert_eq!(found, expected);
}

fn quota(world: &mut World, role: &str, guarantees: &str, limits: &str) {
    let quota = Quota { guarantees: amounts(guarantees), limits: amounts(limits) };
    let quotas = vec![(role.into(), quota)];
    world.must(SetQuotas { quotas, force: true, before: Before::Any });
}

const AGENT_RESOURCES: &str = "cpus:4;mem:1024";

#[test]
fn the_holder_of_the_resources_is_named() {
    let mut world = World::new();
    world.agent(AGENT_RESOURCES);
    let first = world.framework(&["a"]);
    check(&world, first, "", &[("NEXT", "the next cycle offers it")]);
    let second = world.framework(&["b"]);
    let client = format!("{} for role 'a'", world.state.frameworks[&first].wire_id);
    let before = format!("the next cycle offers it to {client} first");
    check(&world, second, "", &[("OTHERS_FIRST", &before)]);
    world.allocate();
    check(&world, first, "", &[("OFFERED", "the framework holds offer c-O0")]);
    let offered = format!("the unused resources are offered to {client} in c-O0");
    check(&world, second, "", &[("TAKEN", &offered)]);
    world.launch(first, "t", AGENT_RESOURCES);
    check(&world, second, "", &[("TAKEN", "the agent's resources are in use")]);
    world.must(Teardown { framework: first });
    let stopping = "the agent is still stopping tasks of removed frameworks: c-0000";
    check(&world, second, "", &[("TAKEN", stopping)]);
}

#[test]
fn needs_are_compared_with_the_agents_resources() {
    let mut world = World::new();
    world.agent(AGENT_RESOURCES);
    let framework = world.framework(&["a"]);
    check(&world, framework, "cpus:4", &[("NEXT", "the next cycle offers it")]);
    let small = "the agent has too few resources for this role, even when idle";
    check(&world, framework, "cpus:4.001", &[("TOO_SMALL", small)]);
    world.launch(framework, "t", "cpus:1;mem:24");
    // Regardless of who is offered the rest, only the task's termination would free enough.
    let used = "only cpus:3;mem:1000 is unused";
    check(&world, framework, "cpus:4", &[("TAKEN", used)]);
    world.allocate();
    check(&world, framework, "cpus:4", &[("TAKEN", used)]);
}

#[test]
fn filters_constraints_and_suppression_are_explained() {
    let mut world = World::new();
    world.agent(AGENT_RESOURCES);
    let framework = world.framework(&["a"]);
    world.allocate();
    let offers = world.offers(framework);
    world.must(Decline { framework, offers, refuse_seconds: Some(60.0) });
    world.pass_ms(500);
    let rejected = "an offer filter applies for another 59.500 s";
    check(&world, framework, "", &[("REFUSED", rejected)]);

    let mut hello = world.subscription(None, &["a"]);
    let predicate = Predicate::TextEquals("elsewhere".into());
    let group = vec![Constraint { selector: Selector::Hostname, predicate }];
    hello.constraints = OfferConstraints(Arc::new([("a".into(), vec![group])].into()));
    let constrained = world.subscribe(hello);
    let excluded = "the framework's offer constraints exclude the agent";
    check(&world, constrained, "", &[("CONSTRAINTS", excluded)]);

    world.must(Suppress { framework, roles: vec!["a".into()] });
    let standing_of = |world: &World| {
        let answer = ask(world, framework, Amounts::new()).remove(0);
        assert!(answer.agents.is_empty());
        answer.standing
    };
    assert_eq!(standing_of(&world), Standing::Suppressed);
    let session = world.state.frameworks[&framework].session().expect("connected");
    world.must(Disconnect { framework, session });
    assert_eq!(standing_of(&world), Standing::Disconnected);
    assert!(standing_of(&world).words().is_some() && Standing::Asking.words().is_none());
}

#[test]
fn agent_properties_are_explained() {
    let mut world = World::new();
    world.settings.region = Some("eu".into());
    world.agent("cpus:4;mem:1024;gpus:1");
    let mut hello = world.hello(None, AGENT_RESOURCES);
    let region = Domain { region: "us".into(), zone: "z".into() };
    hello.description.domain = Some(region);
    world.must(hello);
    for _ in 0..2 {
        world.agent(AGENT_RESOURCES);
    }
    world.agent("cpus(b):4;mem(b):1024");
    world.must(Deactivate { agent: AgentId(2) });
    world.must(DrainAgent { agent: AgentId(3), max_grace_ns: None, mark_gone: false });
    let framework = world.framework(&["a"]);
    let expected = [
        ("GPUS", "the agent has GPUs, and the framework lacks GPU_RESOURCES"),
        ("REGION", "the agent is in another region, and the framework lacks REGION_AWARE"),
        ("DEACTIVATED", "an operator deactivated the agent"),
        ("DRAINED", "the agent is drained"),
        ("RESERVED", "the agent's resources are reserved for 'b'"),
    ];
    check(&world, framework, "", &expected);
}

#[test]
fn quota_limits_and_guarantees_are_explained() {
    let mut world = World::new();
    world.agent(AGENT_RESOURCES);
    let framework = world.framework(&["a"]);
    quota(&mut world, "a", "", "cpus:0.001;mem:1");
    let limit = "a quota limit of the role or an ancestor is reached";
    check(&world, framework, "", &[("LIMIT", limit)]);
    quota(&mut world, "a", "", "cpus:2");
    check(&world, framework, "cpus:3", &[("LIMIT", limit)]);
    check(&world, framework, "cpus:2", &[("NEXT", "the next cycle offers it")]);
    quota(&mut world, "a", "", "");
    quota(&mut world, "b", AGENT_RESOURCES, "");
    let kept = "the free resources are held back for unmet quota guarantees";
    check(&world, framework, "", &[("GUARANTEES", kept)]);
}

#[test]
fn unknown_frameworks_and_roles_have_no_explanation() {
    let mut world = World::new();
    let framework = world.framework(&["a"]);
    assert!(ask(&world, FrameworkId(9), Amounts::new()).is_empty());
    let settings = world.settings.clone().into();
    let context = Context { now: world.now, seed: 0, principal: None, settings };
    let (role, needs) = (Some("b".into()), Amounts::new());
    let question = Question { framework, role, agent: None, needs };
    assert!(explain(&world.state, &context, &question).is_empty());
}

#[test]
fn the_amounts_helper_parses_thousandths() {
    assert_eq!(amounts("cpus:2"), [(Name::Cpus, Scalar(2000))].into());
}
