//! Allocation at increasing cluster sizes: plain, and with quotas, filters or nested roles.

use statemachine::State;
use statemachine::allocator::Allocate;

use crate::allocator::cluster::{cluster, cycle, cycles, decline, run, team, team_of_org, usual};
use crate::allocator::measure::{compare, interleaved, timed};
use crate::allocator::quotas;

const ROUNDS: u64 = 11;
const VARIANTS: [&str; 4] = ["plain", "with quotas", "with filters", "with hierarchies"];

pub(crate) fn measure(agents: u32, frameworks: u32) {
    println!("{agents} agents, {frameworks} frameworks in 50 roles");
    let plain = cluster(agents, usual, frameworks, team);
    let mut limited = plain.clone();
    quotas::set(&mut limited, agents, 50, team);
    let nested = cluster(agents, usual, frameworks, team_of_org);
    let filtered = plain.clone();
    let idle = [(plain, 0.0), (limited, 0.0), (filtered, 3600.0), (nested, 0.0)];
    let idle = idle.map(|(state, seconds)| declined(state, seconds));
    let times = interleaved(ROUNDS, &idle, |state, seed| cycles(&mut state.clone(), seed));
    compare("all that is free: decide", &VARIANTS, &times);
    let times = interleaved(ROUNDS, &idle, |state, seed| {
        let mut state = state.clone();
        timed(|| run(&mut state, seed, Allocate::default())).1
    });
    compare("one cycle: decide and make offers", &VARIANTS, &times);
    let churned = idle.map(churned);
    let times = interleaved(ROUNDS, &churned, |state, seed| cycle(state, seed).1);
    compare("1 % churn: decide", &VARIANTS, &times);
}

/// Offers and declines each agent ten times, with filters of `seconds`. Offers reallocate agents in memory, so all
/// variants do this, and only their filters differ.
fn declined(mut state: State, seconds: f64) -> State {
    for seed in 0..10 {
        cycles(&mut state, seed);
        decline(&mut state, 1, seconds);
    }
    state
}

/// Offers everything, then declines about 1% of the offers without a filter. The step is prime so that all roles are
/// affected: offers rotate through the roles.
fn churned(mut state: State) -> State {
    cycles(&mut state, 1);
    decline(&mut state, 101, 0.0);
    state
}
