//! Decides what would happen to a unit if its host failed now. The condition and the views of a service all show this.

use platform_state::backups;
use platform_state::failover::{Absence, Lease};

use super::attempts::latest_attempt;
use super::obstacles::impossibility;
use super::plan::{Readiness, host_name, readiness, records_details};
use super::protected::Protected;
use crate::host::View;
use crate::model::State;
use crate::volumes::units::Unit;

/// The outlook of a unit with `failover`.
#[derive(Clone, Debug)]
pub enum Protection<'a> {
    Ready(Readiness<'a>),
    /// It would wait, or is waiting, for this cause.
    Blocked(String),
    /// A move or restore runs, which reports its own progress.
    Transferring,
    Stopped,
}

/// Returns the outlook of a unit. Unlike [`readiness`], it requires proof that the successor can restore the backup.
pub fn protection<'a>(
    (state, view): (&'a State, View<'_>),
    (units, all): (&[Unit], &[Protected<'_>]),
    own: &Protected<'_>,
) -> Protection<'a> {
    if own.max_loss_ms().is_none() {
        return Protection::Stopped;
    }
    if state.platform.backups.running().any(|transfer| own.is_in(transfer)) {
        return failed_restore(state, own).map_or(Protection::Transferring, Protection::Blocked);
    }
    let open: Vec<&Lease> = own.leases(state).filter(|lease| lease.phase.is_open()).collect();
    let standing = open.iter().find_map(|lease| absence(view, lease));
    let standing = standing.or_else(|| impossibility((state, view), own, open.first()?.holder));
    if let Some(cause) = standing {
        return Protection::Blocked(cause);
    }
    match readiness((state, view), (units, all), own, |_| true) {
        Err(cause) => Protection::Blocked(cause),
        Ok(ready) => failed_restore(state, own)
            .or_else(|| own.leases(state).find_map(|lease| doubt(view, lease)))
            .map_or(Protection::Ready(ready), Protection::Blocked),
    }
}

fn absence(view: View<'_>, lease: &Lease) -> Option<String> {
    let (absence, host) = (lease.absence?, host_name(view, lease.holder));
    Some(match absence {
        Absence::CutOff => format!(
            "the leader cannot reach {host}, but other hosts can, so it keeps running there with all its writes; repair that link"
        ),
        Absence::ShutDown => format!(
            "{host} has shut down in order, so it waits for that host and loses nothing; if the host will not return, run \
             `mesolith service restore SERVICE --lost`"
        ),
    })
}

/// Describes the failed restores of a failover that has not completed.
fn failed_restore(state: &State, own: &Protected<'_>) -> Option<String> {
    let (transfer, failover) = latest_attempt(state, own)?;
    let (target, hosts) = (&failover.target_host, failover.failures.keys());
    let hosts: Vec<&str> = hosts.map(|host| &**host).collect();
    match &transfer.phase {
        backups::Phase::Failed(cause) => {
            Some(format!("its restore has failed on {target}, and is tried again: {cause}"))
        }
        phase => (phase.is_active() && !hosts.is_empty()).then(|| {
            format!("its restore has failed on {}, and now runs on {target}", hosts.join(", "))
        }),
    }
}

/// Returns why the successor of a lease that has not expired cannot be relied on.
fn doubt(view: View<'_>, lease: &Lease) -> Option<String> {
    let is_expired = matches!(lease.phase, platform_state::failover::Phase::Expired { .. });
    let successor = lease.successor.filter(|_| !is_expired)?;
    if view.cluster.agents.get(&successor).is_none_or(|agent| !agent.is_reachable()) {
        return Some("its successor is not connected, and may still renew its lease".into());
    }
    let host = host_name(view, successor);
    match &lease.trial {
        Some(trial) => {
            Some(format!("its successor {host} cannot restore it: {}", trial.error.as_ref()?))
        }
        None => records_details(view)
            .then(|| format!("its successor {host} has not yet shown that it can read the backup")),
    }
}
