//! Model-based test: random calls run against the state machine and a reference model ([`model::Model`]). After
//! each call, their results, messages and states must match.
//!
//! `MODEL_CASES=5000 cargo test -p statemachine --test model` runs more cases, and `MODEL_SEED=…` other
//! ones. Add the calls that a failure prints to `regressions.rs`.

mod agents;
mod amounts;
mod call;
mod client_calls;
mod compare;
mod drive;
mod frameworks;
mod messages;
mod model;
mod offers;
mod operator_calls;
mod operators;
mod regressions;
mod tasks;

use proptest::test_runner::{Config, RngAlgorithm, TestCaseError, TestError, TestRng, TestRunner};

use crate::call::Call;
use crate::drive::Pair;

/// The number of histories in a default run.
const CASES: u32 = 150;
/// The maximum length of a history.
const CALLS_MAX: usize = 150;

fn number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|error| panic!("reading {name}={text}: {error}")))
}

/// Runs a history, starting with two agents and two frameworks.
fn check(calls: &[Call]) {
    let mut pair = Pair::new();
    for size in [7, 3] {
        pair.act(&Call::Register { size });
    }
    for (roles, is_aware) in [(3, true), (5, false)] {
        pair.act(&Call::Subscribe { roles, is_aware, timeout: 0 });
    }
    for call in calls {
        pair.act(call);
    }
}

#[test]
fn the_state_machine_matches_the_model() {
    let seed = number("MODEL_SEED").unwrap_or(0);
    let cases = number("MODEL_CASES").map_or(CASES, |cases| cases as u32);
    let bytes: Vec<u8> = seed.to_be_bytes().repeat(4);
    let config = Config { cases, failure_persistence: None, ..Config::default() };
    let rng = TestRng::from_seed(RngAlgorithm::ChaCha, &bytes);
    let mut runner = TestRunner::new_with_rng(config, rng);
    let calls = proptest::collection::vec(call::call(), 1..CALLS_MAX);
    let outcome = runner.run(&calls, |calls| {
        check(&calls);
        Ok::<(), TestCaseError>(())
    });
    if let Err(TestError::Fail(reason, calls)) = &outcome {
        panic!("MODEL_SEED={seed}: {reason}\nafter {calls:#?}");
    }
    assert!(outcome.is_ok(), "MODEL_SEED={seed}: {outcome:?}");
}

#[test]
fn regression_cases_pass() {
    for (label, calls) in regressions::cases() {
        let held = std::panic::catch_unwind(|| check(&calls));
        assert!(held.is_ok(), "{label}");
    }
}
