//! Takes each lease through its phases. It gets another holder only after every grant to the former one has expired.

use std::sync::Arc;

use platform_state::backups;
use platform_state::failover::{Absence, Command, Lease, Phase};
use scheduler_core::services;
use scheduler_core::volumes::failover::{Protected, is_reconciled, records_details};
use scheduler_core::volumes::restore::{may_have_changed, may_lack_hosts};
use statemachine::{AgentId, Time};
use task_lease::{EXPIRY_MS, Order, Status};

use super::context::Context;
use super::holders::{self, Standing};
use super::relays;
use super::successors::{self, Avoided};
use crate::planted;

/// Returns a lease, unless the masters were restored since its assignment. It may have had other holders meanwhile.
fn certain<'a>(context: &Context<'_, 'a>, name: &str) -> Option<&'a Lease> {
    let state = context.round.state;
    let lease = state.platform.failover.leases.get(name)?;
    let is_outdated = may_have_changed(state, lease.at)
        || context.statuses(name).any(|(_, status)| status.epoch() > lease.epoch);
    (!is_outdated || planted("LostLeaseTrusted")).then_some(&**lease)
}

pub(super) fn advance(
    context: &mut Context<'_, '_>,
    avoided: &mut Avoided,
    own: &Protected<'_>,
    name: &Arc<str>,
) {
    let owner = own.unit.agent();
    let Some(lease) = certain(context, name) else {
        if let Some(owner) = owner.filter(|owner| may_take(context, name, *owner)) {
            let successor = successors::choose(context, avoided, own, owner);
            let is_known = context.round.state.platform.failover.leases.contains_key(name);
            let deletion = is_known.then(|| Command::DeleteLease { name: name.clone() }.into());
            assign(context, (own, name), (owner, successor), deletion);
        }
        return;
    };
    let (holder, epoch) = (lease.holder, lease.epoch);
    let has_moved = owner.is_some_and(|owner| owner != holder);
    // The holder has returned, and still has the only copy with all writes.
    let has_returned = owner == Some(holder) && context.is_active(holder);
    let advance = |phase| Command::AdvanceLease { name: name.clone(), epoch, phase };
    match lease.phase {
        Phase::Offered | Phase::Held => {
            renew(context, name, lease);
            relays::order(context, name, lease);
            let standing = holders::standing(context, name, lease);
            let is_confirmed = matches!(context.status(holder, name), Some(Status::Holding { epoch: own, .. }) if own == epoch);
            if has_moved || standing == Standing::Lost {
                context
                    .round
                    .commit(advance(Phase::Revoked { was_held: lease.phase == Phase::Held }));
            } else if lease.phase == Phase::Offered && is_confirmed {
                context.round.commit(advance(Phase::Held));
            } else if standing == Standing::Absent(Absence::ShutDown) && lease.successor.is_some() {
                // Without a successor, nothing fails over, and the containers get their whole grace periods.
                assign(context, (own, name), (holder, None), None);
            } else if let Standing::Absent(absence) = standing {
                note_absence(context, (name, lease), Some(absence));
            } else if has_returned {
                let successor = successors::review(context, avoided, (own, name), lease);
                if successor == lease.successor {
                    note_absence(context, (name, lease), None);
                } else {
                    assign(context, (own, name), (holder, successor), None);
                }
            } else if standing == Standing::Silent && lease.absence == Some(Absence::CutOff) {
                note_absence(context, (name, lease), None);
            }
        }
        Phase::Revoked { .. } | Phase::Expired { .. } if has_returned => {
            let successor = successors::choose(context, avoided, own, holder);
            let cancellation = cancellation(context, own);
            assign(context, (own, name), (holder, successor), cancellation);
        }
        Phase::Revoked { was_held } => {
            for agent in [holder].into_iter().chain(lease.successor) {
                context.order(agent, name, Order::Release { epoch });
            }
            if let Some(at) = expiry(context, name, lease, (was_held, has_moved)) {
                context.round.commit(advance(Phase::Expired { at }));
            }
        }
        Phase::Expired { .. } => {
            // Until the data is installed, the volumes can still return to the holder, or go to the next host.
            if let Some(owner) =
                owner.filter(|_| has_moved && running_failover(context, own).is_none())
            {
                let successor = successors::choose(context, avoided, own, owner);
                assign(context, (own, name), (owner, successor), None);
            } else {
                // A duty makes the holder send requests, by which its return is noticed.
                context.order(holder, name, Order::Release { epoch });
            }
        }
    }
}

fn note_absence(
    context: &mut Context<'_, '_>,
    (name, lease): (&Arc<str>, &Lease),
    absence: Option<Absence>,
) {
    if absence != lease.absence && records_details(context.round.view) {
        let (name, epoch) = (name.clone(), lease.epoch);
        context.round.commit(Command::RecordAbsence { name, epoch, absence });
    }
}

/// Returns whether the owner of the volumes may get a lease whose earlier holders the state does not know.
fn may_take(context: &mut Context<'_, '_>, name: &str, owner: AgentId) -> bool {
    let (state, view) = (context.round.state, context.round.view);
    // No other host gets a lease before it has lapsed here.
    if matches!(context.status(owner, name), Some(Status::Holding { is_valid: true, .. })) {
        return true;
    }
    let others: Vec<_> = context.statuses(name).collect();
    let is_held_elsewhere = others.iter().any(|(agent, status)| {
        *agent != owner && matches!(status, Status::Holding { is_used: true, .. })
    });
    let is_known = state.platform.failover.leases.contains_key(name);
    if !is_known && !is_held_elsewhere && !may_lack_hosts(state) {
        return true;
    }
    if !is_reconciled(state, view) {
        return false;
    }
    for (agent, status) in others {
        context.order(agent, name, Order::Release { epoch: status.epoch() });
    }
    context.round.has_lasted(format!("{name} unknown"), EXPIRY_MS) && !is_held_elsewhere
}

/// Commits a new epoch, unless the command that must precede it is rejected.
fn assign(
    context: &mut Context<'_, '_>,
    (own, name): (&Protected<'_>, &Arc<str>),
    (holder, successor): (AgentId, Option<AgentId>),
    first: Option<platform_state::Command>,
) {
    let (now, known) = (context.round.view.now, &context.round.state.platform.failover.leases);
    let reported = context.statuses(name).map(|(_, status)| status.epoch());
    let highest = reported.chain(known.get(name).map(|lease| lease.epoch)).max();
    // The time also exceeds the epochs of a lost history whose agents have not reconnected.
    let epoch = highest.map_or(0, |epoch| epoch.saturating_add(1)).max(now.0);
    let service = own.writers[name].id.as_str().into();
    let has_left = context.reports_departure(holder, name)
        || known.get(name).is_some_and(|lease| {
            lease.holder == holder
                && holders::standing(context, name, lease) == Standing::Absent(Absence::ShutDown)
        });
    let lease = Lease {
        epoch,
        at: now,
        service,
        holder,
        successor: successor.filter(|_| !has_left),
        phase: Phase::Offered,
        preparation: None,
        trial: None,
        absence: (has_left && records_details(context.round.view)).then_some(Absence::ShutDown),
    };
    let commands =
        first.into_iter().chain([Command::AssignLease { name: name.clone(), lease }.into()]);
    context.round.commit_together(commands.map(services::Command::Platform));
}

/// Returns the command that ends a running failover of a unit.
fn cancellation(context: &Context<'_, '_>, own: &Protected<'_>) -> Option<platform_state::Command> {
    let number = running_failover(context, own)?;
    Some(backups::Command::CancelTransfer { number }.into())
}

/// Returns the number of the transfer with which a unit is failing over.
fn running_failover(context: &Context<'_, '_>, own: &Protected<'_>) -> Option<u64> {
    let platform = &context.round.state.platform;
    let (number, _) = platform.backups.active().find(|(number, transfer)| {
        own.is_in(transfer) && platform.failover.failovers.contains_key(number)
    })?;
    Some(number)
}

/// Grants the holder's latest request, and has the successor grant its requests too.
fn renew(context: &mut Context<'_, '_>, name: &str, lease: &Lease) {
    let (report, epoch) = (context.reports.agents.get(&lease.holder), lease.epoch);
    // A successor that was removed leaves the lease limited, until another takes its place.
    let successor = lease.successor.map(|id| context.peer(id));
    let granted = report.map(|report| report.request);
    context.order(lease.holder, name, Order::Hold { epoch, successor, granted });
    if let Some((successor, report)) = lease.successor.zip(report) {
        context.order(successor, name, Order::Guarantee { epoch, ticket: report.ticket.clone() });
    }
}

/// Returns the time after which no container has written with a revoked lease, once that has passed.
fn expiry(
    context: &Context<'_, '_>,
    name: &str,
    lease: &Lease,
    (was_held, has_moved): (bool, bool),
) -> Option<Time> {
    let released_ms = |agent: AgentId| match context.status(agent, name)? {
        Status::Released { epoch, quiet_ms } if epoch == lease.epoch => Some(quiet_ms),
        _ => None,
    };
    let (now, own_ms) = (context.round.view.now, context.quiet_ms(name, lease));
    if released_ms(lease.holder).is_some() {
        return Some(now);
    }
    let successor = lease.successor.filter(|_| was_held);
    let quiet_ms = match successor.and_then(released_ms) {
        _ if planted("SuccessorNotAwaited") => own_ms,
        Some(other_ms) => own_ms.min(other_ms),
        // An operator who restores the volumes elsewhere vouches for the grants that nothing can bound.
        None if has_moved && successor.is_none_or(|agent| !context.responds(agent)) => own_ms,
        None => 0,
    };
    let since_ms = quiet_ms.checked_sub(EXPIRY_MS)?;
    Some(Time(now.0.saturating_sub(since_ms)))
}

/// Ends the duties that the state does not give an agent. One that the masters may have lost stays while it is in use.
pub(super) fn release_others(context: &mut Context<'_, '_>) {
    let reports = context.reports;
    for (agent, report) in &reports.agents {
        for (name, status) in &report.leases {
            let is_ordered = context.orders.get(agent).is_some_and(|own| own.contains_key(name));
            let is_obsolete = match (certain(context, name), *status) {
                (_, Status::Released { .. }) => false,
                (Some(lease), _) => !lease.phase.is_open() || lease.successor != Some(*agent),
                (None, Status::Holding { is_used, .. }) => !is_used,
                (None, Status::Guaranteeing { quiet_ms, .. }) => quiet_ms >= EXPIRY_MS,
            };
            if is_obsolete && !is_ordered {
                context.order(*agent, name, Order::Release { epoch: status.epoch() });
            }
        }
    }
}
