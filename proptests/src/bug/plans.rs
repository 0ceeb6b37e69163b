//! The plan in which each planted bug is searched for: a small cluster, and the faults that the bug needs.

use super::{Bug, SHAPE};
use crate::environment::SHORT_FILTER_SEEDS;
use crate::plan::{Action, Plan, Shape, Step};

/// How often a bug's faults are repeated.
const REPEATS: usize = 6;

pub(super) fn plan(seed: u64, bug: Bug) -> Plan {
    if let Some(plan) = super::workload_plans::plan(seed, bug) {
        return plan;
    }
    let pick = seed as u8;
    let (shape, faults) = match quorum_faults(bug, pick) {
        // Replication also confirms a leader, so only an idle cluster depends on heartbeats.
        Some(faults) if bug == Bug::ShortHeartbeatDeadline => {
            (Shape { agents: 1, schedulers: 1, tasks: 1, ..SHAPE }, faults)
        }
        Some(faults) => (Shape { schedulers: 3, ..SHAPE }, faults),
        None => (shape(bug), client_faults(bug, pick)),
    };
    let steps =
        faults.repeat(REPEATS).into_iter().map(|(after_ms, action)| Step { after_ms, action });
    let seed = if bug == Bug::TurnsForgotten { seed << 3 | SHORT_FILTER_SEEDS } else { seed };
    Plan { seed, shape, steps: steps.collect() }
}

fn shape(bug: Bug) -> Shape {
    let shape = Shape { masters: 1, ..SHAPE };
    match bug {
        Bug::TurnsForgotten => Shape { tasks: 3, ..shape },
        // These show only at the end of a run.
        Bug::ConditionNeverEnds
        | Bug::UnreserveForgotten
        | Bug::OperationAcknowledgementLost
        | Bug::KillsNotOwed => Shape { agents: 1, tasks: 1, ..shape },
        Bug::EndLost | Bug::LaunchesNotOwed | Bug::ShutdownsNotOwed | Bug::UpdatesForgotten => {
            Shape { agents: 1, schedulers: 1, tasks: 12, ..shape }
        }
        Bug::VolumeLostAfterRestore => Shape { agents: 1, schedulers: 6, tasks: 4, ..shape },
        _ => shape,
    }
}

/// Returns the faults for a bug that needs several masters.
fn quorum_faults(bug: Bug, pick: u8) -> Option<Vec<(u64, Action)>> {
    let crash = Action::CrashMasters { down_ms: 50 };
    let slow = |pick| Action::SlowDisk { pick, for_ms: 600 };
    let full = |pick| Action::FillDisk { pick, for_ms: 1_500 };
    Some(match bug {
        Bug::AnswerBeforeSync | Bug::VoteForgotten => {
            vec![(2_000, slow(0)), (0, slow(1)), (0, slow(2)), (600, crash)]
        }
        Bug::FullDiskConfirmed => vec![(2_000, full(0)), (0, full(1)), (0, full(2)), (200, crash)],
        Bug::ReplicaSkipsEvents => vec![(2_000, crash)],
        // Only the leader keeps the entries that master 1 loses, and the other two restart without it.
        Bug::RevertedMemberVotes | Bug::ReversionForgotten => vec![
            (1_500, Action::HandOver { pick: 0 }),
            (500, Action::RevertDisk { pick: 1, after_ms: 1_000 }),
            (0, Action::CrashMaster { pick: 2, down_ms: 4_500 }),
            (4_000, Action::CrashMaster { pick: 0, down_ms: 3_000 }),
            (0, Action::CrashMaster { pick: 1, down_ms: 100 }),
            (4_000, Action::Reconcile { pick }),
        ],
        Bug::ShortHeartbeatDeadline => vec![(3_000, Action::Latency { round_trip_ms: 45 })],
        Bug::LevelRaisedEarly => vec![
            (0, Action::HoldFeatureLevel { pick: 2, level: 7, for_ms: 9_000 }),
            (500, Action::Reconcile { pick }),
        ],
        Bug::OwnClockTrusted => vec![
            (2_000, Action::StepClock { pick, offset_s: 86_400, for_ms: 1_500 }),
            (0, Action::HandOver { pick }),
        ],
        Bug::StaleReads => vec![(6_000, Action::IsolateLeader { for_ms: 4_000 })],
        _ => return None,
    })
}

fn client_faults(bug: Bug, pick: u8) -> Vec<(u64, Action)> {
    let failover = (1_500, Action::CrashMasters { down_ms: 50 });
    let crash_agent = |down_ms| (2_000, Action::CrashAgent { pick, down_ms });
    let quota = (
        1_000,
        Action::SetQuota { pick: 0, guaranteed: 0, limited: Some(1), force: true, for_ms: 20_000 },
    );
    match bug {
        Bug::SyncSkipped
        | Bug::SnapshotIncomplete
        | Bug::DeadlinesForgotten
        | Bug::IdsStartAnew
        | Bug::OffersNotRetold
        | Bug::UpdateToldAgain => vec![(6_000, failover.1)],
        Bug::DrainForgotten => {
            vec![(1_500, Action::DeactivateAgent { pick, for_ms: 9_000 }), failover]
        }
        Bug::GoneForgotten => vec![(1_500, Action::MarkAgentGone { pick }), failover],
        Bug::QuotasForgotten => vec![quota, failover],
        Bug::LimitNotHeld => vec![quota],
        Bug::TurnsForgotten => vec![(10_000, Action::Reconcile { pick })],
        Bug::SuppressForgotten => vec![(1_500, Action::Suppress { pick, for_ms: 20_000 })],
        Bug::FailoverTimeoutLost => {
            (0..3).map(|pick| (1_000, Action::CrashScheduler { pick, down_ms: 500 })).collect()
        }
        Bug::ReservationLeaked => {
            (0..3).map(|pick| (3_000, Action::RetireAgent { pick })).collect()
        }
        // Only the scheduler with volumes runs, and it starts between the backup and the restore.
        Bug::VolumeLostAfterRestore => {
            let crash = |pick, down_ms| Action::CrashScheduler { pick, down_ms };
            let mut faults = vec![(201, crash(5, 1_800))];
            faults.extend((0..5).map(|pick| (0, crash(pick, 9_000))));
            faults.extend([
                (1_500, Action::Restore { after_ms: 2_000 }),
                (8_000, Action::Reconcile { pick }),
            ]);
            faults
        }
        Bug::ConditionNeverEnds | Bug::ConditionNotDamped => vec![crash_agent(2_500)],
        Bug::LeavingDiscardsUpdates => vec![(3_000, Action::RetireAgent { pick })],
        Bug::ShutdownsNotOwed => vec![crash_agent(900), (300, Action::Teardown { pick })],
        Bug::LaunchesNotOwed => vec![
            (0, Action::SlowFsync { pick, sync_ms: 250 }),
            (1_300, crash_agent(100).1),
            (900, crash_agent(100).1),
        ],
        Bug::AgentTimeoutLost
        | Bug::KillsNotOwed
        | Bug::LaunchesForgotten
        | Bug::UpdatesForgotten
        | Bug::ContainersForgotten
        | Bug::UpdateSkipped => vec![crash_agent(1_200)],
        Bug::AgentsNeverLost | Bug::StreamEndUnheard => {
            vec![crash_agent(30_000), (3_000, Action::Reconcile { pick })]
        }
        Bug::StaleCallTaken => (0..21).map(|pick| (100, Action::TakeOver { pick })).collect(),
        Bug::LingeringForgotten | Bug::StoppedTooEarly | Bug::FrameworkReturns => {
            (0..7).map(|pick| (700, Action::Teardown { pick })).collect()
        }
        _ => vec![(3_000, Action::Reconcile { pick })],
    }
}
