//! `mesolith compose run`: runs a command in a new container of a service.

use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use compose::{Kind, OneOff, Target};
use uuid::Uuid;

use super::project::ProjectFlags;
use super::stack::{Stack, define_jobs, delete_job};
use super::up::{Timeout, deploy_needs, run_step};
use crate::client::Leader;
use crate::say::say;
use crate::verbs::definitions::pair;
use crate::verbs::job;

/// Run a command once in a new container of a service, after deploying its dependencies
///
/// The command runs as a job, without stdin or a terminal, and its exit status becomes that of `run`.
#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(super) struct Run {
    /// Environment variable; repeatable
    #[arg(long, short, value_name = "NAME=VALUE", value_parser = pair)]
    env: Vec<(String, String)>,

    /// Replace the image's entrypoint with this program
    #[arg(long, value_name = "PROGRAM")]
    entrypoint: Option<String>,

    /// Run as this user of the image
    #[arg(long, short, value_name = "USER[:GROUP]")]
    user: Option<String>,

    /// Working directory in the container
    #[arg(long, short, value_name = "DIR")]
    workdir: Option<String>,

    /// Do not deploy the service's dependencies
    #[arg(long)]
    no_deps: bool,

    /// Leave the job running, and print its name
    #[arg(long, short)]
    detach: bool,

    /// Has no effect: the job is always removed once its result is printed
    #[arg(long = "rm")]
    _remove: bool,

    /// Has no effect: the command never has a terminal
    #[arg(long = "no-tty", short = 'T')]
    _no_tty: bool,

    #[command(flatten)]
    timeout: Timeout,

    /// Service of the Compose file, and then a program and its arguments [default: the service's command]
    #[arg(required = true, value_name = "SERVICE", trailing_var_arg = true)]
    words: Vec<String>,
}

impl Run {
    pub(super) async fn run(
        self,
        leader: &Leader,
        flags: &ProjectFlags,
    ) -> anyhow::Result<ExitCode> {
        let (service, command) = self.words.split_first().context("no service is named")?;
        let project = flags.load(std::slice::from_ref(service))?;
        let one_off = OneOff {
            service: service.clone(),
            name: format!("{service}-run-{:.8}", Uuid::new_v4().to_string()),
            command: command.to_vec(),
            entrypoint: self.entrypoint,
            environment: self.env,
            user: self.user,
            working_directory: self.workdir,
            skips_dependencies: self.no_deps,
        };
        let target = Target {
            namespace: flags.namespace.clone(),
            one_off: Some(one_off),
            ..Target::default()
        };
        let stack = Stack::prepare(leader, &project, target).await?;
        let (own, needed) = stack.workloads.split_last().context("the service does not exist")?;
        stack.validate(leader, &[]).await?;
        stack.store(leader).await?;
        for step in needed.iter().filter(|it| it.kind == Kind::Step) {
            run_step(leader, &stack, step, false, self.timeout).await?;
        }
        deploy_needs(leader, &stack, own, self.timeout).await?;
        define_jobs(leader, &[own], false).await?;
        let code = job::start(leader, &own.id, "", self.detach).await?;
        if self.detach {
            say(&format!("the job is {}", own.id));
            return Ok(code);
        }
        let status = exit_status(leader, &own.id).await?;
        delete_job(leader, &own.id).await?;
        Ok(status.map_or(code, ExitCode::from))
    }
}

/// Returns the exit status of a job's only task, which only the agent's message has.
async fn exit_status(leader: &Leader, name: &str) -> anyhow::Result<Option<u8>> {
    let runs = job::find_if_any(leader, name).await?.into_iter().flat_map(|it| it.summary.runs);
    let message = runs.filter_map(|it| it.tasks).flatten().find_map(|it| it.message);
    Ok(message.and_then(|it| it.strip_prefix("Command exited with status ")?.parse().ok()))
}
