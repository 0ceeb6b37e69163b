//! Preemptible roles and evictions.

body! {
    /// Marks a role as preemptible.
    pub struct Preemptible {
        /// The priority of other frameworks' tasks in the role.
        pub priority: i32,
    }

    pub struct Preemption {
        pub roles: Vec<PreemptibleRole>,
        /// Oldest first. Only a principal that may view all tasks sees them.
        pub evictions: Vec<Victim>,
    }

    pub struct PreemptibleRole {
        pub role: String,
        pub priority: i32,
    }

    /// A task that is evicted.
    pub struct Victim {
        pub at: String,
        pub task_id: String,
        pub framework_id: Option<String>,
        pub agent_id: String,
        pub role: String,
        pub priority: i32,
        /// The service or job that gets its resources.
        pub claimant: String,
        pub message: String,
    }
}
