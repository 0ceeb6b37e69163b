//! Finds the cluster's problems, and records them as conditions.
//!
//! A [`Survey`] lists the problems of one moment. [`Recorder`] journals those that last. Readers combine a survey of their own with
//! the recorded conditions, so that damping never hides a problem from them.

mod backups;
mod failover;
mod findings;
mod frameworks;
mod hosts;
mod links;
mod majorities;
mod outages;
mod platform;
mod recorder;
mod reports;
#[cfg(test)]
mod reports_tests;
mod survey;
#[cfg(test)]
mod tests;
mod turns;
mod workloads;

pub use self::backups::Overdue;
pub use self::findings::{Findings, Verdict};
pub use self::platform::expiry_cause;
pub use self::recorder::Recorder;
pub use self::reports::{AgentReport, BrokenLink, ClusterReports, HostReports};
pub use self::survey::Survey;
