//! Generates the plan for a seed.

use statemachine::cluster::FeatureLevel;

use super::{Action, Plan, Shape, Step};
use crate::rng::Rng;

impl Plan {
    /// Generates the plan for `seed`.
    pub fn generate(seed: u64, shape: Shape) -> Self {
        // The plan has its own random stream, so that it and the run can change independently.
        let mut rng = Rng::new(seed ^ 0x005e_ed0f_ac71_0115);
        let count = rng.between(4, 24);
        let mut steps: Vec<_> = (0..count).map(|_| step(&mut rng)).collect();
        // Operator actions are drawn after the faults, so that they do not change the faults.
        for _ in 0..rng.below(count / 2 + 1) {
            let (at, after_ms) = (rng.below(steps.len() as u64 + 1), rng.below(3_000));
            let pick = rng.below(256) as u8;
            steps.insert(at as usize, Step { after_ms, action: operator_action(pick, &mut rng) });
        }
        for _ in 0..rng.below(4) {
            let (at, after_ms) = (rng.below(steps.len() as u64 + 1), rng.below(3_000));
            let pick = rng.below(256) as u8;
            steps.insert(at as usize, Step { after_ms, action: quorum_action(pick, &mut rng) });
        }
        if rng.chance(300) {
            let [lowest, latest] = [FeatureLevel::MINIMUM, FeatureLevel::LATEST].map(u32::from);
            let action = Action::HoldFeatureLevel {
                pick: rng.next_u64() as u8,
                level: rng.between(lowest.into(), (latest - 1).into()) as u8,
                for_ms: duration_ms(&mut rng),
            };
            steps.insert(0, Step { after_ms: 0, action });
        }
        if rng.chance(300) {
            let at = rng.between(1, steps.len() as u64) as usize;
            let seconds = rng.between(3 * 3_600, 30 * 86_400) as i32;
            let (pick, offset_s) =
                (rng.next_u64() as u8, if rng.chance(600) { seconds } else { -seconds });
            let action = Action::StepClock { pick, offset_s, for_ms: duration_ms(&mut rng) };
            steps.insert(at, Step { after_ms: 0, action });
        }
        if rng.chance(400) {
            let at = rng.between(1, steps.len() as u64) as usize;
            steps.splice(at..at, reversion(&mut rng));
        }
        Self { seed, shape, steps }
    }
}

/// Draws a reversion. In half of them another master misses the lost entries, and the leader dies during the rebuild.
fn reversion(rng: &mut Rng) -> Vec<Step> {
    let (pick, after_ms) = (rng.below(255) as u8, duration_ms(rng));
    let mut steps =
        vec![Step { after_ms: rng.below(3_000), action: Action::RevertDisk { pick, after_ms } }];
    if rng.chance(500) {
        let down_ms = after_ms + rng.below(3_000);
        steps.push(Step { after_ms: 0, action: Action::CrashMaster { pick: pick + 1, down_ms } });
        let action = Action::CrashLeader { down_ms: duration_ms(rng) };
        steps.push(Step { after_ms: after_ms + rng.below(3_000), action });
    }
    steps
}

fn step(rng: &mut Rng) -> Step {
    let after_ms = if rng.chance(300) { rng.below(100) } else { rng.between(100, 6_000) };
    Step { after_ms, action: action(rng) }
}

/// Draws a duration: usually short, sometimes beyond every timeout.
pub(super) fn duration_ms(rng: &mut Rng) -> u64 {
    match rng.below(10) {
        0..6 => rng.between(50, 3_000),
        6..9 => rng.between(3_000, 20_000),
        _ => rng.between(20_000, 90_000),
    }
}

/// Draws a clock offset: usually small, sometimes beyond every timeout.
fn ahead_ms(rng: &mut Rng) -> u64 {
    if rng.chance(800) { rng.below(3_000) } else { rng.below(3_600_000) }
}

fn action(rng: &mut Rng) -> Action {
    let pick = rng.below(256) as u8;
    match rng.below(35) {
        0..4 => Action::CrashLeader { down_ms: duration_ms(rng) },
        4 => Action::CrashMaster { pick, down_ms: duration_ms(rng) },
        5 => Action::CrashMasters { down_ms: duration_ms(rng) },
        6 => Action::PauseMaster { pick, for_ms: duration_ms(rng) },
        7 => Action::SetClock { pick, ahead_ms: ahead_ms(rng) },
        8 | 9 => Action::IsolateLeader { for_ms: duration_ms(rng) },
        10 => Action::CutOneWay { from: pick, to: rng.below(256) as u8, for_ms: duration_ms(rng) },
        11 => Action::Isolate { pick, for_ms: duration_ms(rng) },
        12 | 13 => Action::CrashAgent { pick, down_ms: duration_ms(rng) },
        14 => Action::RebootAgent { pick, down_ms: duration_ms(rng) },
        15 => Action::RetireAgent { pick },
        16 => Action::CrashExecutor { pick },
        17 => Action::BreakStream { pick },
        18 | 19 => Action::CrashScheduler { pick, down_ms: duration_ms(rng) },
        20 => Action::TakeOver { pick },
        21 => Action::Teardown { pick },
        22 => Action::Kill { pick },
        23 => Action::ShutdownExecutor { pick },
        24 => Action::Reconcile { pick },
        25 => Action::FillDisk { pick, for_ms: duration_ms(rng) },
        26 => Action::SlowDisk { pick, for_ms: duration_ms(rng) },
        27 => Action::FlipBits { pick, down_ms: duration_ms(rng) },
        28 => Action::Flap { pick, for_ms: duration_ms(rng) },
        29 | 30 => Action::TearWrite { pick },
        31 => Action::SlowFsync { pick, sync_ms: rng.between(20, 250) as u8 },
        32 => Action::Latency { round_trip_ms: rng.between(20, 250) as u8 },
        33 => Action::Restore { after_ms: rng.between(500, 10_000) },
        _ => Action::Suppress { pick, for_ms: duration_ms(rng) },
    }
}

/// Draws an operator action.
fn operator_action(pick: u8, rng: &mut Rng) -> Action {
    match rng.below(8) {
        0 | 1 => Action::DrainAgent { pick, mark_gone: rng.chance(300), for_ms: duration_ms(rng) },
        2 => Action::DeactivateAgent { pick, for_ms: duration_ms(rng) },
        3 => Action::MarkAgentGone { pick },
        4 => {
            Action::MaintainMachine { pick, notice_ms: duration_ms(rng), for_ms: duration_ms(rng) }
        }
        5 | 6 => Action::SetQuota {
            pick,
            guaranteed: rng.below(3) as u8 * 2,
            limited: rng.chance(700).then(|| rng.below(8) as u8),
            force: rng.chance(500),
            for_ms: duration_ms(rng),
        },
        _ => Action::WeighRole { pick, weight: rng.between(1, 5) as u8 },
    }
}

/// Draws a change to the quorum.
fn quorum_action(pick: u8, rng: &mut Rng) -> Action {
    match rng.below(6) {
        0 => Action::AddMaster,
        1 => Action::RemoveMaster { pick },
        2..5 => Action::ReplaceMaster { pick, lost: rng.chance(600) },
        _ => Action::HandOver { pick },
    }
}
