//! Operations, their plans, and the requests that start them.

/// The options of a drain.
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct StartDrain {
    /// Whether volumes stay, and the services that cannot run elsewhere are stopped.
    pub stop_services: bool,
    /// Whether the volume of a Mesos framework, which cannot move, rejects the drain.
    pub leave_no_volume: bool,
    /// Limits the wait for replacements and jobs, and each task's grace period. It implies `stopServices`.
    pub max_grace_period_ms: Option<u64>,
    /// Whether the agent is marked gone once it is drained.
    pub mark_gone: bool,
    /// The data that may be lost: volumes, kept copies, jobs, services, or groups of them.
    pub discard: Vec<String>,
}

/// The options for the removal of an agent or a node.
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct StartRetirement {
    /// Whether it may kill tasks, and give up everything on a host that is out of contact.
    pub force: bool,
    /// The data that may be lost: volumes, kept copies, jobs, services, or groups of them.
    pub discard: Vec<String>,
}

/// What to back up.
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct StartBackup {
    /// A service or group. Without it, all volumes and the cluster.
    pub path: Option<String>,
}

/// The name and the data of a project's copy.
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct CopyProject {
    /// The group of the copy, which must not exist.
    pub into: String,
    /// It uses the newest backups up to this time, in milliseconds since the epoch.
    pub at_ms: Option<u64>,
    /// It uses only the backup with this snapshot, or the kept copy with this id.
    pub snapshot: Option<String>,
}

words! {
    OperationState {
        Running = "running",
        Succeeded = "succeeded",
        Failed = "failed",
        Cancelled = "cancelled",
        Superseded = "superseded",
    }
}

body! {
    pub struct Operations {
        /// Newest first, and without their plans, waits and completed parts.
        pub operations: Vec<Operation>,
    }

    pub struct Operation {
        /// A number, or `PROJECT@NUMBER` for a release.
        pub id: String,
        /// Such as `up`, `rollback`, `drain` or `backup`.
        pub kind: String,
        /// A hostname, the id of a service or group, or `cluster`.
        pub target: String,
        pub state: OperationState,
        /// Each kind has its own stages. Null once it has ended.
        pub stage: Option<String>,
        pub author: Option<String>,
        /// The reason that its author gave.
        pub reason: Option<String>,
        pub requested_at: String,
        pub ended_at: Option<String>,
        /// Why it has not succeeded.
        pub cause: Option<String>,
        /// Null for a release that was requested below feature level 8.
        pub plan: Option<OperationPlan>,
        pub waits: Vec<OperationWait>,
        /// One line for each part that is complete.
        pub done: Vec<String>,
    }

    /// What an operation stops, and which data it changes.
    pub struct OperationPlan {
        /// A request with this value as its parameter `plan` is rejected if the disruptive effects have changed.
        pub digest: String,
        /// Those that the principal may view.
        pub effects: Vec<PlannedEffect>,
    }

    pub struct PlannedEffect {
        pub text: String,
        /// Whether it interrupts work, or moves or changes data.
        pub disruptive: bool,
    }

    /// One reason why an operation has not reached its next stage.
    pub struct OperationWait {
        /// Its kind, such as `placement`. Clients must accept unknown codes.
        pub code: String,
        /// Whether it can last until an operator acts, or a host returns.
        pub blocked: bool,
        pub text: String,
    }

    /// The operation that does the requested work.
    pub struct StartedOperation {
        pub operation: String,
    }
}
