//! `mesolith conditions`, and the current conditions for other commands.

use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use routes::types::Condition;

use super::{Masters, block_on};
use crate::client::Leader;
use crate::table::{self, Row, or_dash};

/// List the problems of services, jobs, hosts, certificates and backups
#[derive(Debug, Args)]
pub(crate) struct Conditions {
    /// Also list the conditions that are clearing, and the latest that have ended
    #[arg(long)]
    all: bool,

    #[command(flatten)]
    masters: Masters,

    #[command(flatten)]
    json: table::JsonFlag,
}

impl Row for Condition {
    const HEADINGS: &'static [&'static str] =
        &["CONDITION", "OBJECT", "STATE", "START", "END", "CAUSE"];

    fn cells(&self) -> Vec<String> {
        let time = |text: &Option<String>| {
            or_dash(
                &text
                    .as_deref()
                    .and_then(|text| text.get(..19))
                    .map_or_default(|text| format!("{text}Z")),
            )
        };
        vec![
            self.code.clone(),
            self.object.clone(),
            self.state.to_string(),
            time(&self.start),
            time(&self.end),
            self.cause.clone(),
        ]
    }
}

impl Conditions {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let leader = self.masters.leader();
        let listed = block_on(leader.call(routes::CONDITIONS.query("all", &self.all)))
            .context("cannot list the conditions")?;
        table::print(&listed.conditions, self.json.is_set)?;
        Ok(ExitCode::SUCCESS)
    }
}

/// Lists the current conditions.
pub(super) async fn current(leader: &Leader) -> anyhow::Result<Vec<Condition>> {
    Ok(leader.call(routes::CONDITIONS).await?.conditions)
}
