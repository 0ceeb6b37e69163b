//! Tests of offer eligibility: filters, reservations, capabilities and minimum resources.

use std::sync::Arc;

use crate::agent::{Attribute, Domain};
use crate::allocator::{Allocate, Obstacle, Skip, Step, allocate};
use crate::framework::{Description, Revive, Suppress, Update};
use crate::offer::{Constraint, Decline, OfferConstraints, Operation, Predicate, Selector};
use crate::quota::Amounts;
use crate::testing::{World, command_task, plus, reserved, resources, revocable, shared, volume};
use crate::types::capability::{Capabilities, framework as capability};
use crate::types::resources::{Name, Resources, Scalar};
use crate::{AgentId, Context, FrameworkId};

/// Runs a cycle and returns all resources offered to a framework.
fn offered(world: &mut World, framework: FrameworkId) -> Resources {
    world.allocate();
    let offers = world.offers(framework);
    offers.iter().flat_map(|id| &world.state.offers[id].resources).cloned().collect()
}

fn check(world: &mut World, framework: FrameworkId, expected: &str) {
    let found = offered(world, framework);
    assert_eq!(found, resources(expected), "{found}");
}

/// Returns the steps of a cycle over agent 0.
fn steps(world: &World) -> Vec<Step> {
    let context = Context {
        now: world.now,
        seed: 0,
        principal: None,
        settings: world.settings.clone().into(),
    };
    let mut steps = Vec::new();
    allocate(&world.state, &context, Some(&[AgentId(0)]), &mut steps);
    steps
}

fn passed_over(world: &World) -> Vec<(FrameworkId, Obstacle)> {
    let steps = steps(world).into_iter();
    steps
        .filter_map(|step| match step {
            Step::PassedOver(_, framework, _, why) => Some((framework, why)),
            Step::Skipped(..) | Step::Offered(..) => None,
        })
        .collect()
}

fn decline(world: &mut World, framework: FrameworkId, refuse_seconds: Option<f64>) {
    let offers = world.offers(framework);
    world.must(Decline { framework, offers, refuse_seconds });
}

fn with_capabilities(world: &mut World, roles: &[&str], capabilities: &[i32]) -> FrameworkId {
    let mut subscribe = world.subscription(None, roles);
    let none = Capabilities::default();
    subscribe.description.capabilities =
        capabilities.iter().fold(none, |sum, capability| sum.with(*capability));
    world.subscribe(subscribe)
}

#[test]
fn an_agents_free_resources_form_one_offer() {
    let mut world = World::new();
    let has = "cpus:4;mem:1024;disk:100;ports:[1-9]";
    world.agent(has);
    let framework = world.framework(&["*"]);
    check(&mut world, framework, has);
    assert_eq!(world.offers(framework).len(), 1);
    assert!(world.state.book.free.is_empty(), "no free resources remain");
    let other = world.framework(&["*"]);
    check(&mut world, other, "");
}

#[test]
fn an_agent_named_twice_is_offered_once() {
    let mut world = World::new();
    let agents = [world.agent("cpus:1;mem:64"), world.agent("cpus:2;mem:64")];
    let framework = world.framework(&["*"]);
    world.must(Allocate::of(vec![agents[1], agents[1], AgentId(9)]));
    let offers = world.offers(framework);
    let named: Vec<_> = offers.iter().map(|id| world.state.offers[id].agent).collect();
    assert_eq!(named, [agents[1]]);
}

#[test]
fn resources_below_the_minimum_are_not_offered() {
    for (has, offers) in [
        ("cpus:0.009;mem:31.999;disk:9999", 0),
        ("cpus:0.01", 1),
        ("mem:32", 1),
        ("ports:[1-1000]", 0),
    ] {
        let mut world = World::new();
        world.agent(has);
        let framework = world.framework(&["*"]);
        world.allocate();
        assert_eq!(world.offers(framework).len(), offers, "{has}");
    }
}

#[test]
fn a_filter_applies_until_it_expires_or_more_is_free() {
    let mut world = World::new();
    let agent = world.agent("cpus:4;mem:1024");
    let framework = world.framework(&["*"]);
    world.launch(framework, "t", "cpus:1;mem:24");
    check(&mut world, framework, "cpus:3;mem:1000");
    decline(&mut world, framework, None);
    world.pass_ms(4_999);
    check(&mut world, framework, "");
    assert_eq!(passed_over(&world), [(framework, Obstacle::Filter)]);
    world.pass_ms(1);
    check(&mut world, framework, "cpus:3;mem:1000");
    decline(&mut world, framework, Some(3600.0));
    check(&mut world, framework, "");
    world.update(framework, "t", crate::TaskState::Finished, 1).expect("accepted");
    check(&mut world, framework, "cpus:4;mem:1024");
    assert_eq!(world.state.offers.values().next().expect("an offer").agent, agent);
}

#[test]
fn filters_apply_per_framework_and_role() {
    let mut world = World::new();
    world.agent("cpus:4;mem:1024");
    let first = world.framework(&["a", "b"]);
    world.allocate();
    let role = world.state.offers.values().next().expect("an offer").role.clone();
    decline(&mut world, first, Some(60.0));
    world.allocate();
    let again = world.state.offers.values().next().expect("an offer");
    assert_ne!(again.role, role, "filters are per role");
    decline(&mut world, first, Some(60.0));
    check(&mut world, first, "");
    let second = world.framework(&["a"]);
    check(&mut world, second, "cpus:4;mem:1024");
}

#[test]
fn revive_clears_filters_and_suppress_does_not() {
    let mut world = World::new();
    world.agent("cpus:4;mem:1024");
    let framework = world.framework(&["*"]);
    world.allocate();
    decline(&mut world, framework, Some(60.0));
    world.must(Suppress { framework, roles: Vec::new() });
    assert_eq!(world.state.book.filters.len(), 1);
    world.must(Revive { framework, roles: Vec::new() });
    assert!(world.state.book.filters.is_empty());
    check(&mut world, framework, "cpus:4;mem:1024");
    decline(&mut world, framework, None);
    world.must(Suppress { framework, roles: Vec::new() });
    world.pass_ms(10_000);
    check(&mut world, framework, "");
}

#[test]
fn filters_are_removed_on_expiry_and_with_their_agent_or_framework() {
    let mut world = World::new();
    let agent = world.agent("cpus:4;mem:1024");
    let framework = world.framework(&["*"]);
    let refuse = |world: &mut World, framework: FrameworkId, seconds: f64| {
        world.allocate();
        decline(world, framework, Some(seconds));
        assert_eq!(world.state.book.filters.len(), 1);
    };
    refuse(&mut world, framework, 2.0);
    world.pass_ms(2_000);
    refuse(&mut world, framework, 2.0); // The expired filter is dropped without a tick.
    world.pass_ms(2_000);
    refuse(&mut world, framework, 1e9);
    let session = world.state.frameworks[&framework].session().expect("connected");
    world.must(crate::framework::Disconnect { framework, session });
    assert!(world.state.book.filters.is_empty());
    let other = world.framework(&["*"]);
    refuse(&mut world, other, 1e9);
    let session = world.state.agents[&agent].session().expect("connected");
    world.must(crate::agent::Unregister { agent, session });
    assert!(world.state.book.filters.is_empty());
}

#[test]
fn a_disconnected_agent_is_not_offered() {
    let mut world = World::new();
    let agent = world.agent("cpus:4;mem:1024");
    let framework = world.framework(&["*"]);
    world.disconnect(agent);
    check(&mut world, framework, "");
    assert_eq!(steps(&world), [Step::Skipped(agent, Skip::Inactive)]);
    let again = world.hello(Some(agent), "cpus:4;mem:1024");
    world.must(again);
    check(&mut world, framework, "cpus:4;mem:1024");
    assert_eq!(steps(&world), [Step::Skipped(agent, Skip::TooLittle)]);
}

#[test]
fn reservations_are_offered_to_their_role_and_its_descendants() {
    let mut world = World::new();
    world.agent("cpus:1;mem:64;cpus(eng):2;mem(eng):64;cpus(eng/web):4;cpus(db):8");
    let web = world.framework(&["eng/web"]);
    check(&mut world, web, "cpus:1;mem:64;cpus(eng):2;mem(eng):64;cpus(eng/web):4");
    decline(&mut world, web, Some(0.0));
    world.must(Suppress { framework: web, roles: Vec::new() });
    let eng = world.framework(&["eng"]);
    check(&mut world, eng, "cpus:1;mem:64;cpus(eng):2;mem(eng):64");
    let db = world.framework(&["db"]);
    check(&mut world, db, "cpus(db):8");
    let ops = world.framework(&["ops"]);
    check(&mut world, ops, "");
}

#[test]
fn reserved_resources_are_offered_without_unreserved_ones() {
    let mut world = World::new();
    world.agent("cpus:1;mem:64;disk:10;cpus(eng):2;mem(eng):64");
    let star = world.framework(&["*"]);
    check(&mut world, star, "cpus:1;mem:64;disk:10");
    let below = world.framework(&["eng/web/a"]);
    check(&mut world, below, "cpus(eng):2;mem(eng):64");
}

#[test]
fn agents_with_gpus_require_the_gpu_capability() {
    let mut world = World::new();
    world.agent("cpus:4;mem:1024;gpus:2");
    let plain = with_capabilities(&mut world, &["*"], &[]);
    check(&mut world, plain, "");
    assert_eq!(passed_over(&world), [(plain, Obstacle::Gpus)]);
    let with_capabilities = with_capabilities(&mut world, &["*"], &[capability::GPU_RESOURCES]);
    check(&mut world, with_capabilities, "cpus:4;mem:1024;gpus:2");
}

#[test]
fn revocable_resources_require_the_capability() {
    let mut world = World::new();
    let oversubscribed = revocable(&resources("cpus:2"));
    let mut hello = world.hello(None, "cpus:1;mem:64");
    hello.estimate = oversubscribed.clone();
    world.must(hello);
    let plain = with_capabilities(&mut world, &["*"], &[]);
    check(&mut world, plain, "cpus:1;mem:64");
    assert_eq!(passed_over(&world), [(plain, Obstacle::TooLittle)]);
    let with_capabilities =
        with_capabilities(&mut world, &["*"], &[capability::REVOCABLE_RESOURCES]);
    assert_eq!(offered(&mut world, with_capabilities), oversubscribed);
}

#[test]
fn refined_reservations_require_the_capability() {
    let mut world = World::new();
    world.agent("cpus:1;mem:64;cpus(eng):2");
    let refined = reserved(&resources("cpus(eng):2"), "eng/web");
    let full = world.framework(&["eng/web"]);
    world.operate(full, vec![Operation::reserve(Ok(refined.clone()))]);
    world.must(Suppress { framework: full, roles: Vec::new() });
    let plain = with_capabilities(&mut world, &["eng/web"], &[]);
    check(&mut world, plain, "cpus:1;mem:64");
    world.must(Revive { framework: full, roles: Vec::new() });
    assert_eq!(offered(&mut world, full), refined);
}

#[test]
fn shared_volumes_in_use_are_offered_to_capable_frameworks() {
    let mut world = World::new();
    let agent = world.agent("cpus:4;mem:1024;disk:64");
    let volume = shared(&volume("v", "a", 64));
    let abilities = [capability::SHARED_RESOURCES];
    let first = with_capabilities(&mut world, &["a"], &abilities);
    let mut task = command_task("t", agent, "cpus:1;mem:64");
    task.resources.add_all(&volume);
    let operations = vec![
        Operation::reserve(Ok(reserved(&resources("disk:64"), "a"))),
        Operation::create(Ok(volume.clone())),
        Operation::Launch(vec![task]),
    ];
    world.operate(first, operations);
    world.must(Suppress { framework: first, roles: Vec::new() });
    let plain = with_capabilities(&mut world, &["a"], &[]);
    check(&mut world, plain, "cpus:3;mem:960");
    decline(&mut world, plain, Some(60.0));
    let second = with_capabilities(&mut world, &["a"], &abilities);
    assert_eq!(offered(&mut world, second), plus(&resources("cpus:3;mem:960"), &volume));
}

#[test]
fn a_shared_volume_counts_once_in_a_share() {
    let mut world = World::new();
    let agent = world.agent("cpus:4;mem:1024;disk:100");
    let volume = shared(&volume("v", "a", 60));
    let framework = with_capabilities(&mut world, &["a"], &[capability::SHARED_RESOURCES]);
    let tasks = ["t", "u"].map(|id| {
        let mut task = command_task(id, agent, "cpus:1;mem:64");
        task.resources.add_all(&volume);
        task
    });
    let operations = vec![
        Operation::reserve(Ok(reserved(&resources("disk:60"), "a"))),
        Operation::create(Ok(volume)),
        Operation::Launch(tasks.to_vec()),
    ];
    world.operate(framework, operations);
    assert_eq!(world.state.tasks.len(), 2);
    let held = &world.state.book.held.of(&(framework, "a".into())).expect("something").quantities;
    let share = held.share_of(&world.state.book.total);
    assert!((share - 0.6).abs() < 1e-9, "{share}");
}

#[test]
fn offer_constraints_select_agents() {
    let mut world = World::new();
    for (host, rack) in [("node-1", "a"), ("node-2", "b")] {
        let mut hello = world.hello(None, "cpus:1;mem:64");
        hello.description.hostname = host.into();
        hello.description.attributes =
            vec![Attribute { name: "rack".into(), text: Some(rack.into()) }];
        world.must(hello);
    }
    let mut subscribe = world.subscription(None, &["a", "b"]);
    let rack = Constraint {
        selector: Selector::Attribute("rack".into()),
        predicate: Predicate::TextEquals("b".into()),
    };
    let groups = vec![vec![rack]];
    let of_a = OfferConstraints(Arc::new([("a".into(), groups.clone())].into()));
    let of_both = [("a".into(), groups.clone()), ("b".into(), groups)];
    subscribe.constraints = OfferConstraints(Arc::new(of_both.into()));
    let framework = world.subscribe(subscribe);
    world.allocate();
    let [offer] = world.offers(framework)[..] else { panic!("one offer") };
    assert_eq!(world.state.offers[&offer].agent, AgentId(1));
    assert_eq!(passed_over(&world), [(framework, Obstacle::Constraints); 2]);
    // After this update, role b accepts any agent.
    let description = Description::clone(&world.state.frameworks[&framework].description);
    let (suppressed, constraints) = (Vec::new(), of_a);
    world.must(Update { framework, description, suppressed, constraints });
    world.lead(2);
    let again = world.subscription(Some("c-0000"), &["a", "b"]);
    world.allocate();
    assert_eq!(world.offers(framework).len(), 1, "the framework has not resubscribed yet");
    world.subscribe(again);
    world.allocate();
    assert_eq!(world.offers(framework).len(), 2, "resubscription clears the constraints");
}

#[test]
fn minimum_allocatable_resources_are_enforced() {
    let parse_minimums = |text: &str| -> Vec<Amounts> {
        let texts = text.split('|').filter(|text| !text.is_empty());
        let amounts = |text: &str| {
            let parts = resources(text);
            parts.iter().map(|it| (it.name.clone(), Scalar(it.value.thousandths()))).collect()
        };
        texts.map(amounts).collect()
    };
    for (defaults, own, offered) in [
        ("cpus:2|mem:100", None, false),
        ("cpus:2|mem:64", None, true),
        ("cpus:1;mem:100", None, false),
        ("cpus:1;mem:64", None, true),
        ("", None, true),
        ("cpus:2", Some("cpus:1"), true),
        ("cpus:2", Some(""), true),
        ("cpus:1", Some("cpus:2"), false),
        ("", Some("gpus:1|disk:1"), false),
        ("cpus:0.01;mem:32;ports:1", None, true),
        ("ports:10;names:2", None, true),
        ("ports:11|names:3", None, false),
        ("", Some("cpus:1;ports:10"), true),
        ("", Some("cpus:1;ports:11"), false),
    ] {
        let mut world = World::new();
        world.settings.offer_minimums = parse_minimums(defaults);
        world.agent("cpus:1;mem:64;ports:[1-10];names:{a,b}");
        let mut subscribe = world.subscription(None, &["a"]);
        let minimums = &mut subscribe.description.minimums;
        minimums.extend(own.map(|own| ("a".into(), parse_minimums(own))));
        let framework = world.subscribe(subscribe);
        world.allocate();
        let found = !world.offers(framework).is_empty();
        assert_eq!(found, offered, "{defaults} for all, {own:?} for the role");
    }
}

#[test]
fn remote_agents_require_region_awareness() {
    let mut world = World::new();
    world.settings.region = Some("eu".into());
    for region in ["eu", "us"] {
        let mut hello = world.hello(None, "cpus:1;mem:64");
        hello.description.domain = Some(Domain { region: region.into(), zone: "z".into() });
        world.must(hello);
    }
    let framework = world.framework(&["a"]);
    world.allocate();
    let [offer] = world.offers(framework)[..] else { panic!("one offer") };
    assert_eq!(world.state.offers[&offer].agent, AgentId(0));
    let mut subscribe = world.subscription(None, &["a"]);
    let capabilities = &mut subscribe.description.capabilities;
    *capabilities = capabilities.with(capability::REGION_AWARE);
    let aware = world.subscribe(subscribe);
    world.allocate();
    assert_eq!(world.offers(aware).len(), 1);
}

#[test]
fn flags_control_gpu_filtering_and_fair_sharing_exclusions() {
    let mut world = World::new();
    world.settings.filter_gpu_resources = false;
    world.agent("cpus:8;mem:6400;gpus:1");
    let framework = world.framework(&["a"]);
    world.launch(framework, "t", "gpus:1");
    for (unshared, expected) in [(vec![], 1.0), (vec![Name::Gpus], 0.0)] {
        world.settings.unshared = unshared;
        let tree = crate::allocator::tree::Tree::new(&world.state, &world.settings, 0, None);
        let role = tree
            .children(crate::allocator::tree::ROOT, crate::allocator::siblings::PartitionMask::ALL)
            .next()
            .expect("a role");
        assert!((tree.share(role) - expected).abs() < 1e-9, "{}", tree.share(role));
    }
}
