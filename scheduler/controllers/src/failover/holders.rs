//! Distinguishes a holder that has failed from one that is only cut off from the leader, or has shut down in order.

use platform_state::failover::{Absence, Lease, Phase};
use task_lease::{DURATION_MS, Status};

use super::context::{Context, RESPONSE_MS};

/// What the reports show about the holder of an open lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// It has sent a request within the duration of a lease, or this leader is younger than that.
    Present,
    Absent(Absence),
    /// No host has just received a request from it, but its lease may be valid.
    Silent,
    /// Its lease has lapsed.
    Lost,
}

pub(super) fn standing(context: &Context<'_, '_>, name: &str, lease: &Lease) -> Standing {
    let uptime_ms = context.round.uptime_ms;
    if context.reports_departure(lease.holder, name) {
        return Standing::Absent(Absence::ShutDown);
    }
    if context.contacts.quiet_ms(lease.holder, uptime_ms) < DURATION_MS {
        return Standing::Present;
    }
    let granted_ms = match lease.successor.and_then(|agent| context.status(agent, name)) {
        Some(Status::Guaranteeing { quiet_ms, .. }) => quiet_ms,
        // The successor gets its order only while the holder reports, so it may never have had one.
        _ => u64::MAX,
    };
    let quiet_ms = context.quiet_ms(name, lease).min(granted_ms);
    let relayed_ms = context.contacts.relayed_ms(name, uptime_ms).unwrap_or(u64::MAX);
    let has_departed = context.reports.agents.iter().any(|(agent, report)| {
        (lease.successor == Some(*agent) || report.relayed.contains_key(name))
            && context.reports_departure(*agent, name)
    });
    let is_bounded =
        lease.phase == Phase::Held && lease.successor.is_some_and(|agent| context.responds(agent));
    if lease.absence == Some(Absence::ShutDown) || has_departed && quiet_ms >= DURATION_MS {
        Standing::Absent(Absence::ShutDown)
    } else if relayed_ms.min(granted_ms) < RESPONSE_MS {
        Standing::Absent(Absence::CutOff)
    } else if quiet_ms >= DURATION_MS && is_bounded {
        Standing::Lost
    } else {
        Standing::Silent
    }
}
