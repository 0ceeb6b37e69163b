//! `mesolith service adopt`: takes over the running instances of a stopped Marathon.

use std::process::ExitCode;

use clap::Args;
use routes::types::{AdoptFramework, AdoptedService};

use super::differences;
use crate::client::Leader;
use crate::say::{chain, say};
use crate::table::{self, Row};

const EXAMPLES: &str = "\
The built-in scheduler continues under Marathon's framework id, and no task restarts. Each service is
scaled to the number of its running instances. This cannot be undone.

Examples:
  mesolith service import http://marathon:8080 --suspended
  mesolith service adopt FRAMEWORK_ID --dry-run
  mesolith service adopt FRAMEWORK_ID    # once Marathon has stopped";

/// Take over the instances and volumes of a stopped Marathon
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Adopt {
    /// Marathon's framework id
    framework: String,

    /// Only list what would be adopted; Marathon may still run
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    json: table::JsonFlag,
}

impl Row for AdoptedService {
    const HEADINGS: &'static [&'static str] = &["SERVICE", "RUNNING", "STOPPED"];

    fn cells(&self) -> Vec<String> {
        vec![self.id.clone(), self.running.to_string(), self.stopped.to_string()]
    }
}

impl Adopt {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let request = AdoptFramework { framework_id: self.framework };
        let adoption =
            leader.call(routes::ADOPT.query("dryRun", &self.dry_run).with(&request)).await?;
        table::print(&adoption.services, self.json.is_set)?;
        let mut definitions = Vec::new();
        for service in &adoption.services {
            match leader.call(routes::SERVICE.at(&service.id)).await {
                Ok(it) => definitions.push(it.definition),
                Err(error) => {
                    say(&format!("warning: cannot compare {}: {}", service.id, chain(&error)));
                }
            }
        }
        for line in differences::of_adoption(&definitions) {
            say(&line);
        }
        Ok(ExitCode::SUCCESS)
    }
}
