//! Decides the request for a release.

use std::sync::Arc;

use statemachine::Principal;
use statemachine::cluster::FeatureLevel;

use super::plan::plan;
use super::progress::{deployment_of, running_steps};
use super::{checkouts, contents, snapshot};
use crate::event::{Event, apply};
use crate::host::View;
use crate::jobs;
use crate::model::releases::{History, Kind, Request, Stage, is_alike};
use crate::model::{Path, Reply, State, Timeline};
use crate::services::{Decision, Proposal, Rejection, stage};
use crate::stored::is_retranslated_as;

/// The maximum number of a project's releases that have not ended.
const ACTIVE_MAX: usize = 8;

/// Validates a release, and returns the events that record it.
pub fn decide(
    state: &State,
    view: View<'_>,
    seed: u64,
    proposal: &Proposal,
    author: Option<&Principal>,
    timeline: Timeline,
) -> Result<Decision, Rejection> {
    let (staged, mut events) = stage(state, &proposal.contents)?;
    contents::check_versions(&staged, &proposal.request)?;
    if let Some(checkout) = &proposal.checkout {
        events.extend(checkouts::record(&staged, view, &proposal.project, checkout)?);
    }
    let decision = decide_staged((state, &staged), view, seed, proposal, author, timeline)?;
    events.extend(decision.events);
    Ok(Decision { events, ..decision })
}

/// Decides a release on the state that has its contents, which `before` lacks.
fn decide_staged(
    (before, state): (&State, &State),
    view: View<'_>,
    seed: u64,
    proposal: &Proposal,
    author: Option<&Principal>,
    timeline: Timeline,
) -> Result<Decision, Rejection> {
    let Proposal { project, kind, request, source, .. } = proposal;
    let deployment = deployment_of(state, view, seed, proposal.change(), author)?;
    let jobs = jobs::Command::Change {
        defined: request.jobs.clone(),
        deleted: request.removed_jobs.clone(),
    };
    let of_jobs = jobs::decide(state, view, &jobs)?;
    snapshot::check(state, view, project, request).map_err(Rejection::Conflict)?;

    let (mut events, mut after) = (found(state, project), state.clone());
    for event in &events {
        apply(&mut after, view.now, event);
    }
    let history = after.projects.get(project).cloned().unwrap_or_default();
    let stored = |release| {
        let known = state.platform.projects.sources.get(project.as_str(), release);
        source
            .clone()
            .filter(|source| Some(source) != known)
            .map(|source| Event::ReleaseSourceStored { project: project.clone(), release, source })
    };
    if let Some(number) = history
        .current
        .filter(|_| of_jobs.is_empty() && keeps_definitions(state, &history, proposal))
    {
        let started =
            deployment.events.iter().any(|event| event.service().is_some()).then_some(deployment);
        let deployment = started.as_ref().map(|started| (started.id, started.version));
        events.extend(
            stored(number)
                .into_iter()
                .chain(started.into_iter().flat_map(|started| started.events)),
        );
        return Ok(Decision {
            events,
            reply: Reply::Release { number, is_new: false, deployment },
        });
    }
    let number = next_number(&after, project);
    events.extend(queue_behind(&history, proposal, number)?);
    let known = state.project_services(project).map(|service| service.id.clone()).collect();
    let plan = (view.cluster.cluster.feature_level >= FeatureLevel::SAFE_DEFAULTS)
        .then(|| Arc::new(plan(before, view, proposal, &[deployment.events, of_jobs].concat())));
    let request = Arc::new(Request { known, timeline, plan, ..request.clone() });
    events.push(Event::ReleaseRequested {
        project: project.clone(),
        release: number,
        kind: *kind,
        request,
        author: author.cloned(),
    });
    events.extend(stored(number));
    Ok(Decision { events, reply: Reply::Release { number, is_new: true, deployment: None } })
}

fn next_number(state: &State, project: &Path) -> u64 {
    state
        .projects
        .get(project)
        .and_then(|history| history.latest())
        .map_or(1, |latest| latest.number + 1)
}

/// Returns whether a request at most scales and starts services, which is no release.
fn keeps_definitions(
    state: &State,
    history: &History,
    Proposal { project, kind, request, .. }: &Proposal,
) -> bool {
    *kind == Kind::Up
        && history.is_settled()
        && !request.takes_snapshot
        && request.removed.is_empty()
        && running_steps(state, project).next().is_none()
        && request.services.iter().all(|new| {
            state.service(&new.id).is_some_and(|old| {
                !new.restart
                    && old.stable == Some(old.current.at)
                    && (is_alike(&old.current.spec, &new.spec)
                        || new.spec.lifecycle.step
                            && is_retranslated_as(&old.current.spec, &new.spec))
            })
        })
}

/// Returns the events that record the deployed definitions as a release, if something else has changed them.
pub(super) fn found(state: &State, project: &Path) -> Vec<Event> {
    let (history, deployed) =
        (state.projects.get(project).cloned().unwrap_or_default(), state.deployed_content(project));
    // A failed release leaves some of its versions behind.
    let recent = || history.all().filter(|release| Some(release.number) >= history.current);
    let is_changed = deployed
        .services
        .iter()
        .any(|(id, version)| !recent().any(|release| release.content.includes(id, version)));
    let mut expected =
        history.current().into_iter().flat_map(|current| current.content.services.keys());
    let is_reduced = history.is_settled() && expected.any(|id| state.service(id).is_none());
    if history.active().next().is_some()
        || history.has_unmatched_data
        || !(is_changed || is_reduced)
    {
        return Vec::new();
    }
    let author = deployed
        .services
        .values()
        .max_by_key(|version| version.changed_at)
        .and_then(|version| version.author.clone());
    let release = next_number(state, project);
    vec![
        Event::ReleaseRequested {
            project: project.clone(),
            release,
            kind: Kind::Found,
            request: Arc::default(),
            author,
        },
        Event::release_advanced(project, release, Stage::Succeeded),
    ]
}

/// Supersedes the releases that a new one replaces, and limits the number of those that it waits for.
fn queue_behind(
    history: &History,
    proposal: &Proposal,
    number: u64,
) -> Result<Vec<Event>, Rejection> {
    let Proposal { project, kind, request, .. } = proposal;
    let (mut events, mut active) = (Vec::new(), 0);
    for earlier in history.active() {
        let is_stopping = matches!(earlier.stage, Stage::Stopping(_));
        if earlier.stage.is_pending() && (request.interrupts || *kind != Kind::Up)
            || is_stopping && request.interrupts
        {
            events.push(Event::release_advanced(
                project,
                earlier.number,
                Stage::Superseded(number),
            ));
        } else {
            active += 1;
        }
    }
    if active >= ACTIVE_MAX {
        let cause = format!(
            "{active} releases of {project} have not ended; see `mesolith compose releases`, or pass --interrupt"
        );
        return Err(Rejection::Conflict(cause));
    }
    Ok(events)
}
