//! Mutation tests: plausible bugs, planted one at a time, that the simulation must detect.
//!
//! Those in `mutation` alter the real state machine's output. The others are switches in the models
//! of Raft, the master and the agent, and test only the invariant checkers.

mod hunt;
mod mutation;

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
    /// A leader that lost its term goes on with its old working state when it leads again.
    WorkingStateKept: "";
    /// A leader decides before it has folded what its predecessor decided.
    DecidesTooEarly: "the applied state" | "effects follow the commit";
    /// A batch that the journal refused is left out, and the term goes on.
    HoleInTerm: "the applied state" | "an accepted launch";
    /// A leader counts its own disk as a majority.
    CommitWithoutMajority: "committed entries" | "replicas are equal";
    /// Followers vote for candidates that lack entries they have.
    VoteForShorterLog: "committed entries" | "replicas are equal";
    /// A member forgets in a crash in which term it has voted.
    VoteForgotten: "a term has one leader" | "committed entries";
    /// Followers confirm entries before they are durable.
    AnswerBeforeSync: "committed entries" | "replicas are equal";
    /// Followers take entries without looking at the one before them.
    GapsUnnoticed: "committed entries" | "replicas are equal";
    /// Followers cut their log back to where an old message ends.
    CutByOldNews: "committed entries" | "replicas are equal";
    /// Half an entry that a crash left is taken for a whole one.
    TornEntryTaken: "committed entries" | "an entry decodes" | "replicas are equal";
    /// Entries are read without a look at their hashes.
    DamageTaken: "committed entries" | "an entry decodes" | "replicas are equal";
    /// A member with a full disk confirms what it could not write.
    FullDiskConfirmed: "committed entries" | "replicas are equal";
    /// Other members take the place of some at once, without a majority of the old ones.
    JointSkipped: "committed entries" | "replicas are equal" | "a term has one leader";
    /// What a new member has counts for a majority before it has its vote.
    LearnersCount: "committed entries" | "replicas are equal";
    /// Whoever is there is counted as a voter in an election, removed or not.
    RemovedVote: "committed entries" | "replicas are equal" | "a term has one leader";
    /// A snapshot lacks the last batch before it.
    SnapshotWithoutLastBatch: "a snapshot is the state";
    /// A replica leaves out acknowledgements when it folds.
    ReplicaSkipsEvents: "replicas are equal" | "the applied state";
    /// A leader answers reads however long its majority has been silent.
    StaleReads: "reads are never stale" | "decisions are never stale";
    // deadlines
    /// Deadlines are forgotten at a change of leader, on every replica.
    DeadlinesForgotten: "deadlines";
    /// Ticks are decided for a time that has not come.
    TicksEarly: "deadlines" | "the applied state";
    /// The leader takes its clock as it is, even when it is behind the journal.
    ClockNotHeld: "time in the journal";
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
    /// An acknowledgement is answered with 202 and then dropped.
    AcknowledgementDropped: "everything finishes";
    /// The master acknowledges updates to agents before their framework has.
    AcknowledgedByMaster: "no update is acknowledged" | "every update";
    /// An update is sent once more when it is acknowledged.
    UpdateToldAgain: "acknowledged updates are not resent";
    /// The end of a task with an executor is not written down.
    EndLost: "everything finishes";
    /// A task that runs is said to be staging.
    StateGoesBack: "task states only move forward";
    /// Questions about tasks are not answered.
    QuestionsUnanswered: "everything finishes";
    /// An agent that is back is not told again whom to kill.
    KillsNotOwed: "everything finishes";
    /// A launch is sent to the agent once only: it is not owed to a new stream.
    LaunchesNotOwed: "everything finishes" | "nothing is left";
    /// An agent that is back is not told again which frameworks are over.
    ShutdownsNotOwed: "nothing is left" | "no agent runs more";
    /// What a framework that is over has not stopped running is taken to be free (gaps 51).
    LingeringForgotten: "no agent runs more than it has";
    // streams
    /// The end of an old stream disconnects the new one.
    OldStreamEndsNew: "open streams";
    /// The end of a stream is not noticed.
    StreamEndUnheard: "closed streams";
    /// Calls are taken from schedulers that others have replaced.
    StaleCallTaken: "superseded streams";
    /// A framework that was removed may subscribe again.
    FrameworkReturns: "removal is permanent" | "lingering";
    // agents
    /// An agent forgets in a crash how far it has taken launches. Masters repeat only those of which they have heard nothing.
    LaunchesForgotten: "no task is launched twice" | "nothing is left";
    /// An agent forgets unacknowledged updates in a crash.
    UpdatesForgotten: "everything finishes" | "nothing is left" | "every update";
    /// An agent leaves out what a newer update has overtaken.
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
