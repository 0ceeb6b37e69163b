//! Tests that combine several replay tools.

mod archives;
mod bit_flips;
mod extent;
mod incidents;
mod secrets;
mod what_if_baseline;
mod what_if_workloads;
mod why_not;
mod workloads;
