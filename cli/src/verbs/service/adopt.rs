//! `mesolith service adopt`: takes over the running instances of a stopped Marathon.

use std::process::ExitCode;

use clap::Args;
use http::Method;
use serde::Serialize;
use serde_json::{Value, json};

use super::target::{items, text};
use crate::client::Leader;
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

    /// Print JSON instead of a table
    #[arg(long)]
    json: bool,
}

#[derive(Serialize)]
struct ServiceRow<'a>(&'a Value);

impl Row for ServiceRow<'_> {
    const HEADINGS: &'static [&'static str] = &["SERVICE", "RUNNING", "STOPPED"];

    fn cells(&self) -> Vec<String> {
        let row = self.0;
        vec![text(&row["id"]).to_owned(), row["running"].to_string(), row["stopped"].to_string()]
    }
}

impl Adopt {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let path = format!("mesolith/adoption?dryRun={}", self.dry_run);
        let request = json!({"frameworkId": self.framework});
        let response = leader.services(Method::POST, &path, &request).await?;
        let rows: Vec<_> = items(&response.body["services"]).iter().map(ServiceRow).collect();
        table::print(&rows, self.json)?;
        Ok(ExitCode::SUCCESS)
    }
}
