//! What a drain does to services and jobs.

words! {
    /// What a drain does to a workload: `stop` until the agent returns, `restart` elsewhere, `replace` before it stops,
    /// let it `finish`, or `stop-last`, after all other tasks.
    Treatment {
        Stop = "stop",
        Restart = "restart",
        Replace = "replace",
        Finish = "finish",
        StopLast = "stop-last",
    }
}

body! {
    /// The services and jobs on an agent, whether it is draining or not, in the order in which a drain stops them.
    pub struct Drain {
        pub workloads: Vec<DrainedWorkload>,
        /// The id of the operation that is draining it, unless `DRAIN_AGENT` has started the drain.
        pub operation: Option<String>,
        /// What its running drain waits for.
        pub waits: Vec<super::operations::OperationWait>,
    }

    pub struct DrainedWorkload {
        /// The id of a service, which starts with a slash, or the name of a job.
        pub name: String,
        /// The number of its instances, or of a job's tasks, on the agent.
        pub count: usize,
        pub treatment: Treatment,
        /// The number of its instances that serve on other agents.
        pub serving_elsewhere: usize,
        /// Why its replacements cannot start, for the first 100 services of a running drain.
        pub reason: Option<String>,
        /// The kind of `reason`, such as `placement`. Clients must accept unknown codes.
        pub reason_code: Option<String>,
    }
}
