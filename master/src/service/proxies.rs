//! What the leader knows about the ingress's proxies. None of it is stored.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use ingress::config::Version;
use ingress::report::Report;
use ingress::statistics::Statistics;
use scheduler_core::model::{Path, Uuid};
use statemachine::AgentId;
use tokio::sync::watch;

/// Shares the [`Proxies`].
#[derive(Debug, Default)]
pub(crate) struct SharedProxies {
    proxies: Mutex<Proxies>,
    /// Changes when [`Proxies::withdrawn`] may have gained an instance.
    pub(crate) withdrawals: watch::Sender<()>,
}

impl SharedProxies {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Proxies> {
        self.proxies.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The published configuration's version, and the responses to it.
#[derive(Debug, Default)]
pub(crate) struct Proxies {
    pub(crate) version: Version,
    /// The withdrawn instances that wait for the proxies.
    pub(crate) withdrawn: BTreeMap<Path, BTreeMap<Uuid, Withdrawal>>,
    /// The ingress hosts.
    pub(crate) agents: BTreeMap<AgentId, IngressHost>,
    pub(crate) statistics: Statistics,
    /// The services with a route that ignores logins, each with the cause.
    pub(crate) invalid_logins: BTreeMap<Path, String>,
}

/// The first version without an instance, and when it was published.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Withdrawal {
    pub(crate) version: Version,
    pub(crate) at: Instant,
}

/// An agent that runs a proxy.
#[derive(Debug, Default)]
pub(crate) struct IngressHost {
    /// Its latest report, without the traffic.
    pub(crate) report: Report,
    /// Since when this leader has had no open feed with a report from it.
    pub(crate) absent_since: Option<Instant>,
    pub(crate) is_connected: bool,
}

impl Proxies {
    /// Makes the next leadership wait for every agent's report again. The counters of services keep their values.
    pub(crate) fn reset(&mut self) {
        self.withdrawn.clear();
        self.agents.values_mut().for_each(|host| host.absent_since = None);
        self.statistics.retain(|_| false, |_| true);
    }
}
