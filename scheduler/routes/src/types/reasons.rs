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

impl ReasonCode {
    /// Returns whether a reason is the launch delay. Masters up to release 0.3.0 send no code, and always this text.
    pub fn is_backoff(code: Option<Self>, reason: &str) -> bool {
        code.map_or_else(|| reason.starts_with("backing off"), |code| code == Self::Backoff)
    }
}
