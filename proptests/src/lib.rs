//! Deterministic cluster simulation in one thread and virtual time. The real journal, leader loop,
//! state machine and agent core run on simulated disks, networks and containers. Invariants are checked
//! after every event, and all work must finish once the faults stop.
//!
//! A [`Plan`] determines a run: the same plan gives the same trace, byte for byte.

pub mod act;
pub mod bug;
pub mod client;
pub mod cluster;
pub mod environment;
pub mod event_queue;
pub mod executor;
pub mod failover;
pub mod invariants;
pub mod lending;
pub mod network;
pub mod placement;
pub mod plan;
pub mod platform;
pub mod rng;
pub mod run;
pub mod shares;
pub mod shrink;
pub mod sim_event;
pub mod storage;
pub mod tenants;
pub mod trace;
pub mod volumes;
pub mod world;

pub use bug::Bug;
pub use invariants::Violation;
pub use plan::{
    Action, Definition, JobChange, Kind, Plan, PlanError, ProjectChange, Release, Revision,
    STEPS_MAX, ServiceChange, Shape, Step, Subject,
};
pub use rng::Rng;
pub use run::{Outcome, run, violations};
