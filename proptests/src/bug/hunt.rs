//! Runs seeds with a planted bug until an invariant is violated.

use std::time::{Duration, Instant};

use super::Bug;
use super::plans::plan;
use crate::invariants::Violation;
use crate::plan::Shape;
use crate::run::{run, run_until};

/// The clusters in which bugs are looked for.
pub const SHAPE: Shape = Shape { masters: 3, agents: 3, schedulers: 7, tasks: 6 };

/// A search.
#[derive(Clone, Copy, Debug)]
pub struct Hunt {
    /// What is planted.
    pub bug: Bug,
    /// The first seed.
    pub seed: u64,
    /// How many the bug may survive.
    pub seeds: u64,
}

/// What a search found.
#[derive(Clone, Debug)]
pub struct Caught {
    /// The seed that shows the bug.
    pub seed: u64,
    /// What it breaks.
    pub violation: Violation,
    /// How much simulated time it took, over all seeds, in milliseconds.
    pub simulated_ms: u64,
    /// How much real time.
    pub took: Duration,
}

impl Hunt {
    /// Returns the first seed that violates an expected invariant, or else the first that violates any.
    pub fn catch(self) -> Option<Caught> {
        let (started, mut simulated_ms) = (Instant::now(), 0);
        let mut detections =
            (0..self.seeds).map(|more| self.seed.wrapping_add(more)).filter_map(|seed| {
                let plan = plan(seed, self.bug);
                let outcome = run(&plan, Some(self.bug), false);
                simulated_ms += outcome.simulated_ms;
                let violation = outcome.violation?;
                // what fails without the bug too says nothing of it
                let same = run_until(&plan, None, false, outcome.simulated_ms + 200);
                if same.violation.is_some() {
                    return None;
                }
                Some(Caught { seed, violation, simulated_ms, took: started.elapsed() })
            });
        let first = detections.next()?;
        if first.is_expected(self.bug) {
            return Some(first);
        }
        detections.find(|it| it.is_expected(self.bug)).or(Some(first))
    }
}

impl Caught {
    /// Whether an invariant has shown the bug that is there to show it.
    pub fn is_expected(&self, bug: Bug) -> bool {
        bug.shown_by().iter().any(|it| self.violation.invariant.starts_with(it))
    }
}
