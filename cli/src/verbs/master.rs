//! `mesolith master`: runs a master.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use protocol_server::exposure::Exposure;

use crate::daemon::{self, ParentWatch};
use crate::flags::StartupFlags;

const EXAMPLES: &str = "\
Start every initial master with the same --masters and its own empty --work-dir. The quorum forms
when all of them are up; after that a majority is enough. Without authentication, a master serves only
its own user on this host, so all but the first example also need the --authenticate-* flags or
--allow-unauthenticated.

Examples:
  mesolith master --work-dir DIR
  mesolith master --ip 10.0.0.1 --work-dir DIR --masters 10.0.0.1:5050,10.0.0.2:5050,10.0.0.3:5050
  mesolith master --ip 10.0.0.1 --work-dir DIR --zk zk://zk1:2181/mesos --quorum 2
  mesolith master --ip 10.0.0.4 --work-dir DIR --join   # then: mesolith quorum add 10.0.0.4:5050";

/// Run a master
#[derive(Debug, Args)]
#[command(version, after_help = EXAMPLES)]
pub(crate) struct Master {
    #[command(flatten)]
    config: master::Flags,

    #[command(flatten)]
    parent_watch: ParentWatch,

    #[command(flatten)]
    pub(super) startup: StartupFlags,
}

impl Master {
    pub(super) fn problems(&self) -> Vec<anyhow::Error> {
        self.config.check().into_iter().map(Into::into).collect()
    }

    pub(super) fn exposure(&self) -> Exposure {
        self.config.exposure()
    }

    /// Returns one flag that is off by default and one that is on.
    #[cfg(test)]
    pub(super) fn switches(&self) -> (bool, bool) {
        (self.config.join, self.config.root_submissions)
    }

    pub(super) fn log_file(&self) -> Option<PathBuf> {
        self.config.own_log()
    }

    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        daemon::run(&self.parent_watch, |shutdown| self.config.run(None, shutdown))
            .context("cannot run the master")
    }
}
