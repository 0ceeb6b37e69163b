//! Commands for maintenance schedules, machine modes and inverse offers.

pub(crate) mod consent;
pub(crate) mod inverse;
pub(crate) mod modes;
pub(crate) mod respond;
pub(crate) mod schedule;
#[cfg(test)]
mod tests;
