//! `mesolith compose releases`, and printing the plan of a release.

use std::io::{self, Write};
use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::Args;
use routes::types::{JobAction, Release, ReleasePlan, ReleaseState};

use super::project::ProjectFlags;
use crate::client::Leader;
use crate::plain::plain;
use crate::say::say;
use crate::table::{self, JsonFlag, Row, or_dash};
use crate::verbs::operation::read_release;
use crate::verbs::service::print_prediction;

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

/// Prints the result of a dry run.
pub(super) fn print_plan(
    ReleasePlan { plan, jobs, snapshot_at, .. }: &ReleasePlan,
) -> anyhow::Result<()> {
    let changes_jobs = jobs.iter().any(|job| job.action != JobAction::Unchanged);
    if !plan.services.is_empty()
        || plan.effects.is_empty() && !changes_jobs && snapshot_at.is_none()
    {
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
    let release = read_release(leader, group, number).await?.filter(|release| release.in_place);
    let release = release.with_context(|| {
        format!("a later change has replaced release {number}; see `mesolith compose releases`")
    })?;
    ensure!(
        release.state == ReleaseState::Succeeded,
        "only the canaries of release {number} serve until their promotion; `up --detach` accepts that"
    );
    Ok(())
}
