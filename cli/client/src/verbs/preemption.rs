//! `mesolith preemption`: marks the roles whose tasks can be evicted, and lists evictions.

use std::fmt;
use std::process::ExitCode;

use anyhow::Context;
use clap::{Args, Subcommand};
use routes::types::{self, Preemptible, Victim};
use serde::Serialize;
use task_usage::names::short_name;

use super::details::section;
use super::{Masters, block_on};
use crate::table::{self, Row};

/// Choose the roles whose tasks yield to more urgent services and jobs
#[derive(Debug, Args)]
pub(crate) struct Preemption {
    #[command(flatten)]
    masters: Masters,

    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Let the tasks of a role and its descendants be evicted
    Allow {
        /// Role name
        role: String,

        /// Priority of other frameworks' tasks in the role; services and jobs have their own
        #[arg(long, value_name = "NUMBER", default_value_t = 0, allow_negative_numbers = true)]
        priority: i32,
    },
    /// Undo `allow` for a role
    Revoke {
        /// Role name
        role: String,
    },
    /// List the preemptible roles and the latest evictions
    #[command(visible_alias = "ls")]
    List {
        #[command(flatten)]
        json: table::JsonFlag,
    },
}

impl Preemption {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let leader = &self.masters.leader();
        block_on(Box::pin(async {
            match self.verb {
                Verb::Allow { role, priority } => {
                    let body = Preemptible { priority };
                    leader
                        .call(routes::ALLOW_PREEMPTION.at(&role).with(&body))
                        .await
                        .context("cannot allow preemption")?;
                }
                Verb::Revoke { role } => {
                    leader
                        .call(routes::REVOKE_PREEMPTION.at(&role))
                        .await
                        .context("cannot revoke preemption")?;
                }
                Verb::List { json } => {
                    let report =
                        leader.call(routes::PREEMPTION).await.context("cannot list preemption")?;
                    table::print_report(&Report(report), json.is_set)?;
                }
            }
            Ok(ExitCode::SUCCESS)
        }))
    }
}

#[derive(Serialize)]
struct Report(types::Preemption);

#[derive(Serialize)]
struct EvictionRow<'a>(&'a Victim);

impl Row for EvictionRow<'_> {
    const HEADINGS: &'static [&'static str] = &["EVICTED", "TASK", "ROLE", "FOR"];

    fn cells(&self) -> Vec<String> {
        let Victim { at, task_id, role, claimant, .. } = self.0;
        [at, &short_name(task_id), role, claimant].map(String::clone).into()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let roles = self.0.roles.iter().map(|it| format!("{} (priority {})", it.role, it.priority));
        let roles = roles.collect::<Vec<_>>().join(", ");
        write!(f, "Preemptible roles: {}", if roles.is_empty() { "none" } else { &roles })?;
        section(f, &self.0.evictions.iter().map(EvictionRow).collect::<Vec<_>>())
    }
}
