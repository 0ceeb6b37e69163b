//! Allocator tests.

mod eligibility;
mod explain;
mod fairness;
mod properties;
mod proposals;
mod rules;
