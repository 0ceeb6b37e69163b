//! Decides whether the proxies have confirmed a configuration.

use std::collections::BTreeSet;

use crate::Round;

/// How long an ingress host may be out of contact before nothing waits for its confirmation any more.
const ABSENCE_MAX_MS: u64 = 20_000;

/// Identifies a published configuration. A later one is greater.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    pub term: u64,
    pub serial: u64,
}

/// The latest report of an ingress host.
#[derive(Clone, Debug, Default)]
pub struct Proxy {
    /// The configuration that it uses.
    pub version: Option<Version>,
    /// The instances that are not in that configuration and still have requests.
    pub busy: BTreeSet<String>,
    /// For how long its agent has been out of contact.
    pub absent_ms: Option<u64>,
}

/// Returns whether every proxy uses at least `version`, and has no request for `instance`.
pub(super) fn have_confirmed<Order, Outcome>(
    round: &mut Round<'_, Order, Outcome>,
    proxies: &[Proxy],
    version: Version,
    instance: Option<&str>,
) -> bool {
    proxies.iter().all(|proxy| {
        proxy.version >= Some(version) && instance.is_none_or(|id| !proxy.busy.contains(id))
            || proxy.absent_ms.is_some_and(|absent_ms| {
                round.has_uptime(round.uptime_ms + ABSENCE_MAX_MS.saturating_sub(absent_ms))
            })
    })
}
