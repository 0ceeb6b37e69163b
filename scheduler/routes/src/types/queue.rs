//! The queue of services and jobs.

words! {
    QueueKind { Service = "service", Job = "job" }

    /// What an entry waits for.
    QueueCause {
        Starting = "starting",
        Resources = "resources",
        Held = "held",
        Quota = "quota",
        Unsatisfiable = "unsatisfiable",
        Turn = "turn",
        Concurrency = "concurrency",
        Backoff = "backoff",
        Constraint = "constraint",
        Agents = "agents",
    }
}

body! {
    pub struct Queue {
        /// The number of all entries that the principal may view.
        pub total: usize,
        /// The first 200 of them.
        pub entries: Vec<QueueEntry>,
    }

    /// A service with waiting instances, or a run with waiting tasks.
    pub struct QueueEntry {
        /// Counts from 1, including the entries that the principal may not view.
        pub position: usize,
        pub kind: QueueKind,
        pub name: String,
        pub run: Option<u64>,
        pub role: String,
        pub priority: i32,
        /// Whether a service gets back an instance that it had.
        pub replacement: bool,
        pub gang: bool,
        /// The number of waiting instances or tasks.
        pub tasks: usize,
        pub resources: TaskResources,
        /// In seconds.
        pub time_limit: Option<f64>,
        pub since: String,
        pub cause: QueueCause,
        pub reason: String,
        /// When its next task starts if all work ahead runs for its whole time limit.
        pub expected_start: Option<String>,
        /// The hosts on which capacity is held for it.
        pub held_on: Vec<String>,
    }

    /// The resources of one instance or task. Memory and disk are in MB.
    pub struct TaskResources {
        pub cpus: f64,
        pub mem: f64,
        pub disk: f64,
        pub gpus: f64,
    }
}
