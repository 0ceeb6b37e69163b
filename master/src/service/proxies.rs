//! What the leader knows about the ingress's proxies. None of it is stored.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use ingress::config::Version;
use ingress::report::Report;
use ingress::statistics::Statistics;
use scheduler_core::model::{Path, Uuid};
use statemachine::AgentId;

/// How long an ingress host may be out of contact before nothing waits for its confirmation any more.
const SILENCE_MAX: Duration = Duration::from_secs(20);

/// Shares the [`Proxies`].
#[derive(Debug, Default)]
pub(crate) struct SharedProxies(Mutex<Proxies>);

impl SharedProxies {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Proxies> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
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
}

/// The first version without an instance, and when it was published.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Withdrawal {
    pub(crate) version: Version,
    pub(crate) at: Instant,
}

/// An agent that runs a proxy.
#[derive(Debug)]
pub(crate) struct IngressHost {
    /// Its latest report, without the traffic.
    pub(crate) report: Report,
    /// When its feed was last open with a report, or else when it was selected.
    pub(crate) seen_at: Instant,
    pub(crate) is_connected: bool,
}

impl Proxies {
    /// Returns whether every proxy uses at least `version`, and has no request for `instance`.
    pub(crate) fn have_confirmed(&self, version: Version, instance: Option<Uuid>) -> bool {
        let instance = instance.map(|it| it.to_string());
        self.agents.values().filter(|it| it.seen_at.elapsed() < SILENCE_MAX).all(|it| {
            it.report.version >= Some(version)
                && instance.as_ref().is_none_or(|id| !it.report.busy.contains(id))
        })
    }

    /// Waits for every agent's report again, in a new leadership. The counters of services keep their values.
    pub(crate) fn restart(&mut self) {
        self.agents.values_mut().for_each(|it| it.seen_at = Instant::now());
        self.statistics.retain(|_| false, |_| true);
    }
}

impl IngressHost {
    /// Lists why it does not serve both ports.
    pub(crate) fn problems(&self) -> Vec<String> {
        let silence =
            "the agent does not respond; if its host is up, the proxy keeps its last configuration";
        if self.is_connected { self.report.problems.clone() } else { vec![silence.to_owned()] }
    }
}
