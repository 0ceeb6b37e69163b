//! `mesolith execute`: runs a command as a task.

use std::process::ExitCode;

use anyhow::Context;
use clap::Args;

use super::{Masters, block_on};
use crate::execute::{Work, run};

const EXAMPLES: &str = "A single argument is run by a shell; several are a program and its arguments.
The task's stdout and stderr are streamed while it runs. Ctrl-C kills the task.
JSON values can be inline, a path or file://PATH. All flags of mesos-execute are accepted.

Exit codes: the command's status; 128+N after signal N; 125 if the task was rejected, lost or killed;
1 if no master is reachable.

Examples:
  mesolith execute 'echo hello from $(hostname)'
  mesolith execute --cpus 0.5 --mem 64 --env LIMIT=3 'sleep $LIMIT'
  mesolith execute --uri https://example.org/tools.tar.gz -- ./tools/run --fast
  mesolith execute --docker-image nginx --resources 'cpus:1;mem:256;ports:[31000-31000]'
  mesolith execute --task task.json";

/// Run a command as a task, stream its output and exit with its status
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Execute {
    #[command(flatten)]
    masters: Masters,

    /// Shell command, or a program and its arguments
    #[arg(value_name = "COMMAND", trailing_var_arg = true, conflicts_with_all = ["command", "task", "task_group"])]
    #[arg(required_unless_present_any = ["command", "task", "task_group", "docker_image", "container"])]
    words: Vec<String>,

    #[command(flatten)]
    work: Work,
}

impl Execute {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        block_on(run(self.masters.leader(), &self.work, &self.words))
            .context("cannot execute the command")
    }
}
