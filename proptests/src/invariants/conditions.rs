//! Each condition causes few events, and the open conditions match the cluster once all faults are over.

use std::collections::BTreeMap;
use std::sync::Arc;

use platform_state::conditions::{Code, Event, Problem};

use super::{Violation, require};

/// The minimum times before each event of a problem: a tenth of the documented ones, less the drift of clocks.
const OPENING_MS: u64 = 900;
const CLEARING_MS: u64 = 2700;
/// The first other cause takes 6 s, and each further one twice as long. This many would take days.
const CHANGES_MAX: u32 = 16;

/// The recent events of each problem.
#[derive(Debug, Default)]
pub struct Damping {
    /// The true time. It is unset while a restored history is applied.
    pub now: Option<u64>,
    /// When each condition was last opened or ended.
    switched_at: BTreeMap<Arc<str>, u64>,
    changes: BTreeMap<Arc<str>, u32>,
}

impl Damping {
    pub(super) fn event(&mut self, event: &scheduler_core::Event) -> Result<(), Violation> {
        let (scheduler_core::Event::Platform(platform_state::Event::Conditions(event)), Some(now)) =
            (event, self.now)
        else {
            return Ok(());
        };
        let key = event.problem().key();
        let is_damped = if matches!(event, Event::ConditionChanged { .. }) {
            let count = self.changes.entry(key).or_default();
            *count += 1;
            *count <= CHANGES_MAX
        } else {
            self.changes.remove(&key);
            let pause_ms = if matches!(event, Event::ConditionEnded { .. }) {
                CLEARING_MS
            } else {
                OPENING_MS
            };
            self.switched_at.insert(key, now).is_none_or(|before| now >= before + pause_ms)
        };
        require(is_damped, "conditions are damped", || format!("{event:?} follows too soon"))
    }
}

/// Describes a condition or an outage that is wrongly open or missing, in a cluster without faults and workloads, except that its
/// verifications may still hang.
pub fn mismatch(
    state: &scheduler_core::State,
    cluster: &statemachine::State,
    hangs_verification: bool,
) -> Option<String> {
    let (platform, open) = (&state.platform, &state.platform.conditions.open);
    // An agent that was replaced leaves its former id behind.
    let absent = || cluster.agents.values().filter(|agent| agent.session().is_none());
    let verified_at = platform.backups.verified_at;
    let is_overdue = platform.backups.policy.as_ref().is_some_and(|policy| {
        verified_at.0 > 0 && cluster.cluster.now.since_ms(verified_at) >= 2 * policy.interval_ms
    });
    let unverified =
        (hangs_verification && is_overdue).then(|| Code::BACKUP_OVERDUE.key("(verification)"));
    let has_unprotected =
        scheduler_core::volumes::unprotected::unprotected(state).iter().any(|it| it.is_at_risk);
    let may_remain = |problem: &Problem| match &*problem.kind {
        "host" => absent().any(|agent| {
            agent.description.hostname == problem.object
                && agent.unreachable_since.is_some()
                    == (*problem.code == *Code::AGENT_UNREACHABLE.name)
        }),
        "cluster" => state.is_access_suspended(),
        "backup" if Some(problem.key()) == unverified => true,
        "group" if *problem.code == *Code::BACKUPS_OFF.name && has_unprotected => true,
        "backup"
            if platform.backups.loss().is_some() || platform.backups.displaced_by.is_some() =>
        {
            true
        }
        "group" | "backup" => absent().next().is_some() || !platform.backups.failures.is_empty(),
        "certificate" => {
            platform.ingress.failures.contains_key(&problem.object)
                || platform.ingress.served(&problem.object).is_some()
        }
        _ => false,
    };
    if let Some(stale) = open.values().find(|condition| !may_remain(&condition.problem)) {
        return Some(format!("{stale:?} is still open"));
    }
    let mut expected = absent()
        .filter(|agent| agent.unreachable_since.is_some())
        .map(|agent| Code::AGENT_UNREACHABLE.key(&agent.description.hostname))
        .chain(unverified);
    let missing = expected.find(|key| !open.contains_key(key));
    missing
        .map(|key| format!("{key} is not open"))
        .or_else(|| super::outages::mismatch(state, cluster))
}
