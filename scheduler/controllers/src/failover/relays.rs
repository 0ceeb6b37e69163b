//! Renews the lease of a holder that the leader cannot reach through other agents, so that a broken link stops no writer.

use platform_state::failover::Lease;
use task_lease::Order;

use super::context::{Context, RESPONSE_MS};

/// The number of agents that try to reach one holder.
const RELAYS_MAX: usize = 3;

/// Has agents pass on the holder's requests, and the grant of the latest one that each has reported.
pub(super) fn order(context: &mut Context<'_, '_>, name: &str, lease: &Lease) -> Option<()> {
    (context.contacts.quiet_ms(lease.holder, context.round.uptime_ms) >= RESPONSE_MS)
        .then_some(())?;
    let reports = (!crate::planted("RelaysOmitted")).then_some(&context.reports.agents)?;
    let guaranteed = || reports.get(&lease.successor?)?.tickets.get(name).map(String::as_str);
    let ticket = context.contacts.ticket(lease.holder).or_else(guaranteed)?;
    let holder = context.peer(lease.holder);
    // An agent has one order for each lease, and one with a duty needs that for the duty.
    let idle = reports.iter().filter(|(agent, report)| {
        **agent != lease.holder
            && Some(**agent) != lease.successor
            && !report.leases.contains_key(name)
    });
    let relays: Vec<_> =
        idle.filter(|(agent, _)| context.responds(**agent)).take(RELAYS_MAX).collect();
    for (agent, report) in relays {
        let (holder, ticket) = (holder.clone(), ticket.to_owned());
        let granted = report.relayed.get(name).copied();
        context.order(*agent, name, Order::Relay { epoch: lease.epoch, holder, ticket, granted });
    }
    Some(())
}
