//! Builds the clusters that the allocator is measured on.

use std::sync::Arc;

use statemachine::allocator::{Allocate, allocate};
use statemachine::offer::{Decline, OfferSpec};
use statemachine::resources::Resources;
use statemachine::testing::{World, resources};
use statemachine::{AgentId, Command, Context, FrameworkId, LeaderSettings, Reply, State, Time};

use crate::allocator::measure::timed;

/// Assigns a framework to one of 50 roles.
pub(crate) fn team(number: u32) -> String {
    format!("team{}", number % 50)
}

/// Assigns a framework to one of 50 roles under 10 parent roles.
pub(crate) fn team_of_org(number: u32) -> String {
    format!("org{}/team{}", number % 10, number % 50)
}

/// Returns the four default resources of an agent.
pub(crate) fn usual(number: u32) -> Resources {
    resources(&format!("cpus:16;mem:65536;disk:500000;ports:[{}-32000]", 31_000 + number % 7))
}

/// Builds a cluster of agents and single-role frameworks.
pub(crate) fn cluster(
    agents: u32,
    resources_of: impl Fn(u32) -> Resources,
    frameworks: u32,
    role: impl Fn(u32) -> String,
) -> State {
    let mut world = World::new();
    let mut state = world.state.clone();
    for number in 0..agents {
        let mut hello = world.hello(None, "");
        hello.description.resources = resources_of(number);
        run(&mut state, 0, hello);
    }
    for number in 0..frameworks {
        let subscribe = world.subscription(None, &[&role(number)]);
        run(&mut state, 0, subscribe);
    }
    state
}

pub(crate) fn run(state: &mut State, seed: u64, command: impl Into<Command>) -> Reply {
    let Context { now, settings, .. } = context(seed);
    settings.decide(state, now, seed, None, &command.into()).expect("accepted").reply
}

fn context(seed: u64) -> Context {
    let settings = Arc::new(LeaderSettings::default());
    Context { now: Time(1_000_000), seed, principal: None, settings }
}

/// Returns the offers of one allocation cycle and the time to compute them.
pub(crate) fn cycle(state: &State, seed: u64) -> (Vec<OfferSpec>, f64) {
    cycle_of(state, seed, None)
}

/// Like [`cycle`], for the given agents only.
pub(crate) fn cycle_of(
    state: &State,
    seed: u64,
    agents: Option<&[AgentId]>,
) -> (Vec<OfferSpec>, f64) {
    let context = context(seed);
    timed(|| allocate(state, &context, agents, &mut ()))
}

/// Runs cycles until everything is offered. Returns the time to compute the offers, excluding the time to apply them.
pub(crate) fn cycles(state: &mut State, seed: u64) -> f64 {
    let mut sum = 0.0;
    loop {
        sum += cycle(state, seed).1;
        if run(state, seed, Allocate::default()) != Reply::Unfinished {
            return sum;
        }
    }
}

/// Declines every `step`th offer.
pub(crate) fn decline(state: &mut State, step: usize, refuse_seconds: f64) {
    let offers: Vec<_> = state.offers.values().step_by(step).cloned().collect();
    for offer in offers {
        let framework: FrameworkId = offer.framework;
        let offers = vec![offer.id];
        run(state, 0, Decline { framework, offers, refuse_seconds: Some(refuse_seconds) });
    }
}
