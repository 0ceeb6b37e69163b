//! Decides which workloads of a release are closed to other projects, whichever client has translated its files.

use std::collections::BTreeMap;

use routes::types::{DefineGroup, DefineRelease};
use scheduler_admission::references::rejected_by;
use scheduler_admission::{Context, Error, HeldPorts, Reader, Request, StatedOrigin};
use scheduler_core::model::Path;
use scheduler_core::services::{self, Change};
use scheduler_core::template::{ClusterNetwork, Network};
use scheduler_core::{Event, State};
use statemachine::cluster::FeatureLevel;

use super::{groups, jobs};
use crate::views::plans::between;

/// Keeps the closed workloads closed, and closes the open ones together with the project's next change.
pub(super) fn apply(
    context: Context<'_>,
    request: &Request,
    project: &Path,
    body: &mut DefineRelease,
) -> Result<(), Error> {
    let mut is_open = false;
    for (_, deployed, settings) in networks(context.state, project, body) {
        settings.private |= deployed.private;
        is_open |= !settings.private;
    }
    // A master of the previous release would open them again.
    if !is_open
        || context.view.cluster.cluster.feature_level < FeatureLevel::SAFE_DEFAULTS
        || changes_definitions(context, request, project, body) != Some(true)
    {
        return Ok(());
    }
    let mut closed = BTreeMap::new();
    for (id, _, settings) in networks(context.state, project, body) {
        if !std::mem::replace(&mut settings.private, true) {
            closed.insert(id.to_owned(), settings.clone());
        }
    }
    let clients = rejected_by(context, &closed);
    if clients.is_empty() {
        return Ok(());
    }
    Err(Error::Conflict(format!(
        "this change closes the project to other projects, but {}; add each client to `x-mesolith.allow` of the service \
         that it uses, or put both on a network with a `name`",
        clients.join(", and ")
    )))
}

/// Iterates over the deployed workloads that have their own address, with their deployed and their requested settings.
fn networks<'a>(
    state: &'a State,
    project: &'a Path,
    body: &'a mut DefineRelease,
) -> impl Iterator<Item = (&'a str, &'a ClusterNetwork, &'a mut ClusterNetwork)> {
    let services = body.services.iter_mut().filter_map(move |own| {
        let deployed = state.service(&project.join(&own.id).ok()?)?;
        Some((deployed.id.as_str(), &deployed.current.spec, &mut own.template))
    });
    let jobs = body.jobs.iter_mut().filter_map(move |own| {
        let deployed = state.job(&own.name)?;
        Some((&*deployed.name, &deployed.spec.task, &mut own.template))
    });
    services.chain(jobs).filter_map(|(id, deployed, template)| match &mut template.network {
        Network::Cluster(settings) if settings.joins.is_none() => {
            Some((id, deployed.template.network.cluster()?, settings))
        }
        _ => None,
    })
}

/// Returns whether a release would change a definition as it is, or `None` if it is invalid.
fn changes_definitions(
    context: Context<'_>,
    request: &Request,
    project: &Path,
    body: &DefineRelease,
) -> Option<bool> {
    let (state, now) = (context.state, context.view.now);
    let mut reader = Reader::new(context, &HeldPorts::default());
    reader.origin = StatedOrigin::Compose;
    let group = DefineGroup { services: body.services.clone(), remove: body.remove.clone() };
    let change = groups::read(&mut reader, request, project, group).ok()?;
    let defined = jobs::read_all(&mut reader, &request.body, body.jobs.clone());
    reader.finish().ok()?;
    let command = services::Command::Change(Change { force: true, is_release: true, ..change });
    let (events, mut after) =
        (services::decide(state, now, 0, &command).ok()?.events, state.clone());
    for event in &events {
        scheduler_core::apply(&mut after, now, event);
    }
    let is_changed = |event: &Event| {
        let Event::ServiceDefined { service: id, .. } = event else { return false };
        let versions = state.service(id).zip(after.service(id));
        versions
            .is_none_or(|(old, new)| !between(context, id, &old.current, &new.current).is_empty())
    };
    Some(
        events.iter().any(is_changed)
            || defined
                .iter()
                .any(|(name, spec)| state.job(name).is_none_or(|job| job.spec != *spec)),
    )
}
