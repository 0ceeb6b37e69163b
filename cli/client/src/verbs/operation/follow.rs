//! The one loop that follows any operation.

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{anyhow, ensure};
use routes::types::{DeploymentState, StartedRelease};

use super::progress::{Progress, Subject};
use crate::client::Leader;
use crate::say::say;
use crate::verbs::service::WaitFlags;

/// How long the masters may be unreachable while an operation is followed.
pub(crate) const OUTAGE_TIMEOUT: Duration = Duration::from_secs(120);

/// Prints the plan, the stages and the waits of an operation until it has ended, or has reached the stage `until`.
/// Any verdict but success is an error.
pub(crate) async fn follow(leader: &Leader, id: &str, until: Option<&str>) -> anyhow::Result<()> {
    follow_within(leader, id, until, Duration::MAX).await
}

/// Like [`follow`], but fails once all waits of the operation have been blocked for `timeout`. The operation continues.
pub(crate) async fn follow_within(
    leader: &Leader,
    id: &str,
    until: Option<&str>,
    timeout: Duration,
) -> anyhow::Result<()> {
    let wait = WaitFlags::for_project(timeout);
    Box::pin(run(leader, Subject::Operation(id, until), wait)).await.map(drop)
}

/// Like [`follow`] for a release, with the progress of its deployment. It also returns when that pauses at its canaries, or
/// makes no progress.
pub(crate) async fn follow_release(
    leader: &Leader,
    group: &str,
    started: &StartedRelease,
    wait: WaitFlags,
) -> anyhow::Result<ExitCode> {
    match started.release.filter(|_| started.is_new) {
        Some(number) => Box::pin(run(leader, Subject::Release(group, number), wait)).await,
        None => wait.follow_all(leader, started.deployment_id.as_slice()).await,
    }
}

async fn run(leader: &Leader, subject: Subject<'_>, wait: WaitFlags) -> anyhow::Result<ExitCode> {
    let (leader, name) = (&leader.clone().with_retry_timeout(OUTAGE_TIMEOUT), subject.name());
    let (mut watch, mut blocked_since) = (subject.watch(leader), None::<Instant>);
    let (mut shown, mut first_requested_at) = (BTreeSet::new(), None);
    let (mut followed, mut is_explained) = (None, false);
    loop {
        let remaining = blocked_since
            .map_or(Duration::MAX, |since| wait.timeout().saturating_sub(since.elapsed()));
        let Progress { requested_at, lines, deployment, blocked, end } =
            watch.next_within(remaining, is_explained).await?;
        // A restore of the masters, and a project that is created again, use an id again.
        ensure!(
            *first_requested_at.get_or_insert_with(|| requested_at.clone()) == requested_at,
            "{name} is no longer on record"
        );
        let deployment = deployment.filter(|id| followed.as_ref() != Some(id));
        // The verdict comes after the progress of the deployment.
        if end.is_none() || deployment.is_none() {
            lines.iter().filter(|line| !shown.contains(*line)).for_each(|line| say(line));
            shown = lines.into_iter().collect();
        }
        if let Some(id) = deployment {
            let (code, has_ended) = follow_deployment(leader, &id, wait).await?;
            if !has_ended {
                return Ok(code);
            }
            (followed, is_explained) = (Some(id), code != ExitCode::SUCCESS);
            // A new watch does not wait for a change.
            watch = subject.watch(leader);
            continue;
        } else if let Some(verdict) = end {
            return verdict.map(|()| ExitCode::SUCCESS).map_err(|cause| anyhow!(cause));
        }
        if let (Some(text), Subject::Operation(id, _)) = (blocked, subject) {
            ensure!(
                blocked_since.get_or_insert_with(Instant::now).elapsed() <= wait.timeout(),
                "{name} makes no progress, and keeps waiting: {text}; `mesolith operation cancel {id}` ends it"
            );
        } else {
            blocked_since = None;
        }
    }
}

/// Prints the progress of a deployment. Returns its exit status, and whether it has ended.
async fn follow_deployment(
    leader: &Leader,
    id: &str,
    wait: WaitFlags,
) -> anyhow::Result<(ExitCode, bool)> {
    let read = || leader.call(routes::DEPLOYMENT.at(id));
    // A release of only jobs has nothing to show here.
    if read().await.is_ok_and(|progress| progress.deployment.actions.is_empty()) {
        return Ok((ExitCode::SUCCESS, true));
    }
    let code = wait.follow_all(leader, &[id.to_owned()]).await?;
    let is_running = read().await.is_ok_and(|it| it.deployment.state == DeploymentState::Running);
    Ok((code, !is_running))
}
