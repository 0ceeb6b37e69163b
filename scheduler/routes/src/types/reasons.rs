//! The codes of the reasons for which services and jobs wait.

words! {
    /// The kind of a `reason`, whose text can change.
    ReasonCode {
        Placement = "placement",
        Backoff = "backoff",
        Dependency = "dependency",
        Volume = "volume",
        Preparation = "preparation",
        HealthCheck = "health-check",
        Promotion = "promotion",
        UpdateLimit = "update-limit",
        UpdateFailed = "update-failed",
        RestartPolicy = "restart-policy",
        AgentDisconnected = "agent-disconnected",
        Paused = "paused",
        EarlierRun = "earlier-run",
        StrayTask = "stray-task",
    }
}
