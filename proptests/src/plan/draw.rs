//! Generates the plan for a seed.

use super::{Action, Plan, Shape, Step};
use crate::dice::Dice;

impl Plan {
    /// The plan that belongs to `seed`.
    pub fn generate(seed: u64, shape: Shape) -> Self {
        // another stream than the run's own, so that both can be changed without the other
        let mut dice = Dice::new(seed ^ 0x005e_ed0f_ac71_0115);
        let count = dice.between(4, 24);
        let mut steps: Vec<_> = (0..count).map(|_| step(&mut dice)).collect();
        // after the faults, which stay the same whatever operators do
        for _ in 0..dice.below(count / 2 + 1) {
            let (at, after_ms) = (dice.below(steps.len() as u64 + 1), dice.below(3_000));
            let pick = dice.below(256) as u8;
            steps.insert(at as usize, Step { after_ms, action: of_operator(pick, &mut dice) });
        }
        for _ in 0..dice.below(4) {
            let (at, after_ms) = (dice.below(steps.len() as u64 + 1), dice.below(3_000));
            let pick = dice.below(256) as u8;
            steps.insert(at as usize, Step { after_ms, action: of_masters(pick, &mut dice) });
        }
        if dice.chance(300) {
            let action = Action::HoldFeatureLevel {
                pick: dice.roll() as u8,
                level: dice.between(1, 2) as u8,
                for_ms: while_ms(&mut dice),
            };
            steps.insert(0, Step { after_ms: 0, action });
        }
        Self { seed, shape, steps }
    }
}

fn step(dice: &mut Dice) -> Step {
    let after_ms = if dice.chance(300) { dice.below(100) } else { dice.between(100, 6_000) };
    Step { after_ms, action: action(dice) }
}

/// A while: mostly short, sometimes past every time-out.
fn while_ms(dice: &mut Dice) -> u64 {
    match dice.below(10) {
        0..6 => dice.between(50, 3_000),
        6..9 => dice.between(3_000, 20_000),
        _ => dice.between(20_000, 90_000),
    }
}

/// How wrong a clock is: mostly a little, sometimes by more than every time-out.
fn ahead_ms(dice: &mut Dice) -> u64 {
    if dice.chance(800) { dice.below(3_000) } else { dice.below(3_600_000) }
}

fn action(dice: &mut Dice) -> Action {
    let pick = dice.below(256) as u8;
    match dice.below(35) {
        0..4 => Action::CrashLeader { down_ms: while_ms(dice) },
        4 => Action::CrashMaster { pick, down_ms: while_ms(dice) },
        5 => Action::CrashMasters { down_ms: while_ms(dice) },
        6 => Action::PauseMaster { pick, for_ms: while_ms(dice) },
        7 => Action::SetClock { pick, ahead_ms: ahead_ms(dice) },
        8 | 9 => Action::IsolateLeader { for_ms: while_ms(dice) },
        10 => Action::CutOneWay { from: pick, to: dice.below(256) as u8, for_ms: while_ms(dice) },
        11 => Action::Isolate { pick, for_ms: while_ms(dice) },
        12 | 13 => Action::CrashAgent { pick, down_ms: while_ms(dice) },
        14 => Action::RebootAgent { pick, down_ms: while_ms(dice) },
        15 => Action::RetireAgent { pick },
        16 => Action::CrashExecutor { pick },
        17 => Action::BreakStream { pick },
        18 | 19 => Action::CrashScheduler { pick, down_ms: while_ms(dice) },
        20 => Action::TakeOver { pick },
        21 => Action::Teardown { pick },
        22 => Action::Kill { pick },
        23 => Action::ShutdownExecutor { pick },
        24 => Action::Reconcile { pick },
        25 => Action::FillDisk { pick, for_ms: while_ms(dice) },
        26 => Action::SlowDisk { pick, for_ms: while_ms(dice) },
        27 => Action::FlipBits { pick, down_ms: while_ms(dice) },
        28 => Action::Flap { pick, for_ms: while_ms(dice) },
        29 | 30 => Action::TearWrite { pick },
        31 => Action::SlowFsync { pick, sync_ms: dice.between(20, 250) as u8 },
        32 => Action::Latency { round_trip_ms: dice.between(20, 250) as u8 },
        33 => Action::Restore { after_ms: dice.between(500, 10_000) },
        _ => Action::Suppress { pick, for_ms: while_ms(dice) },
    }
}

/// What an operator does.
fn of_operator(pick: u8, dice: &mut Dice) -> Action {
    match dice.below(8) {
        0 | 1 => Action::DrainAgent { pick, mark_gone: dice.chance(300), for_ms: while_ms(dice) },
        2 => Action::DeactivateAgent { pick, for_ms: while_ms(dice) },
        3 => Action::MarkAgentGone { pick },
        4 => Action::MaintainMachine { pick, notice_ms: while_ms(dice), for_ms: while_ms(dice) },
        5 | 6 => Action::SetQuota {
            pick,
            guaranteed: dice.below(3) as u8 * 2,
            limited: dice.chance(700).then(|| dice.below(8) as u8),
            force: dice.chance(500),
            for_ms: while_ms(dice),
        },
        _ => Action::WeighRole { pick, weight: dice.between(1, 5) as u8 },
    }
}

/// What is done to the quorum.
fn of_masters(pick: u8, dice: &mut Dice) -> Action {
    match dice.below(6) {
        0 => Action::AddMaster,
        1 => Action::RemoveMaster { pick },
        2..5 => Action::ReplaceMaster { pick, lost: dice.chance(600) },
        _ => Action::HandOver { pick },
    }
}
