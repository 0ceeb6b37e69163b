//! Mutation tests: plausible bugs, planted one at a time, that the simulation must detect.
//!
//! Those in `mutation` alter the real state machine's output. Most others are branches in the journal, the
//! master, the scheduler and the agent core, behind `planted("Name")`, which is constant `false` in shipped builds.

mod catalog;
mod hunt;
mod mutation;
mod plans;
mod workload_plans;

pub use catalog::Bug;
pub use hunt::{Caught, Hunt, SHAPE};
