//! Simulated clusters: fresh seeds, old failures, equal traces, and planted faults that must be found.

mod determinism;
mod faults;
mod members;
mod mutations;
mod regressions;
mod seeds;

use proptests::bug::SHAPE;
