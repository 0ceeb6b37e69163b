//! `mesolith operation`, and the one function that follows any operation.

use std::collections::BTreeSet;
use std::fmt;
use std::io::{self, Write};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::Context;
use clap::{Args, Subcommand};
use routes::Endpoint;
use routes::types::{self, OperationPlan, OperationState, PlannedEffect, StartedOperation};

use super::{Masters, block_on, details};
use crate::client::Leader;
use crate::plain::plain;
use crate::say::say;
use crate::table::{self, JsonFlag, Row, or_dash};

/// An operation is polled at a fiftieth of the time that it has been followed, within these limits.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(40);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(250);
/// How long the masters may be unreachable while an operation is followed.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(120);

/// List, follow and cancel the changes that the leader carries out, such as releases, drains and backups
#[derive(Debug, Args)]
pub(crate) struct Operation {
    #[command(subcommand)]
    action: Action,

    #[command(flatten)]
    masters: Masters,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List the running operations, newest first
    #[command(visible_alias = "ls")]
    List {
        /// Also list the latest that have ended
        #[arg(long)]
        all: bool,
        #[command(flatten)]
        json: JsonFlag,
    },
    /// Show an operation's plan, its stage, and what it waits for
    Show {
        /// Its id, from `operation list`
        id: String,
        #[command(flatten)]
        json: JsonFlag,
    },
    /// Print an operation's progress until it ends. Exit with 1 unless it has succeeded
    Follow {
        /// Its id, from `operation list`
        id: String,
    },
    /// End an operation. A drained agent is reactivated, and a release that is deploying is rolled back
    Cancel {
        /// Its id, from `operation list`
        id: String,
    },
}

impl Operation {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        block_on(self.action.run(&self.masters.leader())).map(|()| ExitCode::SUCCESS)
    }
}

impl Action {
    async fn run(self, leader: &Leader) -> anyhow::Result<()> {
        match self {
            Self::List { all, json } => {
                let listed = leader.call(routes::OPERATIONS.query("all", &all)).await;
                let listed = listed.context("cannot list the operations")?;
                table::print(&listed.operations, json.is_set)?;
            }
            Self::Show { id, json } => {
                let shown = leader.call(routes::OPERATION.at(&id)).await;
                let shown = shown.with_context(|| format!("cannot show operation {id}"))?;
                table::print_report(&Report(shown), json.is_set)?;
            }
            Self::Follow { id } => follow(leader, &id, None).await?,
            Self::Cancel { id } => {
                let cancelled = leader.call(routes::CANCEL_OPERATION.at(&id)).await;
                cancelled.with_context(|| format!("cannot cancel operation {id}"))?;
                say(&format!("operation {id} is cancelled"));
            }
        }
        Ok(())
    }
}

/// Prints the plan of a submission on stdout, and changes nothing.
pub(crate) async fn dry_run(
    leader: &Leader,
    submission: Endpoint<(), StartedOperation>,
) -> anyhow::Result<()> {
    let plan: OperationPlan = leader.call_as(submission.query("dryRun", &true).request).await?;
    let mut out = io::stdout();
    plan.effects.iter().try_for_each(|effect| writeln!(out, "{}", plain(&describe(effect))))?;
    if plan.effects.is_empty() {
        writeln!(out, "nothing stops")?;
    }
    Ok(())
}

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
    let mut unblocked_at = Instant::now();
    let leader = leader.clone().with_retry_timeout(OUTAGE_TIMEOUT);
    let (began, mut shown, mut requested_at) = (Instant::now(), BTreeSet::new(), None);
    loop {
        let operation = leader.call(routes::OPERATION.at(id)).await.with_context(|| {
            format!("cannot follow operation {id}; see `mesolith operation list --all`")
        })?;
        // A restore of the masters, and a project that is created again, use an id again.
        anyhow::ensure!(
            *requested_at.get_or_insert_with(|| operation.requested_at.clone())
                == operation.requested_at,
            "operation {id} is no longer on record"
        );
        let lines = progress(&operation);
        lines.iter().filter(|line| !shown.contains(*line)).for_each(|line| say(line));
        shown = lines.into_iter().collect();
        match operation.state {
            OperationState::Running if until.is_none() || operation.stage.as_deref() != until => {}
            OperationState::Running | OperationState::Succeeded => return Ok(()),
            _ => anyhow::bail!(headline(&operation)),
        }
        match operation.waits.first().filter(|_| operation.waits.iter().all(|wait| wait.blocked)) {
            None => unblocked_at = Instant::now(),
            Some(wait) => anyhow::ensure!(
                unblocked_at.elapsed() <= timeout,
                "operation {id} makes no progress, and keeps waiting: {}; `mesolith operation cancel {id}` ends it",
                wait.text
            ),
        }
        tokio::time::sleep((began.elapsed() / 50).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX))
            .await;
    }
}

fn describe(effect: &PlannedEffect) -> String {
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

/// Returns the lines that describe an operation now, apart from a failure. A follower prints those that are new.
fn progress(operation: &types::Operation) -> Vec<String> {
    let types::Operation { state, plan, waits, done, .. } = operation;
    let is_good = matches!(state, OperationState::Running | OperationState::Succeeded);
    let effects = plan.iter().flat_map(|plan| &plan.effects).map(describe);
    effects
        .chain(done.iter().cloned())
        .chain(is_good.then(|| headline(operation)))
        .chain(waits.iter().map(|wait| wait.text.clone()))
        .collect()
}

impl Row for types::Operation {
    const HEADINGS: &'static [&'static str] =
        &["OPERATION", "KIND", "TARGET", "STATE", "AUTHOR", "REQUESTED", "DETAIL"];

    fn cells(&self) -> Vec<String> {
        vec![
            self.id.clone(),
            self.kind.clone(),
            self.target.clone(),
            self.stage.clone().unwrap_or_else(|| self.state.to_string()),
            or_dash(self.author.as_deref().unwrap_or_default()),
            self.requested_at.clone(),
            or_dash(self.cause.as_deref().or(self.reason.as_deref()).unwrap_or_default()),
        ]
    }
}

#[derive(serde::Serialize)]
#[serde(transparent)]
struct Report(types::Operation);

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let operation = &self.0;
        details::fields(
            out,
            &[
                ("Operation", &operation.id),
                ("Kind", &operation.kind),
                ("Target", &operation.target),
                ("State", &operation.state.to_string()),
                ("Stage", operation.stage.as_deref().unwrap_or_default()),
                ("Cause", operation.cause.as_deref().unwrap_or_default()),
                ("Author", operation.author.as_deref().unwrap_or_default()),
                ("Reason", operation.reason.as_deref().unwrap_or_default()),
                ("Requested", &operation.requested_at),
                ("Ended", operation.ended_at.as_deref().unwrap_or_default()),
            ],
        )?;
        let effects = operation.plan.iter().flat_map(|plan| &plan.effects);
        let sections: [(&str, Vec<String>); 3] = [
            ("Plan", effects.map(describe).collect()),
            ("Done", operation.done.clone()),
            ("Waits", operation.waits.iter().map(|wait| wait.text.clone()).collect()),
        ];
        for (heading, lines) in sections.iter().filter(|(_, lines)| !lines.is_empty()) {
            write!(out, "\n\n{heading}:")?;
            lines.iter().try_for_each(|line| write!(out, "\n  {}", plain(line)))?;
        }
        Ok(())
    }
}
