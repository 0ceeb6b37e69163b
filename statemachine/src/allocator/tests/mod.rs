//! Allocator tests.

mod eligibility;
mod exclusions;
mod explain;
mod fairness;
mod properties;
mod proposals;
mod rules;
mod tenants;
