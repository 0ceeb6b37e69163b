//! Adoption: the masters take over the reservations, volumes, frameworks, executors and tasks that an agent
//! has and the journal lacks, after a restore from backup or a migration.
//!
//! [`AdmitAgent`](admit::AdmitAgent) detects that an agent is ahead of the journal and requires its
//! [`Inventory`](crate::adoption::Inventory), which then replaces the journal's record of that agent in one decision.

pub(crate) mod admit;
mod reconcile;
#[cfg(test)]
mod tests;
