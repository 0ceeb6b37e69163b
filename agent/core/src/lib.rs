//! The agent's state machine: turns inputs into checkpoint events and effects. No I/O, clock or randomness.

pub mod decide;
pub mod deferral;
pub mod history;
pub mod idle_cpus;
pub mod outlet;
pub mod state;
#[cfg(feature = "simulation")]
pub mod testing;

#[cfg(feature = "simulation")]
use testing::planted;

/// Returns whether a mutation test has planted this bug: never, so the compiler removes the bug's branch.
#[cfg(not(feature = "simulation"))]
const fn planted(_bug: &str) -> bool {
    false
}
