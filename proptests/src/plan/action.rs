//! The faults and operator actions that a plan can contain.

use serde::{Deserialize, Serialize};

use super::{Definition, Revision, Subject};

/// A request of Marathon's API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum ServiceChange {
    /// Creates the service, or deploys a new command.
    Deploy(Definition),
    /// Changes only the instance count.
    Scale {
        /// The instance count.
        instances: u8,
    },
    /// Replaces all instances.
    Restart,
    /// Kills all tasks at once.
    KillTasks {
        /// Whether their volumes are destroyed.
        wipe: bool,
    },
    /// Promotes the canaries.
    Promote,
    /// Reverses a running deployment.
    RollBack,
    /// Deletes the service.
    Remove,
}

/// The requests of a Compose command to the typed API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProjectChange {
    /// Deploys new commands.
    Up(Revision),
    /// Undoes the running or latest deployment.
    RollBack,
    /// Removes the services, and keeps the volumes.
    Down,
    /// Destroys the volumes that no definition mounts.
    Wipe,
    /// Deploys a new command for the cache, whose data is in an anonymous volume.
    UpCache,
    /// Stops, starts, restarts or kills the cache's containers.
    ControlCache(u8),
    /// Releases one of the servers of a second project, which have ports and no health checks.
    UpSite(u8, super::Release),
    /// Releases a service that scales itself, under a load that needs this many instances.
    UpElastic(u8),
    /// Releases a member set, whose members must allow their stops if the flag is set.
    UpRing(super::Release, bool),
    /// Releases a service with a bandwidth, which uses up to three steps of memory above its reservation.
    UpMetered(u8),
    /// Runs a job that fills the hosts' memory, or with an odd number their bandwidth.
    RunMetered(u8),
}

/// A request of Chronos's API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobChange {
    /// Defines or resumes the job, and starts a run.
    Run,
    /// Cancels its active runs.
    Stop,
    /// Suspends its schedule.
    Suspend,
    /// Deletes it.
    Remove,
}

/// A change of the masters' flags.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Flag {
    /// `--root-submissions=false`.
    ForbidRoot,
    /// A short `--registry-max-agent-age`.
    ForgetAgentsSoon,
}

/// A fault or operator action. `pick` chooses among the targets that exist at the time, and every fault heals by
/// itself, so any subset of a plan is a valid plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum Action {
    /// An administrator sends a few commands.
    Administer {
        /// What they are about.
        subject: Subject,
    },
    /// An operator uses backups, or their repository has a fault.
    ChangeBackups {
        /// The request or the fault.
        change: super::BackupChange,
    },
    /// A user changes a job of the built-in scheduler.
    ChangeJob {
        /// Selects the job, and with it the kind of definition.
        pick: u8,
        /// The request.
        change: JobChange,
    },
    /// A user changes the Compose project.
    ChangeProject {
        /// The command.
        change: ProjectChange,
    },
    /// A user changes a service of the built-in scheduler.
    ChangeService {
        /// Names the service.
        pick: u8,
        /// The request.
        change: ServiceChange,
    },
    /// The leader's process dies.
    CrashLeader {
        /// The time until it restarts.
        down_ms: u64,
    },
    /// A master's process dies.
    CrashMaster {
        /// Selects the master.
        pick: u8,
        /// The time until it restarts.
        down_ms: u64,
    },
    /// Every master dies at once.
    CrashMasters {
        /// The time until they restart.
        down_ms: u64,
    },
    /// A master stops for a while, as under SIGSTOP.
    PauseMaster {
        /// Selects the master.
        pick: u8,
        /// The duration.
        for_ms: u64,
    },
    /// A master's clock is ahead for the rest of the run.
    SetClock {
        /// Selects the master.
        pick: u8,
        /// Its offset from the true time from then on.
        ahead_ms: u64,
    },
    /// A master's clock is wrong for a while, unless another's already is.
    StepClock {
        /// Selects the master.
        pick: u8,
        /// The error in seconds; negative for a clock that is behind.
        offset_s: i32,
        /// The time until it is corrected.
        for_ms: u64,
    },
    /// A master's disk is full.
    FillDisk {
        /// Selects the master.
        pick: u8,
        /// The duration.
        for_ms: u64,
    },
    /// A master's disk takes up to a second for every write.
    SlowDisk {
        /// Selects the master.
        pick: u8,
        /// The duration.
        for_ms: u64,
    },
    /// A master's process dies, and a bit in its journal is flipped before it restarts.
    FlipBits {
        /// Selects the master.
        pick: u8,
        /// The time until it restarts.
        down_ms: u64,
    },
    /// A master's disk is copied. Later its process dies, and it boots from the copy.
    RevertDisk {
        /// Selects the master.
        pick: u8,
        /// The age of the copy at the boot.
        after_ms: u64,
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
    /// The leader is partitioned from the other masters, but not from its clients.
    IsolateLeader {
        /// The duration.
        for_ms: u64,
    },
    /// Messages from one node to another are lost, in this direction only.
    CutOneWay {
        /// Selects the sender.
        from: u8,
        /// Selects the receiver.
        to: u8,
        /// The duration.
        for_ms: u64,
    },
    /// A node is partitioned from all others.
    Isolate {
        /// Selects the node.
        pick: u8,
        /// The duration.
        for_ms: u64,
    },
    /// A node is repeatedly partitioned from all others.
    Flap {
        /// Selects the node.
        pick: u8,
        /// The duration.
        for_ms: u64,
    },
    /// An agent's process dies; its containers keep running.
    CrashAgent {
        /// Selects the agent.
        pick: u8,
        /// The time until it restarts.
        down_ms: u64,
    },
    /// An agent's host reboots; its disk is kept.
    RebootAgent {
        /// Selects the agent.
        pick: u8,
        /// The time until it restarts.
        down_ms: u64,
    },
    /// An agent's host reboots with another IP address.
    MoveAgent {
        /// Selects the agent.
        pick: u8,
        /// The time until it restarts.
        down_ms: u64,
    },
    /// An agent's host reboots with an empty work directory.
    LoseAgentDisk {
        /// Selects the agent.
        pick: u8,
        /// The time until it restarts.
        down_ms: u64,
    },
    /// An agent's disk is full.
    FillAgentDisk {
        /// Selects the agent.
        pick: u8,
        /// The duration.
        for_ms: u64,
    },
    /// All agents are partitioned from the masters.
    IsolateAgents {
        /// The duration.
        for_ms: u64,
    },
    /// All masters restart with another flag, which they keep.
    SetFlag {
        /// The change.
        flag: Flag,
    },
    /// An agent unregisters, and registers again with a new ID.
    RetireAgent {
        /// Selects the agent.
        pick: u8,
    },
    /// A custom executor dies.
    CrashExecutor {
        /// Selects the agent.
        pick: u8,
    },
    /// A stream of a scheduler or agent breaks.
    BreakStream {
        /// Selects the stream.
        pick: u8,
    },
    /// A scheduler's process dies; its ledger is kept.
    CrashScheduler {
        /// Selects the scheduler.
        pick: u8,
        /// The time until it restarts.
        down_ms: u64,
    },
    /// Another instance of a scheduler subscribes while the first is connected.
    TakeOver {
        /// Selects the scheduler.
        pick: u8,
    },
    /// A scheduler tears down its framework, and registers another.
    Teardown {
        /// Selects the scheduler.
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
    /// A scheduler reconciles all its tasks.
    Reconcile {
        /// Which scheduler.
        pick: u8,
    },
    /// An operator drains an agent and later reactivates it, drained or not.
    DrainAgent {
        /// Selects the agent.
        pick: u8,
        /// Whether it is marked gone once it is drained.
        mark_gone: bool,
        /// The duration.
        for_ms: u64,
    },
    /// An operator deactivates an agent for a while.
    DeactivateAgent {
        /// Selects the agent.
        pick: u8,
        /// The duration.
        for_ms: u64,
    },
    /// An operator marks an agent gone; it registers again with a new ID.
    MarkAgentGone {
        /// Selects the agent.
        pick: u8,
    },
    /// A machine is scheduled for maintenance, goes down, and comes up again.
    MaintainMachine {
        /// Selects the agent.
        pick: u8,
        /// The time until it goes down.
        notice_ms: u64,
        /// The time until it is up again.
        for_ms: u64,
    },
    /// An operator gives a role a quota for a while.
    SetQuota {
        /// Which role.
        pick: u8,
        /// Guaranteed CPUs; no guarantee if 0.
        guaranteed: u8,
        /// The limit on CPUs.
        limited: Option<u8>,
        /// Whether the quota is set regardless of current consumption.
        force: bool,
        /// The duration.
        for_ms: u64,
    },
    /// An operator sets a role's weight.
    WeighRole {
        /// Which role.
        pick: u8,
        /// The weight.
        weight: u8,
    },
    /// One more master joins.
    AddMaster,
    /// A master is removed permanently.
    RemoveMaster {
        /// Selects the master.
        pick: u8,
    },
    /// A new master replaces another.
    ReplaceMaster {
        /// Selects the master to replace.
        pick: u8,
        /// Whether the old master is lost with its disk, if the quorum can tolerate that.
        lost: bool,
    },
    /// Leadership is transferred.
    HandOver {
        /// Selects the new leader.
        pick: u8,
    },
    /// A scheduler suppresses offers for a while.
    Suppress {
        /// Which scheduler.
        pick: u8,
        /// The duration.
        for_ms: u64,
    },
}

impl Action {
    /// Returns the longest time among its parameters.
    pub(super) fn longest_ms(self) -> u64 {
        match self {
            Self::CrashLeader { down_ms }
            | Self::CrashMaster { down_ms, .. }
            | Self::CrashMasters { down_ms }
            | Self::FlipBits { down_ms, .. }
            | Self::CrashAgent { down_ms, .. }
            | Self::RebootAgent { down_ms, .. }
            | Self::MoveAgent { down_ms, .. }
            | Self::LoseAgentDisk { down_ms, .. }
            | Self::CrashScheduler { down_ms, .. } => down_ms,
            Self::PauseMaster { for_ms, .. }
            | Self::StepClock { for_ms, .. }
            | Self::FillDisk { for_ms, .. }
            | Self::SlowDisk { for_ms, .. }
            | Self::IsolateLeader { for_ms }
            | Self::CutOneWay { for_ms, .. }
            | Self::Isolate { for_ms, .. }
            | Self::Flap { for_ms, .. }
            | Self::FillAgentDisk { for_ms, .. }
            | Self::IsolateAgents { for_ms }
            | Self::DrainAgent { for_ms, .. }
            | Self::DeactivateAgent { for_ms, .. }
            | Self::SetQuota { for_ms, .. }
            | Self::Suppress { for_ms, .. }
            | Self::HoldFeatureLevel { for_ms, .. }
            | Self::RevertDisk { after_ms: for_ms, .. }
            | Self::Restore { after_ms: for_ms } => for_ms,
            Self::SetClock { ahead_ms, .. } => ahead_ms,
            Self::MaintainMachine { notice_ms, for_ms, .. } => notice_ms.max(for_ms),
            Self::RetireAgent { .. }
            | Self::ChangeService { .. }
            | Self::ChangeJob { .. }
            | Self::ChangeProject { .. }
            | Self::Administer { .. }
            | Self::ChangeBackups { .. }
            | Self::SetFlag { .. }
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
