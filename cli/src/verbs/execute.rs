//! `mesolith execute`: runs a command as a task.

use std::process::ExitCode;

use anyhow::Context;
use clap::Args;

use super::{Masters, block_on};
use crate::execute::{Work, run};

const EXAMPLES: &str = r#"A single argument is run by a shell; several are a program and its arguments.
The task's stdout and stderr are streamed while it runs. Ctrl-C kills the task.

Exit codes: the command's status; 128+N after signal N; 125 if the task was rejected, lost or killed;
1 if no master is reachable.

Examples:
  mesolith execute 'echo hello from $(hostname)'
  mesolith execute --cpus 0.5 --mem 64 --env LIMIT=3 'sleep $LIMIT'
  mesolith execute --uri https://example.org/tools.tar.gz -- ./tools/run --fast
  mesolith execute --container '{"type":"MESOS","tty_info":{}}' sh   # for `mesolith task attach`"#;

/// Run a command as a task, stream its output and exit with its status
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Execute {
    #[command(flatten)]
    masters: Masters,

    #[command(flatten)]
    work: Work,

    /// Shell command, or a program and its arguments
    #[arg(required = true, value_name = "COMMAND", trailing_var_arg = true)]
    command: Vec<String>,
}

impl Execute {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        block_on(run(self.masters.leader(), &self.work, &self.command))
            .context("cannot execute the command")
    }
}
