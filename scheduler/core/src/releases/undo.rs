//! Rolls back a project without releases, together with its data. Its deployments say what to undo, and the backup from just
//! before the undone one stands in for a snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use statemachine::Time;

use super::rollback::{history_of, restoration, unfinished, unfinished_attempt};
use super::{contents, snapshot};
use crate::model::releases::{Kind, Request};
use crate::model::{Deployment, Path, State, Uuid, Version};
use crate::services::Proposal;

/// What undoes one deployment.
#[derive(Clone, Debug)]
pub struct Reversal {
    pub deployment: Uuid,
    /// The earlier version of each service that it has changed or removed.
    pub restored: BTreeMap<Path, Arc<Version>>,
    /// The services that it has created.
    pub created: Vec<Path>,
}

/// Returns the release that undoes a deployment, and restores the newest backups of `period`.
pub fn undo_with_data(
    (state, now): (&State, Time),
    project: &Path,
    reversal: Reversal,
    period: &RangeInclusive<Time>,
    interrupts: bool,
) -> Result<Proposal, String> {
    let data = snapshot::newest(state, project, period).ok_or(
        "it has no backup from the hour before its latest deployment; see `mesolith backup list`",
    )?;
    // The unchanged services belong to it too, because all must be stopped while their volumes are replaced.
    let mut content = state.deployed_content(project);
    content.services.retain(|id, _| !reversal.created.contains(id));
    content.services.extend(reversal.restored.clone());
    let mut request = restoration(state, project, &history_of(state, now, project), &content);
    for service in &mut request.services {
        if let Some(version) = reversal.restored.get(&service.id) {
            service.scale = version.scale;
        }
    }
    let removed: BTreeSet<Path> = request.removed.drain(..).chain(reversal.created).collect();
    let request = Request {
        removed: removed.into_iter().collect(),
        data: Some(data),
        interrupts,
        undoes: Some(reversal.deployment),
        ..request
    };
    let contents = contents::restored(state, now, project, &request);
    Ok(Proposal { contents, ..Proposal::new(project.clone(), Kind::Undo, request) })
}

/// Returns the deployment that an unsuccessful release has begun to undo. A repetition must not go one further back.
pub fn unfinished_undo<'a>(state: &'a State, project: &Path) -> Option<&'a Arc<Deployment>> {
    let history = state.projects.get(project)?;
    unfinished_attempt(history).filter(|latest| latest.kind == Kind::Undo)?;
    // A repetition that finds the services changed already starts no deployment of its own.
    let attempt = unfinished(history).filter(|release| release.kind == Kind::Undo).last()?;
    let is_own = |deployment: &Deployment| {
        deployment.version >= attempt.at
            && deployment.actions().any(|action| action.service.parent().as_ref() == Some(project))
    };
    let all = state.finished.iter().chain(state.deployments.values());
    let reversals = all.filter(|it| it.rollback_of.is_some() && is_own(it));
    let first = reversals.min_by_key(|it| it.version)?;
    state.deployment(first.rollback_of?)
}
