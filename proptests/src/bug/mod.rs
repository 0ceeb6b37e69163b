//! Mutation tests: plausible bugs, planted one at a time, that the simulation must detect.
//!
//! Those in `mutation` alter the real state machine's output. Most others are branches in the journal, the
//! master and the agent core, behind `planted("Name")`, which is constant `false` in shipped builds.

mod hunt;
mod mutation;
mod plans;

pub use hunt::{Caught, Hunt, SHAPE};

macro_rules! bugs {
    ($($(#[$doc:meta])* $name:ident: $($invariant:literal)|+;)*) => {
        /// A planted bug.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Bug {
            $($(#[$doc])* $name,)*
        }

        impl Bug {
            /// All of them.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            /// Returns the name by which production code refers to it.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)*
                }
            }

            /// How the invariants begin that may show it; an empty text stands for any.
            pub fn shown_by(self) -> &'static [&'static str] {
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
    /// Calls are answered with 202 as they arrive.
    AnswerOnReceipt: "an accepted launch is in the journal";
    /// A member forgets in a crash in which term it has voted.
    VoteForgotten: "nothing panics" | "a term has one leader" | "committed entries";
    /// Followers confirm entries before they are durable.
    AnswerBeforeSync: "committed entries" | "replicas are equal";
    /// A member with a full disk confirms what it could not write.
    FullDiskConfirmed: "committed entries" | "replicas are equal";
    /// Commits to the tail are not synced.
    SyncSkipped: "a master restarts" | "committed entries";
    /// A restarted leader resumes its term.
    LeaderResumesTerm: "a term has one leader" | "committed entries" | "effects follow the commit";
    /// Heartbeats time out after 40 ms, so a round trip of 45 ms leaves the cluster without a leader.
    ShortHeartbeatDeadline: "the quorum recovers";
    /// The leader raises the feature level without probing its peers.
    LevelRaisedEarly: "every member supports";
    /// A snapshot omits part of the state.
    SnapshotIncomplete: "a snapshot is the state";
    /// A replica skips every tenth entry.
    ReplicaSkipsEvents: "replicas are equal" | "the applied state";
    /// A leader answers reads however long its majority has been silent.
    StaleReads: "reads are never stale" | "decisions are never stale";
    // deadlines
    /// Deadlines are forgotten at a change of leader, on every replica.
    DeadlinesForgotten: "deadlines";
    /// A framework that is away is over at once, whatever its failover timeout.
    FailoverTimeoutLost: "deadlines fire once and never early";
    /// An agent that is away is unreachable at once.
    AgentTimeoutLost: "deadlines fire once and never early";
    /// Offers are taken back at once.
    OfferTimeoutLost: "deadlines fire once and never early";
    /// Agents that are away for too long are never called unreachable.
    AgentsNeverLost: "deadlines fire in time";
    // offers
    /// Offers of one cycle are laid on the table twice.
    OffersRepeated: "resources" | "offers never overlap";
    /// An offer that was rescinded can still be taken.
    RescindedOfferStands: "offers" | "deadlines";
    /// Declines are taken without their filter.
    FilterLost: "offer filters";
    /// SUPPRESS is taken and changes nothing.
    SuppressForgotten: "suppressed roles";
    /// Who took nothing is asked again before those who were not asked.
    TurnsForgotten: "no framework starves";
    /// Offers that were limited by a quota are filled up with all that is free.
    LimitNotHeld: "quota limits are never exceeded";
    /// A scheduler that is back is not told of the offers that it holds.
    OffersNotRetold: "outstanding offers are delivered";
    /// A new leader numbers offers from the start.
    IdsStartAnew: "ids are never reused";
    // reservations
    /// UNRESERVE is taken and changes nothing.
    UnreserveForgotten: "everything finishes";
    /// An operation is applied twice.
    OperationAppliedTwice: "resources" | "offers never overlap";
    /// Reservations of an agent that left still count.
    ReservationLeaked: "resources";
    /// Acknowledgements of operations are dropped.
    OperationAcknowledgementLost: "everything finishes";
    // operators
    /// A new leader offers agents that were deactivated or drained.
    DrainForgotten: "operator settings";
    /// A new leader knows of no quotas.
    QuotasForgotten: "operator settings";
    /// A new leader does not know which agents are gone.
    GoneForgotten: "operator settings";
    // tasks and their updates
    /// The master acknowledges updates to agents before their framework has.
    AcknowledgedByMaster: "no update is acknowledged" | "every update";
    /// An update is sent once more when it is acknowledged.
    UpdateToldAgain: "acknowledged updates are not resent";
    /// The end of a task with an executor is not written down.
    EndLost: "everything finishes";
    /// A task that runs is said to be staging.
    StateGoesBack: "task states only move forward";
    /// An agent that is back is not told again whom to kill.
    KillsNotOwed: "everything finishes";
    /// A launch is sent to the agent once only: it is not owed to a new stream.
    LaunchesNotOwed: "everything finishes" | "nothing is left";
    /// An agent that is back is not told again which frameworks are over.
    ShutdownsNotOwed: "everything finishes" | "nothing is left" | "no agent runs more";
    /// What a framework that is over has not stopped running is taken to be free (gaps 51).
    LingeringForgotten: "no agent runs more than it has";
    // streams
    /// The end of a stream is not noticed.
    StreamEndUnheard: "closed streams";
    /// Calls are taken from schedulers that others have replaced.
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
    /// An agent drops the next update together with the acknowledged one.
    UpdateSkipped: "every update reaches its framework";
    /// An agent does not take over what it finds running when it starts.
    ContainersForgotten: "no agent runs more than it has";
    /// An agent says that a framework has stopped when it has told its processes to.
    StoppedTooEarly: "no agent runs more than it has";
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
