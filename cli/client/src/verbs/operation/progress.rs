//! Reads and words how far an operation has come.

use std::time::Duration;

use anyhow::Context;
use routes::Endpoint;
use routes::types::{self, OperationState, PlannedEffect, Release, ReleaseState, Releases};

use crate::client::{Leader, Watch};

/// An operation that can be followed.
#[derive(Clone, Copy)]
pub(super) enum Subject<'a> {
    /// The operation with this id, up to a stage.
    Operation(&'a str, Option<&'a str>),
    /// The release of a project. It is read from the list of releases, which the masters of 0.5.0 serve too.
    Release(&'a str, u64),
}

/// A [`Subject`] that is being followed.
pub(super) enum SubjectWatch<'a> {
    Operation(&'a str, Option<&'a str>, Watch<types::Operation>),
    Release(u64, Watch<Releases>),
}

/// What a follower knows after one response.
pub(super) struct Progress {
    pub(super) requested_at: String,
    /// They describe it now, apart from a failure.
    pub(super) lines: Vec<String>,
    /// Its deployment, which has progress of its own.
    pub(super) deployment: Option<String>,
    /// Set if all its waits are blocked.
    pub(super) blocked: Option<String>,
    /// Set once the follower is done.
    pub(super) end: Option<Result<(), String>>,
}

impl<'a> Subject<'a> {
    pub(super) fn name(self) -> String {
        match self {
            Self::Operation(id, _) => format!("operation {id}"),
            Self::Release(_, number) => format!("release {number}"),
        }
    }

    pub(super) fn watch(self, leader: &Leader) -> SubjectWatch<'a> {
        match self {
            Self::Operation(id, until) => {
                SubjectWatch::Operation(id, until, leader.watch(routes::OPERATION.at(id)))
            }
            Self::Release(group, number) => {
                SubjectWatch::Release(number, leader.watch(release(group, number)))
            }
        }
    }
}

impl SubjectWatch<'_> {
    /// Waits for a change, for at most `limit`. `is_explained` says that the failure of its deployment was already printed.
    pub(super) async fn next_within(
        &mut self,
        limit: Duration,
        is_explained: bool,
    ) -> anyhow::Result<Progress> {
        match self {
            Self::Operation(id, until, watch) => {
                let operation = watch.next_within(limit).await.with_context(|| {
                    format!("cannot follow operation {id}; see `mesolith operation list --all`")
                })?;
                Ok(of_operation(operation, *until))
            }
            Self::Release(number, watch) => {
                let mut listed = watch.next_within(limit).await.with_context(|| {
                    format!("release {number} continues; see `mesolith compose releases`")
                })?;
                let mut release = listed.releases.pop().with_context(|| {
                    format!(
                        "release {number} is no longer on record; its project may have been removed"
                    )
                })?;
                release.detail.take_if(|_| is_explained && release.state == ReleaseState::Failed);
                Ok(of_release(release))
            }
        }
    }
}

fn release(group: &str, number: u64) -> Endpoint<(), Releases> {
    routes::RELEASES.at(group).query("number", &number)
}

pub(crate) async fn read_release(
    leader: &Leader,
    group: &str,
    number: u64,
) -> anyhow::Result<Option<Release>> {
    Ok(leader.call(release(group, number)).await?.releases.pop())
}

pub(super) fn describe(effect: &PlannedEffect) -> String {
    format!("{}{}", if effect.disruptive { "warning: " } else { "" }, effect.text)
}

fn headline(operation: &types::Operation) -> String {
    let types::Operation { id, kind, target, state, stage, cause, .. } = operation;
    let verdict = match (stage, state) {
        (Some(stage), _) => format!("is {stage}"),
        (None, OperationState::Cancelled | OperationState::Superseded) => format!("was {state}"),
        (None, _) => state.to_string(),
    };
    let cause = cause.as_ref().map_or_default(|cause| format!(": {cause}"));
    format!("operation {id} ({kind} of {target}) {verdict}{cause}")
}

fn of_operation(operation: types::Operation, until: Option<&str>) -> Progress {
    let headline = headline(&operation);
    let types::Operation { state, stage, plan, waits, done, requested_at, .. } = operation;
    let end = match state {
        OperationState::Running if until.is_none() || stage.as_deref() != until => None,
        OperationState::Running | OperationState::Succeeded => Some(Ok(())),
        _ => Some(Err(headline.clone())),
    };
    let blocked = waits.first().filter(|_| waits.iter().all(|wait| wait.blocked));
    let effects = plan.iter().flat_map(|plan| &plan.effects).map(describe);
    let lines = effects
        .chain(done)
        .chain(end.as_ref().is_none_or(Result::is_ok).then_some(headline))
        .chain(waits.iter().map(|wait| wait.text.clone()))
        .collect();
    let blocked = blocked.map(|wait| wait.text.clone());
    Progress { requested_at, lines, deployment: None, blocked, end }
}

fn of_release(release: Release) -> Progress {
    let Release { number, state, detail, snapshot_at, ended_at, .. } = release;
    let stage = match state {
        ReleaseState::Saving => "is taking its snapshot; see `mesolith backup status`".into(),
        ReleaseState::Stopping => "is stopping the project".into(),
        ReleaseState::Restoring => "is restoring the volumes".into(),
        ReleaseState::Succeeded | ReleaseState::Failed => state.to_string(),
        ReleaseState::Superseded | ReleaseState::Cancelled => format!("was {state}"),
        _ => format!("is {state}"),
    };
    let remedy = match state {
        ReleaseState::Waiting => "; if that is stuck, repeat this with --interrupt",
        ReleaseState::Failed if snapshot_at.is_some() => {
            "; `mesolith compose rollback --with-data` restores its snapshot"
        }
        _ => "",
    };
    let detail = detail.map_or_default(|detail| format!(": {detail}"));
    let line = format!("release {number} {stage}{detail}{remedy}");
    let is_deployed = state == ReleaseState::Deploying || ended_at.is_some();
    let (lines, end) = match (state, ended_at) {
        (ReleaseState::Succeeded, _) => (vec![line], Some(Ok(()))),
        (_, Some(_)) => (Vec::new(), Some(Err(line))),
        (_, None) => (vec![line], None),
    };
    let deployment = release.deployment_id.filter(|_| is_deployed);
    Progress { requested_at: release.requested_at, lines, deployment, blocked: None, end }
}
