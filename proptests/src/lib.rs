//! Deterministic cluster simulation in one thread and virtual time. The real journal, leader loop,
//! state machine and agent core run on simulated disks, networks and containers. Invariants are checked
//! after every event, and all work must finish once the faults stop.
//!
//! A [`Plan`] determines a run: the same plan gives the same trace, byte for byte.

pub mod act;
pub mod agenda;
pub mod bug;
pub mod client;
pub mod cluster;
pub mod dice;
pub mod executor;
pub mod happening;
pub mod invariants;
pub mod nature;
pub mod network;
pub mod plan;
pub mod run;
pub mod shrink;
pub mod trace;
pub mod world;

pub use bug::Bug;
pub use dice::Dice;
pub use invariants::Violation;
pub use plan::{Action, Plan, PlanError, STEPS_MAX, Shape, Step};
pub use run::{Outcome, run};
