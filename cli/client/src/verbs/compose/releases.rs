//! `mesolith compose releases`, and following a release that the leader carries out.

use std::io::{self, Write};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use clap::Args;
use routes::types::{
    DeploymentState, JobAction, Release, ReleasePlan, ReleaseState, StartedRelease,
};

use super::project::ProjectFlags;
use crate::client::Leader;
use crate::plain::plain;
use crate::say::say;
use crate::table::{self, JsonFlag, Row, or_dash};
use crate::verbs::service::{WaitFlags, print_prediction};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long the masters may be unreachable while a release is followed.
pub(super) const OUTAGE_TIMEOUT: Duration = Duration::from_secs(120);

/// List the project's releases, newest first
///
/// With --json, each has its image digests, secret versions, ports and names.
#[derive(Debug, Args)]
pub(super) struct Releases {
    #[command(flatten)]
    json: JsonFlag,
}

impl Row for Release {
    const HEADINGS: &'static [&'static str] =
        &["RELEASE", "KIND", "STATE", "AUTHOR", "REQUESTED", "SNAPSHOT", "DETAIL"];

    fn cells(&self) -> Vec<String> {
        let data = if self.with_data { " with data" } else { "" };
        let optional = |text: &Option<String>| or_dash(text.as_deref().unwrap_or_default());
        vec![
            self.number.to_string(),
            self.restores.map_or_else(
                || self.kind.to_string(),
                |number| format!("rollback to {number}{data}"),
            ),
            if self.current { "current".into() } else { self.state.to_string() },
            optional(&self.author),
            self.requested_at.clone(),
            optional(&self.snapshot_at),
            optional(&self.detail),
        ]
    }
}

impl Releases {
    pub(super) async fn run(
        self,
        leader: &Leader,
        flags: &ProjectFlags,
    ) -> anyhow::Result<ExitCode> {
        let listed = leader.call(routes::RELEASES.at(&flags.names()?.0.group())).await?;
        table::print(&listed.releases, self.json.is_set)?;
        Ok(ExitCode::SUCCESS)
    }
}

async fn read(leader: &Leader, group: &str, number: u64) -> anyhow::Result<Option<Release>> {
    Ok(leader.call(routes::RELEASES.at(group).query("number", &number)).await?.releases.pop())
}

/// Prints the result of a dry run.
pub(super) fn print_plan(ReleasePlan { plan, jobs, .. }: &ReleasePlan) -> anyhow::Result<()> {
    let changes_jobs = jobs.iter().any(|job| job.action != JobAction::Unchanged);
    if !plan.services.is_empty() || plan.effects.is_empty() && !changes_jobs {
        print_prediction(plan)?;
    }
    let jobs = jobs.iter().map(|job| format!("job {}: {}", job.name, job.action));
    let mut lines = jobs.chain(plan.effects.iter().map(|effect| effect.text.clone()));
    Ok(lines.try_for_each(|line| writeln!(io::stdout(), "{}", plain(&line)))?)
}

/// Reports what the release of a confirmed plan interrupts or replaces.
pub(super) fn announce(plan: &ReleasePlan) {
    plan.plan
        .effects
        .iter()
        .filter(|effect| effect.disruptive)
        .for_each(|effect| say(&effect.text));
}

/// Fails if a release waits for promotion, or something has replaced its definitions.
pub(super) async fn ensure_in_place(
    leader: &Leader,
    group: &str,
    number: u64,
) -> anyhow::Result<()> {
    let release = read(leader, group, number).await?.filter(|release| release.in_place);
    let release = release.with_context(|| {
        format!("a later change has replaced release {number}; see `mesolith compose releases`")
    })?;
    ensure!(
        release.state == ReleaseState::Succeeded,
        "only the canaries of release {number} serve until their promotion; `up --detach` accepts that"
    );
    Ok(())
}

/// Prints the progress of a release until it ends, pauses at its canaries, or makes no progress.
pub(super) async fn follow(
    leader: &Leader,
    group: &str,
    started: &StartedRelease,
    wait: WaitFlags,
) -> anyhow::Result<ExitCode> {
    let Some(number) = started.release.filter(|_| started.is_new) else {
        return wait.follow_all(leader, started.deployment_id.as_slice()).await;
    };
    let leader = &leader.clone().with_retry_timeout(OUTAGE_TIMEOUT);
    let (mut shown, mut followed, mut requested_at) = (String::new(), None, None);
    let mut has_failed = false;
    loop {
        let release = read(leader, group, number).await.with_context(|| {
            format!("release {number} continues; see `mesolith compose releases`")
        })?;
        // A project that is created again numbers its releases from 1.
        let release = release.filter(|own| {
            *requested_at.get_or_insert_with(|| own.requested_at.clone()) == own.requested_at
        });
        let mut release = release.with_context(|| {
            format!("release {number} is no longer on record; its project may have been removed")
        })?;
        // The deployment's own failure was printed with its log.
        release.detail.take_if(|_| has_failed && release.state == ReleaseState::Failed);
        let line = describe(&release);
        if release.ended_at.is_none() && std::mem::replace(&mut shown, line.clone()) != line {
            say(&line);
        }
        let is_deployed = release.state == ReleaseState::Deploying || release.ended_at.is_some();
        if let Some(id) =
            release.deployment_id.filter(|id| is_deployed && followed.as_ref() != Some(id))
        {
            let deployment = || leader.call(routes::DEPLOYMENT.at(&id));
            // A release of only jobs has nothing to show here.
            if !deployment().await.is_ok_and(|progress| progress.deployment.actions.is_empty()) {
                let code = wait.follow_all(leader, std::slice::from_ref(&id)).await?;
                has_failed = code != ExitCode::SUCCESS;
                if deployment()
                    .await
                    .is_ok_and(|progress| progress.deployment.state == DeploymentState::Running)
                {
                    return Ok(code);
                }
            }
            followed = Some(id);
        } else if release.state == ReleaseState::Succeeded {
            say(&line);
            return Ok(ExitCode::SUCCESS);
        } else if release.ended_at.is_some() {
            let remedy = release.snapshot_at.filter(|_| release.state == ReleaseState::Failed);
            bail!(
                "{line}{}",
                remedy.map_or(
                    "",
                    |_| "; `mesolith compose rollback --with-data` restores its snapshot"
                )
            );
        } else {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

fn describe(release: &Release) -> String {
    let state = match release.state {
        ReleaseState::Saving => "is taking its snapshot; see `mesolith backup status`".into(),
        ReleaseState::Stopping => "is stopping the project".into(),
        ReleaseState::Restoring => "is restoring the volumes".into(),
        state @ (ReleaseState::Succeeded | ReleaseState::Failed) => state.to_string(),
        state @ (ReleaseState::Superseded | ReleaseState::Cancelled) => format!("was {state}"),
        state => format!("is {state}"),
    };
    let detail = release.detail.as_ref().map_or_default(|detail| format!(": {detail}"));
    let remedy = if release.state == ReleaseState::Waiting {
        "; if that is stuck, repeat this with --interrupt"
    } else {
        ""
    };
    format!("release {} {state}{detail}{remedy}", release.number)
}
