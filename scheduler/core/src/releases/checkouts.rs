//! Keeps two projects apart whose directories have the same name.

use std::collections::BTreeSet;

use platform_state::projects::{Checkouts, Command, Record};
use statemachine::cluster::FeatureLevel;

use crate::event::Event;
use crate::host::View;
use crate::model::{Path, State};
use crate::services::{Checkout, Rejection};
use crate::volumes::{VolumeState, list};

/// Rejects a change from a checkout of another project, unless the user has named the project.
pub fn check_checkout(
    state: &State,
    view: View<'_>,
    project: &Path,
    checkout: &Checkout,
) -> Result<(), Rejection> {
    match recorded(state, project) {
        Some(known)
            if !checkout.named
                && !known.is_same_project(&checkout.identity)
                && occupied(state, view).contains(project) =>
        {
            Err(Rejection::Conflict(format!(
                "{project} was deployed from {}, and these files in {} have only its directory's name in common; give \
                 them another name with `name:` or -p, or run `up` once with its name as -p if they are the same project",
                known.latest(),
                checkout.identity.latest()
            )))
        }
        _ => Ok(()),
    }
}

/// Checks the checkout of a release, and returns the events that record it.
pub(super) fn record(
    state: &State,
    view: View<'_>,
    project: &Path,
    checkout: &Checkout,
) -> Result<Vec<Event>, Rejection> {
    check_checkout(state, view, project, checkout)?;
    if view.cluster.cluster.feature_level < FeatureLevel::SAFE_DEFAULTS {
        return Ok(Vec::new());
    }
    let mut changes = Vec::new();
    let mut all = recorded(state, project).cloned().unwrap_or_default();
    if !state.projects.contains_key(project) {
        // A project of which nothing is left frees its name, and its share of the limit on records.
        let occupied = occupied(state, view);
        let known =
            state.platform.projects.projects.keys().filter_map(|id| id.parse::<Path>().ok());
        let vacant = known.filter(|other| {
            other != project && other.parent() == project.parent() && !occupied.contains(other)
        });
        changes.extend(vacant.map(|other| (other, None)));
        if !occupied.contains(project) {
            all = Checkouts::default();
        }
    }
    all.add(&checkout.identity);
    changes.push((project.clone(), Some(all)));
    let mut events = Vec::new();
    for (project, checkouts) in changes {
        if recorded(state, &project) != checkouts.as_ref() {
            let records = vec![Record::Checkouts { checkouts }];
            let command = Command::ChangeProject { project: project.as_str().into(), records };
            events.extend(state.platform.decide(view.now, &command.into())?);
        }
    }
    Ok(events.into_iter().map(Event::Platform).collect())
}

fn recorded<'a>(state: &'a State, project: &Path) -> Option<&'a Checkouts> {
    state.platform.projects.projects.get(project.as_str())?.checkouts.as_ref()
}

/// Lists the projects that have a service, a release or a volume. A scheduled job implies a release.
fn occupied(state: &State, view: View<'_>) -> BTreeSet<Path> {
    let volumes = list(state, view.cluster).into_iter();
    let owners =
        volumes.filter(|volume| volume.state != VolumeState::Destroying).filter_map(|volume| {
            if volume.is_group { Some(volume.service) } else { volume.service.parent() }
        });
    let services = state.services.values().filter(|service| !service.is_removed);
    let groups = services.filter_map(|service| service.id.parent());
    owners.chain(groups).chain(state.projects.keys().cloned()).collect()
}
