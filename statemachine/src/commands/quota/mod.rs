//! Quota: guarantees and limits for a role and its sub-roles. Offers and reservation changes never exceed a
//! limit. A role can exceed it only when an agent registers with existing tasks or reservations, or an operator
//! forces a lower limit.

pub(crate) mod set;
#[cfg(test)]
mod tests;
