//! Runs seeds with a planted bug until an invariant is violated.

use std::time::{Duration, Instant};

use super::Bug;
use crate::invariants::Violation;
use crate::plan::{Action, Plan, Shape, Step};
use crate::run::run;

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
    /// The first seed that shows the bug; none if all of them pass.
    pub fn catch(self) -> Option<Caught> {
        let (started, mut simulated_ms) = (Instant::now(), 0);
        (0..self.seeds).map(|more| self.seed.wrapping_add(more)).find_map(|seed| {
            let plan = plan(seed, self.bug);
            let outcome = run(&plan, Some(self.bug), false);
            simulated_ms += outcome.simulated_ms;
            let violation = outcome.violation?;
            // what fails without the bug too says nothing of it
            let same = run(&plan.until(outcome.simulated_ms), None, false);
            if same.violation.is_some() {
                return None;
            }
            Some(Caught { seed, violation, simulated_ms, took: started.elapsed() })
        })
    }
}

impl Caught {
    /// Whether an invariant has shown the bug that is there to show it.
    pub fn is_expected(&self, bug: Bug) -> bool {
        bug.shown_by().iter().any(|it| self.violation.invariant.starts_with(it))
    }
}

/// A plan like any other, or one with much of the fault that a bug needs to show.
fn plan(seed: u64, bug: Bug) -> Plan {
    // who waits in vain shows where there is more to be asked about
    let agents = if bug == Bug::TurnsForgotten { 10 } else { SHAPE.agents };
    let mut plan = Plan::generate(seed, Shape { agents, ..SHAPE });
    let pick = seed as u8;
    let faults: &[(u64, Action)] = match bug {
        Bug::AnswerBeforeSync | Bug::TornEntryTaken => {
            &[(700, Action::CrashMasters { down_ms: 50 })]
        }
        Bug::DamageTaken => &[(700, Action::FlipBits { pick, down_ms: 50 })],
        // a vote is forgotten while the entries of its term are not on any disk yet
        Bug::VoteForgotten => &[
            (0, Action::SlowDisk { pick: 0, for_ms: 60_000 }),
            (0, Action::SlowDisk { pick: 1, for_ms: 60_000 }),
            (0, Action::SlowDisk { pick: 2, for_ms: 60_000 }),
            (450, Action::CrashMasters { down_ms: 50 }),
        ],
        // one confirms what it cannot write, another is away; then only the third has it, and is away itself
        Bug::FullDiskConfirmed => &[
            (1_000, Action::FillDisk { pick, for_ms: 1_500 }),
            (10, Action::CrashMaster { pick: pick.wrapping_add(1), down_ms: 900 }),
            (800, Action::CrashMaster { pick, down_ms: 50 }),
            (5, Action::CrashMaster { pick: pick.wrapping_add(2), down_ms: 2_000 }),
        ],
        // one is away and one is replaced; what the other two decide is lost if those can lead together afterwards
        Bug::JointSkipped => &[
            (12_000, Action::Isolate { pick: pick % 3, for_ms: 3_000 }),
            (600, Action::ReplaceMaster { pick: pick.wrapping_add(1), lost: false }),
            (2_390, Action::CrashLeader { down_ms: 2_000 }),
        ],
        // only the new one hears of what its leader decides, and then that leader is away
        Bug::LearnersCount => &[
            (12_000, Action::ReplaceMaster { pick, lost: false }),
            (60, Action::Isolate { pick: pick % 3, for_ms: 900 }),
            (0, Action::Isolate { pick: pick.wrapping_add(1) % 3, for_ms: 900 }),
            (890, Action::CrashLeader { down_ms: 2_000 }),
        ],
        // what is ended while its agent is away is owed to that one
        Bug::KillsNotOwed => &[
            (1_500, Action::CrashAgent { pick, down_ms: 900 }),
            (300, Action::Kill { pick }),
            (0, Action::Kill { pick: pick.wrapping_add(1) }),
            (0, Action::Kill { pick: pick.wrapping_add(2) }),
        ],
        Bug::ShutdownsNotOwed => {
            &[(1_500, Action::CrashAgent { pick, down_ms: 900 }), (300, Action::Teardown { pick })]
        }
        Bug::AgentTimeoutLost => &[(2_000, Action::CrashAgent { pick, down_ms: 900 })],
        Bug::AgentsNeverLost | Bug::StreamEndUnheard => {
            &[(5_000, Action::CrashAgent { pick, down_ms: 30_000 })]
        }
        Bug::StaleReads => &[(2_000, Action::IsolateLeader { for_ms: 1_500 })],
        Bug::StaleCallTaken => &[(300, Action::TakeOver { pick })],
        Bug::LingeringForgotten | Bug::StoppedTooEarly => &[(500, Action::Teardown { pick })],
        _ => return plan,
    };
    let steps =
        faults.iter().map(|(after_ms, action)| Step { after_ms: *after_ms, action: *action });
    plan.steps = steps.cycle().take(40).collect();
    plan
}
