//! `mesolith master`: runs a master.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context;
use clap::Args;

use crate::daemon::{self, Lifeline};

const EXAMPLES: &str = "\
Start every initial master with the same --masters and its own empty --work-dir. The quorum forms
when all of them are up; after that a majority is enough.

Examples:
  mesolith master --work-dir DIR
  mesolith master --ip 10.0.0.1 --work-dir DIR --masters 10.0.0.1:5050,10.0.0.2:5050,10.0.0.3:5050
  mesolith master --ip 10.0.0.4 --work-dir DIR --join   # then: mesolith quorum add 10.0.0.4:5050";

/// Run a master
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Master {
    #[command(flatten)]
    config: master::Config,

    #[command(flatten)]
    lifeline: Lifeline,

    #[arg(long = "quorum", hide = true, value_parser = reject_quorum)]
    _quorum: Option<String>,
}

/// What people who come from Mesos look for.
fn reject_quorum(_: &str) -> Result<String, String> {
    Err("--quorum is not used: name all masters in --masters, and a majority of them is the quorum"
        .to_owned())
}

impl Master {
    /// What is off and on by default.
    #[cfg(test)]
    pub(super) fn switches(&self) -> (bool, bool) {
        (self.config.join, self.config.root_submissions)
    }

    pub(super) fn log_file(&self) -> Option<PathBuf> {
        self.config.own_log()
    }

    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        daemon::run(&self.lifeline, |shutdown| master::run(self.config, shutdown))
            .context("cannot run the master")
    }
}
