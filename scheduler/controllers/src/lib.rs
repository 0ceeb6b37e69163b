//! The leader's decisions about work outside the journal, such as backups and certificates.
//!
//! A [`Controller`] is a pure function: the committed state, reports and the time go in, and commands and orders come
//! out. An [`Adapter`] supplies the reports and performs the orders. The master's runner connects both to the journal,
//! and the simulation uses the same runner with other adapters.
//!
//! `framework` is the lowest layer. Every other module has the controllers of one subject.
#![forbid(unsafe_code)]

pub mod authority;
pub mod autoscale;
pub mod backups;
pub mod conditions;
pub mod failover;
mod framework;
pub mod images;
pub mod ingress;
pub mod network;
pub mod overuse;
pub mod probes;
pub mod retirements;
pub mod secrets;
pub mod webhooks;

#[cfg(test)]
use framework::testing;
pub use framework::{Adapter, Controller, Driver, Input, OrderId, Plan, Round, Status};

/// Returns whether a mutation test has planted this bug.
#[cfg(feature = "simulation")]
fn planted(bug: &str) -> bool {
    scheduler_core::PLANTED.get() == Some(bug)
}

#[cfg(not(feature = "simulation"))]
const fn planted(_bug: &str) -> bool {
    false
}
