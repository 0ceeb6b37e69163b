//! `mesolith operation`, and the dry run of any operation.

mod follow;
mod progress;

use std::fmt;
use std::io::{self, Write};
use std::process::ExitCode;

use anyhow::Context;
use clap::{Args, Subcommand};
use routes::Endpoint;
use routes::types::{self, OperationPlan, StartedOperation};

pub(crate) use self::follow::{OUTAGE_TIMEOUT, follow, follow_release, follow_within};
use self::progress::describe;
pub(crate) use self::progress::read_release;
use super::{Masters, block_on, details};
use crate::client::Leader;
use crate::plain::plain;
use crate::say::say;
use crate::table::{self, JsonFlag, Row, or_dash};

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
    /// End an operation. A drained agent is reactivated, and a release that is deploying fails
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
