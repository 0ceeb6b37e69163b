//! Webhooks, and the hosts that they may call.

/// Where a webhook sends notifications, and which.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SetWebhook {
    pub url: String,
    /// Such as `run-failed`. By default those of failures for the format `json`, and those of outages for the others.
    #[serde(default)]
    pub kinds: Vec<String>,
    /// Names of jobs and ids of services, each of which may end with `*`; all by default.
    #[serde(default)]
    pub workloads: Vec<String>,
    /// `json`, which is the default, `slack`, `ntfy`, `alertmanager` or `heartbeat`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub format: Option<String>,
    /// The URL of the web UI in links; the leader's by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub link: Option<String>,
}

/// Names, `*.DOMAIN`, addresses and networks. All but networks may have a port.
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ChangeWebhookHosts {
    pub allow: Vec<String>,
    pub revoke: Vec<String>,
}

body! {
    pub struct Webhooks {
        pub webhooks: Vec<Webhook>,
        /// The hosts that webhooks may call. Only administrators see them.
        pub hosts: Option<Vec<String>>,
    }

    pub struct Webhook {
        pub name: String,
        /// The URL without its path and credentials, which may be secret.
        pub origin: String,
        pub kinds: Vec<String>,
        pub workloads: Vec<String>,
        /// The number of notifications that are not delivered yet.
        pub pending: usize,
        /// How many of those are tests.
        pub pending_tests: Option<usize>,
        pub pending_since: Option<String>,
        pub delivered: u64,
        /// The number of notifications that were dropped, because the queue was full or the receiver kept rejecting them.
        pub dropped: u64,
        /// Why the latest delivery failed.
        pub failure: Option<String>,
        pub format: String,
        pub link: Option<String>,
        /// The number of outages that have not ended.
        pub outages: usize,
    }
}
