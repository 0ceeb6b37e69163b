//! What scripts for Docker Compose use, although it changes nothing on a cluster: `version`, and the flags of the display.

use std::io::{self, Write};
use std::process::ExitCode;

use clap::Args;

#[derive(Debug, Args)]
pub(super) struct DisplayFlags {
    /// Accepted for Docker Compose's scripts; progress is always plain lines on stderr
    #[arg(long, global = true, value_name = "TYPE", value_parser = ["auto", "tty", "plain", "quiet"])]
    progress: Option<String>,

    /// Accepted for Docker Compose's scripts; progress has no control characters
    #[arg(long, global = true, value_name = "WHEN", value_parser = ["auto", "always", "never"])]
    ansi: Option<String>,
}

/// Show the version of this program
#[derive(Debug, Args)]
pub(super) struct Version {
    /// Print only the number
    #[arg(long)]
    short: bool,

    /// Format of the output
    #[arg(long, short, default_value = "pretty", value_parser = ["pretty", "json"])]
    format: String,
}

impl Version {
    pub(super) fn run(&self) -> anyhow::Result<ExitCode> {
        let version = env!("CARGO_PKG_VERSION");
        let line = match &*self.format {
            _ if self.short => version.into(),
            "json" => serde_json::json!({"version": version}).to_string(),
            _ => format!("Mesolith Compose version {version}"),
        };
        writeln!(io::stdout(), "{line}")?;
        Ok(ExitCode::SUCCESS)
    }
}
