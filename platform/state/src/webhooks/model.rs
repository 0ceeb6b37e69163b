//! The stored webhooks and their queues.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use statemachine::Time;

use super::hosts::Hosts;
use super::outages::{OpenOutage, Outage};
use crate::Sealed;
use crate::namespaces::{prefix_of, prefix_of_job};

/// The number of undelivered notifications that a webhook retains. The oldest are dropped and counted.
pub const PENDING_MAX: usize = 10_000;

/// All webhooks, and the hosts that they may call.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    pub hosts: Hosts,
    pub webhooks: OrdMap<Arc<str>, Arc<Webhook>>,
    /// The number of the latest notification.
    pub latest: u64,
}

/// A URL with its queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Webhook {
    pub subscription: Subscription,
    /// By number.
    pub pending: OrdMap<u64, Arc<Notification>>,
    pub delivered: u64,
    pub dropped: u64,
    /// Why the latest delivery failed, until one succeeds and the queue is empty.
    pub failure: Option<Arc<str>>,
    /// By number.
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    pub outages: OrdMap<u64, OpenOutage>,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_json(format: &Format) -> bool {
    *format == Format::Json
}

/// Where a webhook sends notifications, and which.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subscription {
    /// With `sealed_url`, only the scheme, host and port.
    pub url: Arc<str>,
    /// The whole URL, whose path or login is often the receiver's secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sealed_url: Option<Sealed>,
    /// Empty for the default kinds.
    pub kinds: BTreeSet<Kind>,
    /// Names of jobs and ids of services, each of which may end with `*`. Empty for all.
    pub workloads: Vec<Arc<str>>,
    #[serde(default, skip_serializing_if = "is_json")]
    pub format: Format,
    /// The URL of the web UI in links, instead of the leader's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub link: Option<Arc<str>>,
    /// The principal that has chosen the URL. The journal has it from feature level 8 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub author: Option<statemachine::Principal>,
    /// Whether that principal may no longer read the notifications. They wait until the webhook is set again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_suspended: bool,
}

/// The kind of a webhook's receiver.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Format {
    #[default]
    Json,
    /// An incoming webhook of Slack, or of a compatible chat server.
    Slack,
    /// A topic of ntfy.
    Ntfy,
    /// Prometheus's Alertmanager, which also gets the open outages periodically.
    Alertmanager,
    /// A monitor that gets a periodic request, and raises its own alarm without one.
    Heartbeat,
}

/// What a notification reports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Kind {
    /// A run failed, or was cut short by a later run or by a restore.
    RunFailed,
    /// No master was leading when a slot was due.
    RunMissed,
    /// A slot or round did not run because of earlier runs.
    RunSkipped,
    DeploymentFailed,
    /// A user requested it.
    #[default]
    Test,
    /// Only a webhook that selects it receives it.
    RunSucceeded,
    /// A volume or the cluster has no new backup.
    BackupFailed,
    /// Only a webhook that selects it receives it.
    ConditionOpened,
    /// Only a webhook that selects it receives it.
    ConditionEnded,
    /// Only a webhook that selects it receives it.
    OutageBegan,
    /// Only a webhook that selects it receives it.
    OutageEnded,
    /// A failover has left acknowledged writes behind. Every webhook but a heartbeat receives it, from feature level 8 on.
    DataLost,
}

/// One message to webhooks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Notification {
    pub number: u64,
    pub at: Time,
    pub kind: Kind,
    /// The name of a job, or the id of a service. Empty for a test.
    pub workload: Arc<str>,
    /// One sentence, without any text that a task has written.
    pub summary: Arc<str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub run: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub due: Option<Time>,
    /// The first failed indexes, such as `3,7-9`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failed_indexes: Option<Arc<str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deployment: Option<Arc<str>>,
    /// The cause that an agent or the scheduler reported.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<Arc<str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub condition: Option<NotifiedCondition>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub outage: Option<Arc<Outage>>,
}

/// The [condition](crate::conditions::Condition) that a notification reports. Its cause is the notification's message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotifiedCondition {
    pub code: Arc<str>,
    pub kind: Arc<str>,
    pub object: Arc<str>,
    pub start: Time,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end: Option<Time>,
}

/// Why a receiver has not accepted a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Undelivered {
    /// It works, and objects to the content of this request.
    Rejected(String),
    /// It accepts nothing now, and may have asked for a pause.
    Unavailable { cause: String, retry_after_ms: u64 },
}

impl From<String> for Undelivered {
    fn from(cause: String) -> Self {
        Self::Unavailable { cause, retry_after_ms: 0 }
    }
}

impl Format {
    /// All formats.
    pub const ALL: [Self; 5] =
        [Self::Json, Self::Slack, Self::Ntfy, Self::Alertmanager, Self::Heartbeat];

    /// Returns its name in requests.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Json => "json",
            Self::Slack => "slack",
            Self::Ntfy => "ntfy",
            Self::Alertmanager => "alertmanager",
            Self::Heartbeat => "heartbeat",
        }
    }
}

impl Kind {
    /// The kinds of an outage's notifications.
    pub const OF_OUTAGES: [Self; 2] = [Self::OutageBegan, Self::OutageEnded];

    /// The kinds that a webhook can select.
    pub const SELECTABLE: [Self; 11] = [
        Self::DataLost,
        Self::OutageBegan,
        Self::OutageEnded,
        Self::RunFailed,
        Self::RunMissed,
        Self::RunSkipped,
        Self::DeploymentFailed,
        Self::RunSucceeded,
        Self::BackupFailed,
        Self::ConditionOpened,
        Self::ConditionEnded,
    ];

    fn is_of_condition(self) -> bool {
        matches!(
            self,
            Self::ConditionOpened | Self::ConditionEnded | Self::OutageBegan | Self::OutageEnded
        )
    }

    /// Returns whether a webhook that selects no kinds receives it.
    fn is_default(self) -> bool {
        self != Self::RunSucceeded && !self.is_of_condition()
    }

    /// Returns its name in requests and notifications.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::RunFailed => "run-failed",
            Self::RunMissed => "run-missed",
            Self::RunSkipped => "run-skipped",
            Self::DeploymentFailed => "deployment-failed",
            Self::RunSucceeded => "run-succeeded",
            Self::BackupFailed => "backup-failed",
            Self::ConditionOpened => "condition-opened",
            Self::ConditionEnded => "condition-ended",
            Self::OutageBegan => "outage-began",
            Self::OutageEnded => "outage-ended",
            Self::DataLost => "data-lost",
            Self::Test => "test",
        }
    }
}

impl Subscription {
    /// Returns whether it receives a kind.
    pub fn selects(&self, kind: Kind) -> bool {
        self.kinds.contains(&kind)
            || (kind == Kind::DataLost || self.kinds.is_empty() && kind.is_default())
                && self.format != Format::Heartbeat
    }

    /// Returns whether it receives the begin or the end of outages.
    pub fn selects_outages(&self) -> bool {
        Kind::OF_OUTAGES.iter().any(|kind| self.kinds.contains(kind))
    }

    /// Returns whether it selects a job or service. An empty name stands for the cluster's own objects.
    pub fn covers(&self, workload: &str) -> bool {
        let matches = |pattern: &Arc<str>| match pattern.strip_suffix('*') {
            Some(start) => workload.starts_with(start),
            None => **pattern == *workload,
        };
        self.workloads.is_empty() || self.workloads.iter().any(matches)
    }
}

/// Returns the context that a webhook's URL is sealed for.
pub fn url_context(webhook: &str) -> String {
    format!("webhook:{webhook}")
}

impl State {
    /// Visits the sealed URLs, for the rotation of keys.
    pub(crate) fn visit_sealed(&mut self, visit: &mut dyn FnMut(&mut Sealed)) {
        let sealed = self.webhooks.iter().filter(|(_, it)| it.subscription.sealed_url.is_some());
        for name in sealed.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            let webhook = self.webhooks.get_mut(&name).map(Arc::make_mut);
            webhook
                .into_iter()
                .flat_map(|it| &mut it.subscription.sealed_url)
                .for_each(&mut *visit);
        }
    }

    /// Lists the webhooks that receive a notification. One named `NAMESPACE.NAME` receives only that namespace's.
    pub fn recipients(&self, kind: Kind, workload: &str) -> Vec<Arc<str>> {
        let namespace = match workload.strip_prefix('/') {
            // The owner of a volume can be the namespace's own group.
            Some(path) => {
                (path.contains('/') || kind == Kind::BackupFailed || kind.is_of_condition())
                    .then(|| prefix_of(path))
            }
            None => prefix_of_job(workload),
        };
        let receives = |(name, webhook): &(&Arc<str>, &Arc<Webhook>)| {
            prefix_of_job(name).is_none_or(|it| namespace == Some(it))
                && webhook.subscription.selects(kind)
                && webhook.subscription.covers(workload)
        };
        self.webhooks.iter().filter(receives).map(|(name, _)| name.clone()).collect()
    }

    /// Iterates over the names of a namespace's webhooks.
    pub fn in_namespace<'a>(&'a self, namespace: &'a str) -> impl Iterator<Item = &'a Arc<str>> {
        self.webhooks.keys().filter(move |it| prefix_of_job(it) == Some(namespace))
    }
}
