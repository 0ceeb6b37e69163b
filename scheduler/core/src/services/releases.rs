//! Keeps other commands from undermining a release.

use std::collections::BTreeSet;

use statemachine::Time;

use super::command::{Change, Decision, Rejection};
use crate::event::Event;
use crate::model::releases::Stage;
use crate::model::{Path, State};

/// Rejects a change that would run a service on the data of another release. Returns the events that cancel the releases
/// which would otherwise undo its stop or removal.
pub(super) fn interference(state: &State, change: &Change) -> Result<Vec<Event>, Rejection> {
    if change.is_release || state.projects.is_empty() {
        return Ok(Vec::new());
    }
    let grouped = change
        .deleted_groups
        .iter()
        .flat_map(|group| state.services_in(group))
        .map(|service| &service.id);
    let mut halted: BTreeSet<&Path> = change.deleted.iter().chain(grouped).collect();
    for new in &change.services {
        let Some(history) = new.id.parent().and_then(|project| state.projects.get(&project)) else {
            continue;
        };
        if new.spec.lifecycle.stopped {
            halted.extend(
                state
                    .service(&new.id)
                    .filter(|old| !old.current.spec.lifecycle.stopped)
                    .map(|old| &old.id),
            );
        } else if let Some(rollback) =
            history.active().find(|release| release.stage.replaces_data())
        {
            let cause = format!(
                "release {} is restoring the project's data; see `mesolith compose releases`",
                rollback.number
            );
            return Err(Rejection::Conflict(cause));
        } else if history.has_unmatched_data {
            let remedy = "repeat `mesolith compose rollback --with-data`, or deploy on the data as it is with `mesolith compose up`";
            return Err(Rejection::Conflict(format!(
                "a rollback may have restored only some of the project's volumes; {remedy}"
            )));
        }
    }
    Ok(cancellations(state, &halted))
}

/// Also cancels the releases that would otherwise recreate the services which a decision removes.
pub(super) fn with_cancellations(state: &State, mut decision: Decision) -> Decision {
    let removed = decision.events.iter().filter_map(|event| match event {
        Event::ServiceDeleted { service, .. } => Some(service),
        _ => None,
    });
    let events = cancellations(state, &removed.collect());
    decision.events.extend(events);
    decision
}

fn cancellations(state: &State, halted: &BTreeSet<&Path>) -> Vec<Event> {
    let mut events = Vec::new();
    for project in halted.iter().filter_map(|id| id.parent()).collect::<BTreeSet<_>>() {
        for release in state
            .releases_of(Some(&project))
            .filter(|release| release.stage.is_pending() || release.stage.replaces_data())
        {
            if let Some(id) = release.named.iter().find(|id| halted.contains(id)) {
                let cancelled = Stage::Cancelled(format!("{id} was stopped or removed").into());
                events.push(Event::release_advanced(&project, release.number, cancelled));
            }
        }
    }
    events
}

/// Returns `expired` without the snapshots of retained releases, which stay for the whole retention period. Of other backups,
/// only one a day stays.
pub(super) fn spare_snapshots(state: &State, at: Time, expired: &[u64]) -> Vec<u64> {
    let retention_ms =
        state.platform.backups.policy.as_ref().map_or(0, |policy| policy.retention_ms);
    let snapshots =
        state.projects.values().flat_map(|history| history.all()).filter_map(|release| {
            let recent = release
                .snapshot
                .as_ref()
                .filter(|snapshot| at.since_ms(snapshot.at) < retention_ms);
            recent.or_else(|| release.request.as_ref()?.data.as_ref())
        });
    let spared: BTreeSet<&u64> = snapshots.flat_map(|snapshot| &snapshot.backups).collect();
    expired.iter().filter(|number| !spared.contains(number)).copied().collect()
}
