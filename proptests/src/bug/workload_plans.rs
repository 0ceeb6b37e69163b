//! The plan in which each planted bug of the built-in scheduler is searched for.

use super::Bug;
use crate::client::job_owner::{QUEUE_PICKS, RIVAL_PICK, SPARE_PICKS};
use crate::plan::{
    Action, Definition, JobChange, Kind, Plan, Release, ServiceChange, Shape, Step, Subject,
};

const SHAPE: Shape = Shape { masters: 1, agents: 3, schedulers: 1, tasks: 0 };
/// The time in which a cluster forms, or a small deployment ends.
const SETTLE_MS: u64 = 4_000;
/// The jobs that `job_owner` defines for these picks.
const SCHEDULED: u8 = 0;
const ARRAY: u8 = 3;
const URGENT: u8 = 4;
const PUNCTUAL: u8 = 1;
const PIPELINE: u8 = 7;
const SHORT_ARRAY: u8 = 69;
const LARGE: u8 = QUEUE_PICKS;
const GANG: u8 = QUEUE_PICKS + 1;
const LIMITED: u8 = QUEUE_PICKS + 2;

type Steps = Vec<(u64, Action)>;

/// Returns `None` for the bug of another component.
pub(super) fn plan(seed: u64, bug: Bug) -> Option<Plan> {
    let steps = service_steps(bug)
        .or_else(|| site_steps(bug))
        .or_else(|| data_steps(bug))
        .or_else(|| scaling_steps(bug))
        .or_else(|| release_steps(bug))
        .or_else(|| sharing_steps(bug))
        .or_else(|| job_steps(bug))?;
    let steps = steps.into_iter().map(|(after_ms, action)| Step { after_ms, action }).collect();
    if bug == Bug::GangTakesUnusableOffers {
        return Some(Plan {
            seed,
            shape: Shape { masters: 1, agents: 1, schedulers: 1, tasks: 0 },
            steps,
        });
    }
    let crowded = [
        Bug::HigherPriorityEvicted,
        Bug::CapacityNotHeld,
        Bug::BackfillIgnoresLimit,
        Bug::LargerRoleUnbound,
        Bug::GangLaunchedInPart,
        Bug::BorrowerIgnoresHolds,
        Bug::UsedGuaranteeLent,
        Bug::OverusePlacedInto,
    ];
    let agents = if crowded.contains(&bug) { 1 } else { SHAPE.agents };
    Some(Plan { seed, shape: Shape { agents, ..SHAPE }, steps })
}

fn change(change: ServiceChange) -> (u64, Action) {
    (SETTLE_MS, Action::ChangeService { pick: 0, change })
}

fn deploy(definition: Definition) -> (u64, Action) {
    change(ServiceChange::Deploy(definition))
}

/// Returns a step that only postpones the end of the faults.
fn wait(after_ms: u64) -> (u64, Action) {
    (after_ms, Action::Reconcile { pick: 0 })
}

fn scaling_steps(bug: Bug) -> Option<Steps> {
    let up = |after_ms| {
        (after_ms, Action::ChangeProject { change: crate::plan::ProjectChange::UpElastic(3) })
    };
    matches!(bug, Bug::MissingLoadCountsAsIdle | Bug::DeploymentResetsCount)
        .then(|| vec![up(2 * SETTLE_MS), up(6 * SETTLE_MS), wait(SETTLE_MS)])
}

fn sharing_steps(bug: Bug) -> Option<Steps> {
    let project = |change| (2 * SETTLE_MS, Action::ChangeProject { change });
    let run = |after_ms, pick| (after_ms, Action::ChangeJob { pick, change: JobChange::Run });
    let up = project(crate::plan::ProjectChange::UpMetered(3));
    let guarantee = |pick| {
        (
            1_000,
            Action::SetQuota { pick, guaranteed: 2, limited: None, force: true, for_ms: 20_000 },
        )
    };
    Some(match bug {
        Bug::BorrowerIgnoresHolds => {
            vec![run(SETTLE_MS, ARRAY), run(500, GANG), run(500, SPARE_PICKS), wait(15_000)]
        }
        Bug::UsedGuaranteeLent => vec![
            guarantee(0),
            guarantee(1),
            guarantee(2),
            run(SETTLE_MS, SPARE_PICKS),
            wait(10_000),
        ],
        Bug::OverusePlacedInto | Bug::BandwidthIgnored | Bug::PreemptionUsesRetry => {
            vec![up, project(crate::plan::ProjectChange::RunMetered(0)), wait(SETTLE_MS)]
        }
        // Both replicas start on the only connected agent.
        Bug::MoveDeletesFiles => {
            let crash = |pick| (2_000, Action::CrashAgent { pick, down_ms: 14_000 });
            // Only the user of a whole project removes its volumes at the end.
            let rest = project(crate::plan::ProjectChange::Up(crate::plan::Revision::default()));
            vec![
                crash(1),
                crash(2),
                project(crate::plan::ProjectChange::UpCache),
                (60_000, up.1),
                rest,
            ]
        }
        Bug::OveruseFallsAtOnce => {
            vec![up, (20_000, Action::CrashMasters { down_ms: 50 }), wait(2 * SETTLE_MS)]
        }
        _ => return None,
    })
}

fn release_steps(bug: Bug) -> Option<Steps> {
    let up = |after_ms, step| {
        let revision = crate::plan::Revision { step, ..Default::default() };
        (after_ms, Action::ChangeProject { change: crate::plan::ProjectChange::Up(revision) })
    };
    match bug {
        Bug::ReleaseInterruptsStep => {
            Some((2..16).map(|pause| up(pause * 500, Release::Good)).collect())
        }
        Bug::FailedReleaseSucceeds => {
            Some(vec![up(2 * SETTLE_MS, Release::Crashing), wait(4 * SETTLE_MS)])
        }
        _ => None,
    }
}

fn service_steps(bug: Bug) -> Option<Steps> {
    let good = Definition::of(Kind::Stateless, 2);
    let unhealthy = Definition { release: Release::Unhealthy, health_failures: 3, ..good };
    let pulled = Definition { image_is_forced: Some(true), ..good };
    Some(match bug {
        Bug::MinimumCapacityIgnored | Bug::HealthIgnored => vec![deploy(good), deploy(unhealthy)],
        Bug::MembersStopTogether => {
            let change = crate::plan::ProjectChange::UpRing(Release::Good, false);
            vec![(2 * SETTLE_MS, Action::ChangeProject { change }); 2]
        }
        Bug::SurgeExceeded => {
            vec![deploy(good), deploy(Definition { minimum_percent: 50, surge_percent: 0, ..good })]
        }
        Bug::BackoffSkipped => vec![deploy(Definition { release: Release::Crashing, ..good })],
        Bug::DeadlineHalved => {
            vec![
                deploy(Definition { deadline_rolls_back: Some(false), ..unhealthy }),
                wait(SETTLE_MS),
            ]
        }
        Bug::ReturningInstanceKilled | Bug::LastInstanceWithheld => {
            vec![deploy(good), (SETTLE_MS, Action::IsolateAgents { for_ms: 30_000 }), wait(30_000)]
        }
        Bug::DeadHostPublished => vec![
            deploy(Definition { instances: 3, ..good }),
            (SETTLE_MS, Action::RebootAgent { pick: 0, down_ms: 15_000 }),
            wait(12_000),
        ],
        Bug::DigestIgnored => vec![deploy(pulled), change(ServiceChange::Scale { instances: 3 })],
        // The instances start while their tag moves, and the masters are lost before they have stopped any.
        Bug::AdoptedImageIgnored => vec![
            deploy(Definition { instances: 0, ..pulled }),
            (1_000, Action::Restore { after_ms: 1_000 }),
            (965, deploy(Definition { instances: 6, ..pulled }).1),
            wait(SETTLE_MS),
        ],
        Bug::RollbackResolvesTag => vec![
            deploy(pulled),
            deploy(Definition { release: Release::Unhealthy, minimum_percent: 0, ..pulled }),
            change(ServiceChange::RollBack),
        ],
        Bug::SecretKeepsInstances => {
            let set = (SETTLE_MS, Action::Administer { subject: Subject::SharedSecret });
            vec![set, deploy(Definition { has_secret: true, ..good }), set]
        }
        Bug::OrderValidatedBeforeCommit
        | Bug::AccountUsedBeforeCommit
        | Bug::ChallengeNotAwaited => {
            vec![(2_000, Action::Administer { subject: Subject::Certificates }); 4]
        }
        Bug::RouteShared => vec![(500, Action::Administer { subject: Subject::Routes }); 20],
        Bug::KillNotSent | Bug::UpdateNotAcknowledged => vec![deploy(good), deploy(good)],
        Bug::AgendaLostAtFailover => {
            vec![
                deploy(good),
                (SETTLE_MS, Action::CrashMasters { down_ms: 50 }),
                change(ServiceChange::KillTasks { wipe: false }),
            ]
        }
        _ => return None,
    })
}

fn site_steps(bug: Bug) -> Option<Steps> {
    let (pick, release) = match bug {
        Bug::ClosedPortReady => (0, Release::Unhealthy),
        Bug::MonitorSkipped => (0, Release::Good),
        Bug::ServerErrorsIgnored => (0, Release::Erroring),
        Bug::CrashIgnored => (0, Release::Crashing),
        Bug::FailedVersionStays => (1, Release::Unhealthy),
        Bug::OldVersionGetsNewData => (2, Release::Crashing),
        _ => return None,
    };
    let up = |release| {
        (
            2 * SETTLE_MS,
            Action::ChangeProject { change: crate::plan::ProjectChange::UpSite(pick, release) },
        )
    };
    Some(vec![up(Release::Good), up(release), wait(2 * SETTLE_MS)])
}

fn data_steps(bug: Bug) -> Option<Steps> {
    let stateful = Definition::of(Kind::Stateful, 3);
    let external = Definition::of(Kind::External, 1);
    Some(match bug {
        Bug::StoppedInstanceRemoved | Bug::KillWipes | Bug::ReservationKept => {
            vec![deploy(stateful), change(ServiceChange::KillTasks { wipe: false })]
        }
        Bug::UnreachableDataReplaced => vec![
            deploy(stateful),
            (SETTLE_MS, Action::CrashAgent { pick: 0, down_ms: 20_000 }),
            wait(20_000),
        ],
        Bug::FoundVolumesIgnored => vec![
            deploy(Definition { instances: 1, ..stateful }),
            (SETTLE_MS, Action::Restore { after_ms: 2 * SETTLE_MS }),
            deploy(stateful),
            wait(SETTLE_MS),
            deploy(stateful),
        ],
        // A host gets a new agent id and a volume after the backup, and is down during the restore.
        Bug::RestoreNeedsNoConfirmation => vec![
            (SETTLE_MS, Action::RetireAgent { pick: 0 }),
            (500, Action::Restore { after_ms: 9_000 }),
            deploy(stateful),
            (SETTLE_MS, Action::CrashAgent { pick: 0, down_ms: 25_000 }),
            deploy(stateful),
            wait(20_000),
        ],
        Bug::ReplicaDataLeftBehind => {
            let up =
                (SETTLE_MS, Action::ChangeProject { change: crate::plan::ProjectChange::UpCache });
            let project = crate::plan::ProjectChange::Up(crate::plan::Revision::default());
            let mut steps = vec![(SETTLE_MS, Action::ChangeProject { change: project })];
            steps.extend([up; 8]);
            steps.extend([
                (SETTLE_MS, Action::CrashAgent { pick: 0, down_ms: 40_000 }),
                up,
                wait(30_000),
            ]);
            steps
        }
        Bug::SnapshotDeletedUncommitted => {
            let change = crate::plan::BackupChange::Enable { location: 0 };
            vec![(SETTLE_MS, Action::ChangeBackups { change }), wait(40_000), wait(40_000)]
        }
        Bug::DisplacedClusterWrites => {
            use crate::plan::BackupChange::{Enable, Request, Usurp};
            [(SETTLE_MS, Enable { location: 0 }), (10_000, Usurp), (0, Request), (10_000, Request)]
                .map(|(after_ms, change)| (after_ms, Action::ChangeBackups { change }))
                .into()
        }
        Bug::BlobDeletedUncommitted => {
            vec![(1_000, Action::Administer { subject: Subject::Images }); 20]
        }
        Bug::ExclusiveVolumeSurges => vec![deploy(external), deploy(external)],
        _ => return None,
    })
}

fn job_steps(bug: Bug) -> Option<Steps> {
    let run = |after_ms, pick| (after_ms, Action::ChangeJob { pick, change: JobChange::Run });
    Some(match bug {
        Bug::JobRetriedAtOnce | Bug::FinishedIndexRetried => vec![run(SETTLE_MS, ARRAY)],
        Bug::SlotDropped => vec![run(SETTLE_MS, SCHEDULED)],
        Bug::SlotsRepeatedAfterRestore => {
            vec![
                run(SETTLE_MS, SCHEDULED),
                (2_000, Action::Restore { after_ms: 20_000 }),
                wait(22_000),
            ]
        }
        Bug::RunFollowsDefinition => {
            vec![run(SETTLE_MS, ARRAY), run(600, ARRAY), run(600, ARRAY), wait(1_000)]
        }
        Bug::RoundsMixed => vec![run(SETTLE_MS, PIPELINE), run(2_000, PIPELINE), wait(2_000)],
        // The first run sets the webhook.
        Bug::OutageEndsEarly => vec![
            (SETTLE_MS, Action::ChangeJob { pick: ARRAY, change: JobChange::Run }),
            (SETTLE_MS, Action::CrashAgent { pick: 0, down_ms: 8_000 }),
            wait(10_000),
        ],
        Bug::NotificationNotQueued | Bug::DeliveryConfirmedEarly => vec![
            run(SETTLE_MS, PUNCTUAL),
            (1_000, Action::CrashMasters { down_ms: 8_000 }),
            wait(12_000),
        ],
        Bug::ReceiptForgotten => vec![run(1_000, SCHEDULED); 15],
        Bug::HigherPriorityEvicted => [run(SETTLE_MS, ARRAY), run(1_000, URGENT)].repeat(2),
        Bug::CapacityNotHeld => vec![run(SETTLE_MS, ARRAY), run(500, LARGE), wait(20_000)],
        Bug::BackfillIgnoresLimit => vec![run(SETTLE_MS, LIMITED), run(500, LARGE), wait(10_000)],
        Bug::LargerRoleUnbound => vec![run(SETTLE_MS, ARRAY), run(500, RIVAL_PICK), wait(10_000)],
        Bug::GangLaunchedInPart => vec![run(SETTLE_MS, ARRAY), run(500, GANG), wait(10_000)],
        Bug::GangTakesUnusableOffers => vec![
            (
                SETTLE_MS,
                Action::SetQuota {
                    pick: 2,
                    guaranteed: 4,
                    limited: None,
                    force: true,
                    for_ms: 60_000,
                },
            ),
            run(500, GANG),
            wait(60_000),
        ],
        Bug::GangOutlivesFailure => vec![run(SETTLE_MS, GANG); 6],
        Bug::SlotAssignedUncommitted => vec![run(SETTLE_MS, SHORT_ARRAY), wait(2_000)],
        // The slow disk delays an acknowledgement until the partition.
        Bug::UntrackedUpdateIgnored => vec![
            (0, Action::SlowFsync { pick: 0, sync_ms: 250 }),
            run(2 * SETTLE_MS, ARRAY),
            (6_000, Action::IsolateAgents { for_ms: 40_000 }),
            wait(30_000),
        ],
        _ => return None,
    })
}
