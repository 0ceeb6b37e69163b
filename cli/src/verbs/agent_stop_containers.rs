//! `mesolith agent stop-containers`: terminates the containers on this host before it shuts down.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, ensure};
use clap::Args;

/// Terminate this user's containers on this host with their grace periods, as at shutdown
#[derive(Debug, Args)]
pub(crate) struct StopContainers {
    /// Stop only the containers whose agent has its work or runtime directory here. Default: those of all agents
    #[arg(long, value_name = "DIR")]
    under: Option<PathBuf>,

    /// Maximum time to wait for the containers
    #[arg(long, value_name = "DURATION", default_value = "80secs", value_parser = protocol::duration_text::parse)]
    timeout: Duration,
}

impl StopContainers {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        let under = self.under.unwrap_or_else(|| "/".into());
        let under =
            under.canonicalize().with_context(|| format!("cannot open {}", under.display()))?;
        let running = agent::stop_containers(&under, self.timeout);
        ensure!(running.is_empty(), "timed out waiting for containers {}", running.join(", "));
        Ok(ExitCode::SUCCESS)
    }
}
