//! `mesolith service deployments`.

use std::process::ExitCode;

use clap::Args;
use routes::types::Deployment;
use task_usage::names::selects;

use crate::client::Leader;
use crate::resolve::workload::ServiceId;
use crate::table::{self, Row, or_dash};

/// List the running and the recent deployments
#[derive(Debug, Args)]
pub(super) struct Deployments {
    /// Only those of this service or group
    #[arg(value_name = "SERVICE")]
    id: Option<ServiceId>,

    #[command(flatten)]
    json: table::JsonFlag,
}

impl Row for Deployment {
    const HEADINGS: &'static [&'static str] =
        &["DEPLOYMENT", "STARTED", "STATE", "AUTHOR", "ACTIONS"];

    fn cells(&self) -> Vec<String> {
        let actions = self.actions.iter().map(|it| format!("{} {}", it.action, it.service));
        let actions = actions.chain(self.cause.clone()).collect::<Vec<_>>().join("; ");
        let author = or_dash(self.author.as_deref().unwrap_or_default());
        vec![self.id.clone(), self.version.clone(), self.state.to_string(), author, actions]
    }
}

impl Deployments {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let mut all = leader.call(routes::DEPLOYMENTS).await?.deployments;
        if let Some(ServiceId(id)) = &self.id {
            all.retain(|it| it.actions.iter().any(|action| selects(id, &action.service)));
        }
        table::print(&all, self.json.is_set)?;
        Ok(ExitCode::SUCCESS)
    }
}
