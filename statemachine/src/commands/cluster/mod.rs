//! Cluster-wide commands: elections, feature levels, timeouts and weights.

pub(crate) mod elect;
pub(crate) mod epoch;
pub(crate) mod feature_level;
mod history;
mod outage;
pub(crate) mod suspension;
#[cfg(test)]
mod tests;
pub(crate) mod tick;
pub(crate) mod weights;
