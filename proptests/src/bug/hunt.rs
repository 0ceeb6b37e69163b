//! Runs seeds with a planted bug until an invariant is violated.

use std::time::{Duration, Instant};

use super::Bug;
use super::plans::plan;
use crate::invariants::Violation;
use crate::plan::Shape;
use crate::run::{run, run_until};

/// The cluster size for mutation tests.
pub const SHAPE: Shape = Shape { masters: 3, agents: 3, schedulers: 7, tasks: 6 };

/// A search for a seed that exposes a planted bug.
#[derive(Clone, Copy, Debug)]
pub struct Hunt {
    /// The planted bug.
    pub bug: Bug,
    /// The first seed.
    pub seed: u64,
    /// The maximum number of seeds to try.
    pub seeds: u64,
}

/// The result of a successful search.
#[derive(Clone, Debug)]
pub struct Caught {
    /// The seed that shows the bug.
    pub seed: u64,
    /// The violated invariant.
    pub violation: Violation,
    /// The simulated time over all seeds, in milliseconds.
    pub simulated_ms: u64,
    /// The elapsed real time.
    pub took: Duration,
}

impl Bug {
    /// Returns the seed with which a search starts, because it last exposed the bug.
    pub fn first_seed(self) -> u64 {
        match self {
            Self::UntrackedUpdateIgnored => 1,
            Self::ReturningInstanceKilled => 2,
            Self::TurnsForgotten | Self::GangTakesUnusableOffers => 3,
            Self::ReplicaDataLeftBehind => 7,
            Self::RoundsMixed => 21,
            _ => 0,
        }
    }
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
                // A run that also fails without the bug proves nothing.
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
    /// Returns whether the violated invariant is one that should detect this bug.
    pub fn is_expected(&self, bug: Bug) -> bool {
        bug.detected_by().iter().any(|it| self.violation.invariant.starts_with(it))
    }
}
