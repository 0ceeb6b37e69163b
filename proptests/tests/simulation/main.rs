//! Simulated clusters: generated seeds, regressions, determinism, and planted bugs that must be detected.

mod backups;
mod clocks;
mod determinism;
mod faults;
mod lost_history;
mod members;
mod mutations;
mod project;
mod regressions;
mod seeds;
mod services;
mod sharing;
mod spread;

use proptests::bug::SHAPE;
