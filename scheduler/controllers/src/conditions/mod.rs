//! Finds the cluster's problems, and records them as conditions.
//!
//! A [`Survey`] lists the problems of one moment. [`Recorder`] journals those that last. Readers combine a survey of their own with
//! the recorded conditions, so that damping never hides a problem from them.

mod findings;
mod hosts;
mod platform;
mod recorder;
mod survey;
#[cfg(test)]
mod tests;
mod workloads;

pub use self::findings::{Findings, Verdict};
pub use self::recorder::Recorder;
pub use self::survey::Survey;
