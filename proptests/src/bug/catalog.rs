//! The planted bugs, and the invariants that may detect each.

macro_rules! bugs {
    ($($(#[$doc:meta])* $name:ident: $($invariant:literal)|+;)*) => {
        /// A planted bug.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Bug {
            $($(#[$doc])* $name,)*
        }

        impl Bug {
            /// All bugs.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            /// Returns the name by which production code refers to it.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)*
                }
            }

            /// Returns the prefixes of the invariants that may detect it; an empty prefix matches any.
            pub fn detected_by(self) -> &'static [&'static str] {
                match self {
                    $(Self::$name => &[$($invariant),+],)*
                }
            }
        }
    };
}

bugs! {
    // the journal
    /// The leader sends before the batch is committed.
    SendBeforeCommit: "effects follow the commit";
    /// Calls receive 202 as soon as they arrive.
    AnswerOnReceipt: "an accepted launch is in the journal";
    /// A member loses its vote in a crash.
    VoteForgotten: "nothing panics" | "a term has one leader" | "committed entries";
    /// Followers acknowledge entries before they are durable.
    AnswerBeforeSync: "committed entries" | "replicas are equal";
    /// A member with a full disk acknowledges entries that it could not write.
    FullDiskConfirmed: "committed entries" | "replicas are equal";
    /// Commits to the tail are not synced.
    SyncSkipped: "a master restarts" | "committed entries";
    /// A member that has detected its reversion votes for a candidate that lacks the lost entries.
    RevertedMemberVotes: "committed entries" | "replicas are equal";
    /// A restart ends the restrictions of a reverted member.
    ReversionForgotten: "committed entries" | "replicas are equal";
    /// Heartbeats time out after 40 ms, so a round trip of 45 ms leaves the cluster without a leader.
    ShortHeartbeatDeadline: "the quorum recovers";
    /// The leader raises the feature level without probing its peers.
    LevelRaisedEarly: "every member supports";
    /// A snapshot omits part of the state.
    SnapshotIncomplete: "a snapshot is the state";
    /// A replica skips every tenth entry.
    ReplicaSkipsEvents: "replicas are equal" | "the applied state";
    /// A leader serves reads however long its majority has been silent.
    StaleReads: "reads are never stale" | "decisions are never stale";
    /// A leader uses its own clock without comparing it.
    OwnClockTrusted: "one wrong clock";
    // deadlines
    /// Deadlines are lost at a leader change, on every replica.
    DeadlinesForgotten: "deadlines";
    /// A disconnected framework is removed at once, whatever its failover timeout.
    FailoverTimeoutLost: "deadlines fire once and never early";
    /// A disconnected agent is marked unreachable at once.
    AgentTimeoutLost: "deadlines fire once and never early";
    /// Offers are rescinded at once.
    OfferTimeoutLost: "deadlines fire once and never early";
    /// Agents that time out are never marked unreachable.
    AgentsNeverLost: "deadlines fire in time";
    // offers
    /// The offers of one cycle are recorded twice.
    OffersRepeated: "resources" | "offers never overlap";
    /// A rescinded offer can still be accepted.
    RescindedOfferStands: "offers" | "deadlines";
    /// Declines lose their offer filter.
    FilterLost: "offer filters";
    /// SUPPRESS is accepted and has no effect.
    SuppressForgotten: "suppressed roles";
    /// A framework that declined is offered again before those that received no offer.
    TurnsForgotten: "no framework starves";
    /// Offers that a quota limited are extended to all free resources.
    LimitNotHeld: "quota limits are never exceeded";
    /// A resubscribed scheduler does not receive its outstanding offers.
    OffersNotRetold: "outstanding offers are delivered";
    /// A new leader restarts the offer IDs.
    IdsStartAnew: "ids are never reused";
    // reservations
    /// UNRESERVE is accepted and has no effect.
    UnreserveForgotten: "everything finishes";
    /// An operation is applied twice.
    OperationAppliedTwice: "resources" | "offers never overlap";
    /// The reservations of a removed agent still count.
    ReservationLeaked: "resources";
    /// Acknowledgements of operations are dropped.
    OperationAcknowledgementLost: "everything finishes";
    // operators
    /// A new leader offers agents that were deactivated or drained.
    DrainForgotten: "operator settings";
    /// A new leader loses all quotas.
    QuotasForgotten: "operator settings";
    /// A new leader loses the list of gone agents.
    GoneForgotten: "operator settings";
    // tasks and their updates
    /// The master acknowledges updates to agents before their framework has.
    AcknowledgedByMaster: "no update is acknowledged" | "every update";
    /// An acknowledged update is resent.
    UpdateToldAgain: "acknowledged updates are not resent";
    /// The terminal update of a task with an executor is not recorded.
    EndLost: "everything finishes";
    /// A running task is recorded as staging.
    StateGoesBack: "task states only move forward";
    /// Pending kills are not resent to a reregistered agent.
    KillsNotOwed: "everything finishes";
    /// Pending launches are not resent to a reregistered agent.
    LaunchesNotOwed: "everything finishes" | "nothing is left";
    /// Framework shutdowns are not resent to a reregistered agent.
    ShutdownsNotOwed: "everything finishes" | "nothing is left" | "no agent runs more";
    /// The resources of a removed framework count as free while its processes still run.
    LingeringForgotten: "no agent runs more than it has";
    // streams
    /// The end of a stream is not detected.
    StreamEndUnheard: "closed streams";
    /// Calls from superseded schedulers are accepted.
    StaleCallTaken: "superseded streams";
    /// A framework that was removed may subscribe again.
    FrameworkReturns: "removal is permanent" | "lingering";
    // agents
    /// Restored masters do not adopt an agent, and the agent deletes the volumes that they omit.
    VolumeLostAfterRestore: "only DESTROY";
    /// An agent launches its running tasks again after a restart.
    LaunchesForgotten: "no task is launched twice" | "nothing is left";
    /// An agent does not resend unacknowledged updates after it reconnects.
    UpdatesForgotten: "everything finishes" | "nothing is left" | "every update";
    /// A leaving agent discards its updates before the masters have confirmed.
    LeavingDiscardsUpdates: "every update reaches its framework";
    /// An agent drops the next update together with the acknowledged one.
    UpdateSkipped: "every update reaches its framework";
    /// A restarted agent does not recover its running containers.
    ContainersForgotten: "no agent runs more than it has";
    /// An agent reports a framework as stopped before its processes have exited.
    StoppedTooEarly: "no agent runs more than it has";
    // the built-in scheduler: services
    /// An update stops all old instances at once.
    MinimumCapacityIgnored: "an update keeps its minimum" | "a serving instance is stopped only";
    /// The members of a set stop without regard to each other.
    MembersStopTogether: "a member stops only while the others serve";
    /// An update launches one instance more than its surge allows.
    SurgeExceeded: "an update stays within";
    /// An instance is ready before its health check has passed.
    HealthIgnored: "a serving instance is stopped only";
    /// An instance is ready before its port is open.
    ClosedPortReady: "an instance is ready only once it answers";
    /// A new instance counts as healthy before its monitoring has ended.
    MonitorSkipped: "an update succeeds only after its monitoring";
    /// A new instance counts as healthy although only it responds with server errors.
    ServerErrorsIgnored: "an update with server errors never succeeds";
    /// An update continues after a new instance has crashed.
    CrashIgnored: "a crash fails its update";
    /// A service that has stopped first keeps the instance that never answers.
    FailedVersionStays: "everything finishes";
    /// A failed update is reverted although it has run on the data.
    OldVersionGetsNewData: "an old version never returns to newer data";
    /// A failed instance is replaced without its delay.
    BackoffSkipped: "every retry backs off";
    /// A deployment fails after half its deadline.
    DeadlineHalved: "only time with a leader";
    /// A withdrawn instance is never killed.
    KillNotSent: "everything finishes";
    /// A new leader neither subscribes nor reconsiders the services.
    AgendaLostAtFailover: "everything finishes" | "nothing is left";
    /// Status updates are not acknowledged.
    UpdateNotAcknowledged: "everything finishes";
    /// An update of a task that the masters have pruned is not acknowledged.
    UntrackedUpdateIgnored: "nothing is left";
    /// An unreachable instance is killed when it returns, although it has no replacement.
    ReturningInstanceKilled: "a serving instance is stopped only";
    /// An instance stays in discovery while its agent is absent.
    DeadHostPublished: "a dead host leaves discovery";
    /// The instances on absent agents leave discovery, although no other serves.
    LastInstanceWithheld: "lost contact does not empty";
    // the built-in scheduler: data
    /// A stateful instance is replaced while its agent is unreachable.
    UnreachableDataReplaced: "no empty volume" | "data is destroyed only";
    /// A service does not take up the volumes that are newer than the backup.
    FoundVolumesIgnored: "no empty volume";
    /// Restored masters wait only briefly for the agents that their backup lacks.
    RestoreNeedsNoConfirmation: "no empty volume";
    /// A stateful instance is removed when its task ends.
    StoppedInstanceRemoved: "data is destroyed only" | "no empty volume";
    /// Killing an instance destroys its volumes.
    KillWipes: "data is destroyed only" | "no empty volume";
    /// An update starts the successor of an instance with an exclusive volume before it stops that instance.
    ExclusiveVolumeSurges: "a volume has at most one writer";
    /// A replica with data starts empty on another agent while its own is unavailable.
    ReplicaDataLeftBehind: "no empty volume";
    /// The reservation of a removed instance is not released.
    ReservationKept: "nothing is left";
    // the built-in scheduler: jobs
    /// A failed index is retried without its delay.
    JobRetriedAtOnce: "every retry backs off";
    /// A finished index is retried like a failed one.
    FinishedIndexRetried: "a finished run is not repeated";
    /// The slots between a backup and its restore run again.
    SlotsRepeatedAfterRestore: "a finished run is not repeated";
    /// Every other slot of a schedule vanishes.
    SlotDropped: "no slot runs twice";
    /// A version does not record the digest of its image.
    DigestIgnored: "a version runs one image";
    /// Adopted instances serve whatever images they run.
    AdoptedImageIgnored: "a version runs one image";
    /// A rollback resolves the tag of its image again.
    RollbackResolvesTag: "a version runs one image";
    /// A release replaces an earlier one in the middle of its migration.
    ReleaseInterruptsStep: "a release waits for a running step";
    /// A release succeeds although its deployment has failed.
    FailedReleaseSucceeds: "a successful release is deployed";
    /// A changed secret does not make the instances outdated.
    SecretKeepsInstances: "a task has the secret";
    /// A service may take the route of another.
    RouteShared: "a route has one service";
    /// A repeated request with the same key is applied again.
    ReceiptForgotten: "one request starts one run";
    /// A run executes the latest definition of its job.
    RunFollowsDefinition: "a run executes the definition";
    /// A job combines the results of its parents whatever their rounds.
    RoundsMixed: "rounds never mix";
    /// Failures and skips are not queued for webhooks.
    NotificationNotQueued: "every notification is delivered";
    /// Autoscaling takes an instance without a sample for idle.
    MissingLoadCountsAsIdle: "autoscaling follows the load";
    /// A deployment returns a service that scales itself to its initial count.
    DeploymentResetsCount: "a deployment keeps an autoscaled count";
    /// A condition stays open after its problem is over.
    ConditionNeverEnds: "conditions end";
    /// A condition ends as soon as its problem is absent.
    ConditionNotDamped: "conditions are damped";
    /// An outage ends although its conditions are open.
    OutageEndsEarly: "an outage follows its conditions";
    /// Waiting work evicts tasks regardless of their priority.
    HigherPriorityEvicted: "only lower priorities" | "evictions do not loop";
    // the controllers of certificates and webhooks
    /// The leader has an ACME order validated that it has not committed.
    OrderValidatedBeforeCommit: "only a committed order";
    /// The leader places orders with an ACME account that it has not committed.
    AccountUsedBeforeCommit: "only a committed account";
    /// The leader requests a validation without waiting for the proxies.
    ChallengeNotAwaited: "the proxies have a challenge";
    /// A notification leaves its queue when its delivery starts.
    DeliveryConfirmedEarly: "every notification is delivered";
    // the built-in scheduler: the queue
    /// No capacity is held for work that does not fit.
    CapacityNotHeld: "no satisfiable work starves";
    /// Any task with a time limit may use held capacity.
    BackfillIgnoresLimit: "backfill delays nothing";
    /// A hold does not bind the roles with larger shares.
    LargerRoleUnbound: "backfill delays nothing";
    /// The tasks of a gang are launched one by one, as they fit.
    GangLaunchedInPart: "no gang runs in part" | "an index has one attempt";
    /// A gang takes agents out of turn although a quota guarantee withholds a part of what it needs.
    GangTakesUnusableOffers: "no agent is taken out of turn";
    /// The other tasks of a gang continue after one has failed.
    GangOutlivesFailure: "no gang runs in part";
    /// A task slot gets its first indexes without a commit.
    SlotAssignedUncommitted: "an index starts after its commit";
    // the built-in scheduler: sharing
    /// A preemptible job takes capacity that is held for another job.
    BorrowerIgnoresHolds: "backfill delays nothing" | "no satisfiable work starves";
    /// A guarantee is lent while its framework accepts offers.
    UsedGuaranteeLent: "a guarantee in use is not lent";
    /// Jobs are placed into the memory that services use above their reservations.
    OverusePlacedInto: "measured memory is neither";
    /// A new leader clears the overuse of the agents that have not reported yet.
    OveruseFallsAtOnce: "measured memory outlasts";
    /// A task is launched without its bandwidth.
    BandwidthIgnored: "a container has the bandwidth";
    /// A task that its host evicts uses a retry.
    PreemptionUsesRetry: "an evicted task uses no retry";
    /// A replica moves without an inspection of its container.
    MoveDeletesFiles: "only stateless instances move";
    // backups and pushed images
    /// Snapshots are deleted before their expiry is committed.
    SnapshotDeletedUncommitted: "a listed backup is in the repository";
    /// A cluster keeps writing to a repository that a restored copy has taken over.
    DisplacedClusterWrites: "only its owner changes a repository";
    /// Blobs are deleted before the collection of their image is committed.
    BlobDeletedUncommitted: "a committed image keeps its blobs";
}

impl std::str::FromStr for Bug {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let found = Self::ALL.iter().find(|bug| format!("{bug:?}") == name);
        found
            .copied()
            .ok_or_else(|| format!("unknown bug; --bugs runs and lists all {}", Self::ALL.len()))
    }
}
