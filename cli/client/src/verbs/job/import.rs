//! `mesolith job import`: copies the definitions of a running Chronos.

use std::collections::BTreeSet;
use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use serde_json::{Value, json};

use super::apply::{define, print};
use crate::client::{Leader, ServiceError};
use crate::exit;
use crate::say::{chain, say};
use crate::verbs::definitions::{IfVersion, Source, items, text};

const EXAMPLES: &str = "\
Chronos is not changed, so its jobs run twice until you stop it; --suspended avoids that. Existing
jobs are skipped unless --force is given. A definition that is rejected is reported, the others are
imported, and the exit code is 1. Each behaviour that will differ from Chronos is printed, with the
jobs that have it.

Examples:
  mesolith job import http://chronos:4400 --dry-run
  mesolith job import http://chronos:4400 --suspended";

/// Import all jobs from a running Chronos 2 or 3
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Import {
    #[command(flatten)]
    source: Source,

    /// Import every job as suspended
    #[arg(long)]
    suspended: bool,

    /// Replace jobs that exist
    #[arg(long)]
    force: bool,

    /// Print the next run times, and change nothing
    #[arg(long)]
    dry_run: bool,
}

impl Import {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let listed = match self.source.get("/v1/scheduler/jobs").await {
            Ok(listed) => listed,
            Err(_) => self.source.get("/scheduler/jobs").await?,
        };
        let listed = listed.as_array().context("the response is not a list of jobs")?;
        let existing = leader.call(routes::JOBS).await?;
        let mut known: BTreeSet<&str> = existing.jobs.iter().map(|it| it.name.as_str()).collect();
        let (mut pending, mut code) = (Vec::new(), ExitCode::SUCCESS);
        for job in listed.iter().filter(|it| it.is_object()) {
            let name = text(&job["name"]);
            if !self.force && known.contains(name) {
                say(&format!("skipping {name}: it exists already"));
                continue;
            }
            // Its parents may not exist yet.
            let mut alone = self.definition(job);
            alone["parents"] = json!([]);
            match leader.call(routes::CHRONOS_JOBS.query("dryRun", &true).with(&alone)).await {
                Ok(_) => pending.push(job),
                Err(error) if error.is::<ServiceError>() => {
                    say(&format!("skipping {name}: {}", chain(&error)));
                    code = exit::FAILED.into();
                }
                Err(error) => return Err(error),
            }
        }
        let mut accepted = Vec::new();
        while let Some(ready) = pending
            .iter()
            .position(|job| items(&job["parents"]).iter().all(|it| known.contains(text(it))))
        {
            let job = pending.remove(ready);
            known.insert(text(&job["name"]));
            accepted.push(self.definition(job));
        }
        for job in pending {
            say(&format!("skipping {}: one of its parents is missing", text(&job["name"])));
            code = exit::FAILED.into();
        }
        say(&format!("importing {} of {} jobs", accepted.len(), listed.len()));
        for line in super::differences::of_import(&accepted) {
            say(&line);
        }
        let _ =
            print(&define(leader, &accepted.into(), self.dry_run, &IfVersion::default()).await?)?;
        Ok(code)
    }

    fn definition(&self, job: &Value) -> Value {
        let mut job = job.clone();
        if self.suspended {
            job["disabled"] = true.into();
        }
        job
    }
}
