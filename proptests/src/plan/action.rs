//! The faults and operator actions that a plan can contain.

use serde::{Deserialize, Serialize};

/// Something done to a cluster. Abstract: `pick` chooses among those that are there when it happens,
/// and everything heals by itself, so that any part of a plan is a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum Action {
    /// The leader's process dies.
    CrashLeader {
        /// Until it starts again.
        down_ms: u64,
    },
    /// A master's process dies.
    CrashMaster {
        /// Which.
        pick: u8,
        /// Until it starts again.
        down_ms: u64,
    },
    /// Every master dies at once.
    CrashMasters {
        /// Until they start again.
        down_ms: u64,
    },
    /// A master stops for a while, as under SIGSTOP.
    PauseMaster {
        /// Which.
        pick: u8,
        /// For how long.
        for_ms: u64,
    },
    /// A master's clock is set.
    SetClock {
        /// Which.
        pick: u8,
        /// How far ahead of the others it goes from now on.
        ahead_ms: u64,
    },
    /// A master's disk takes nothing more.
    FillDisk {
        /// Whose.
        pick: u8,
        /// For how long.
        for_ms: u64,
    },
    /// A master's disk takes up to a second for every write.
    SlowDisk {
        /// Whose.
        pick: u8,
        /// For how long.
        for_ms: u64,
    },
    /// A master's process dies, and a bit of its journal has changed when it starts again.
    FlipBits {
        /// Which, and which entry.
        pick: u8,
        /// Until it starts again.
        down_ms: u64,
    },
    /// A master loses power in the middle of its next commit, and restarts.
    TearWrite {
        /// Which master.
        pick: u8,
    },
    /// A master's disk is slow for the rest of the run.
    SlowFsync {
        /// Which master.
        pick: u8,
        /// Time added to every sync.
        sync_ms: u8,
    },
    /// The network between masters is slow for the rest of the run.
    Latency {
        /// Time added to every round trip.
        round_trip_ms: u8,
    },
    /// The leader is backed up. Later all masters are lost, and the backup is restored.
    Restore {
        /// Age of the backup at the restore.
        after_ms: u64,
    },
    /// A founder runs with `--max-feature-level` until it is upgraded. Takes effect only at time 0.
    HoldFeatureLevel {
        /// Which master.
        pick: u8,
        /// Its highest level.
        level: u8,
        /// Time until the upgrade.
        for_ms: u64,
    },
    /// The leader is cut off from the other masters, but not from its clients.
    IsolateLeader {
        /// For how long.
        for_ms: u64,
    },
    /// Messages from one node to another are lost, in this direction only.
    CutOneWay {
        /// From whom.
        from: u8,
        /// To whom.
        to: u8,
        /// For how long.
        for_ms: u64,
    },
    /// A node is cut off from everyone.
    Isolate {
        /// Which.
        pick: u8,
        /// For how long.
        for_ms: u64,
    },
    /// A node is cut off from everyone again and again.
    Flap {
        /// Which.
        pick: u8,
        /// For how long.
        for_ms: u64,
    },
    /// An agent's process dies; its containers run on.
    CrashAgent {
        /// Which.
        pick: u8,
        /// Until it starts again.
        down_ms: u64,
    },
    /// An agent's machine restarts; its disk stays.
    RebootAgent {
        /// Which.
        pick: u8,
        /// Until it starts again.
        down_ms: u64,
    },
    /// An agent leaves for good, and comes back as a new one.
    RetireAgent {
        /// Which.
        pick: u8,
    },
    /// A custom executor dies.
    CrashExecutor {
        /// On which agent.
        pick: u8,
    },
    /// A stream of a scheduler or agent breaks.
    BreakStream {
        /// Whose.
        pick: u8,
    },
    /// A scheduler's process dies; its ledger stays.
    CrashScheduler {
        /// Which.
        pick: u8,
        /// Until it starts again.
        down_ms: u64,
    },
    /// Another instance of a scheduler subscribes while the first is connected.
    TakeOver {
        /// Of which.
        pick: u8,
    },
    /// A scheduler ends its framework, and starts another.
    Teardown {
        /// Which.
        pick: u8,
    },
    /// A scheduler kills one of its tasks.
    Kill {
        /// Which scheduler.
        pick: u8,
    },
    /// A scheduler shuts one of its executors down.
    ShutdownExecutor {
        /// Which scheduler.
        pick: u8,
    },
    /// A scheduler asks about all its tasks.
    Reconcile {
        /// Which scheduler.
        pick: u8,
    },
    /// An operator empties an agent, and lets it be used again after a while, empty or not.
    DrainAgent {
        /// Which.
        pick: u8,
        /// Whether it is marked gone once it is empty.
        mark_gone: bool,
        /// For how long.
        for_ms: u64,
    },
    /// An operator wants nothing of an agent offered for a while.
    DeactivateAgent {
        /// Which.
        pick: u8,
        /// For how long.
        for_ms: u64,
    },
    /// An operator declares an agent lost for good; it comes back as a new one.
    MarkAgentGone {
        /// Which.
        pick: u8,
    },
    /// A machine is scheduled to go out of service, goes down, and is up again.
    MaintainMachine {
        /// Whose.
        pick: u8,
        /// Until it goes down.
        notice_ms: u64,
        /// Until it is up again.
        for_ms: u64,
    },
    /// An operator gives a role a quota for a while.
    SetQuota {
        /// Which role.
        pick: u8,
        /// CPUs that it is guaranteed; none for 0.
        guaranteed: u8,
        /// CPUs that it may have at most.
        limited: Option<u8>,
        /// Whether what it has already does not matter.
        force: bool,
        /// For how long.
        for_ms: u64,
    },
    /// An operator says how much a role counts.
    WeighRole {
        /// Which role.
        pick: u8,
        /// How much, as a multiple of what others do.
        weight: u8,
    },
    /// One more master joins.
    AddMaster,
    /// A master leaves for good.
    RemoveMaster {
        /// Which.
        pick: u8,
    },
    /// A new master takes the place of another.
    ReplaceMaster {
        /// Of which.
        pick: u8,
        /// Whether that one is lost with its disk, if the others can spare it.
        lost: bool,
    },
    /// The leader is told to let another master lead.
    HandOver {
        /// Which.
        pick: u8,
    },
    /// A scheduler wants no offers for a while.
    Suppress {
        /// Which scheduler.
        pick: u8,
        /// For how long.
        for_ms: u64,
    },
}

impl Action {
    /// The longest time that it names.
    pub(super) fn longest_ms(self) -> u64 {
        match self {
            Self::CrashLeader { down_ms }
            | Self::CrashMaster { down_ms, .. }
            | Self::CrashMasters { down_ms }
            | Self::FlipBits { down_ms, .. }
            | Self::CrashAgent { down_ms, .. }
            | Self::RebootAgent { down_ms, .. }
            | Self::CrashScheduler { down_ms, .. } => down_ms,
            Self::PauseMaster { for_ms, .. }
            | Self::FillDisk { for_ms, .. }
            | Self::SlowDisk { for_ms, .. }
            | Self::IsolateLeader { for_ms }
            | Self::CutOneWay { for_ms, .. }
            | Self::Isolate { for_ms, .. }
            | Self::Flap { for_ms, .. }
            | Self::DrainAgent { for_ms, .. }
            | Self::DeactivateAgent { for_ms, .. }
            | Self::SetQuota { for_ms, .. }
            | Self::Suppress { for_ms, .. }
            | Self::HoldFeatureLevel { for_ms, .. }
            | Self::Restore { after_ms: for_ms } => for_ms,
            Self::SetClock { ahead_ms, .. } => ahead_ms,
            Self::MaintainMachine { notice_ms, for_ms, .. } => notice_ms.max(for_ms),
            Self::RetireAgent { .. }
            | Self::CrashExecutor { .. }
            | Self::BreakStream { .. }
            | Self::TakeOver { .. }
            | Self::Teardown { .. }
            | Self::Kill { .. }
            | Self::ShutdownExecutor { .. }
            | Self::Reconcile { .. }
            | Self::MarkAgentGone { .. }
            | Self::WeighRole { .. }
            | Self::AddMaster
            | Self::TearWrite { .. }
            | Self::SlowFsync { .. }
            | Self::Latency { .. }
            | Self::RemoveMaster { .. }
            | Self::ReplaceMaster { .. }
            | Self::HandOver { .. } => 0,
        }
    }
}
