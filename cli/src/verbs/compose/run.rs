//! `mesolith compose run`: runs a command in a new container of a service.

use std::io::{self, IsTerminal};
use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::Args;
use compose::{Names, OneOff, Target};
use uuid::Uuid;

use super::attach;
use super::images::{BuildFlags, Policy};
use super::older_masters::check_writers;
use super::project::{Deployed, ProjectFlags};
use super::stack::{Stack, delete_job};
use super::up::Timeout;
use crate::client::Leader;
use crate::exit;
use crate::interrupt::Interrupts;
use crate::say::say;
use crate::verbs::definitions::pair;
use crate::verbs::job;

/// Run a command once in a new container of a service, after deploying its dependencies
///
/// The command runs as a job, and its exit status becomes that of `run`. It gets stdin, and a TTY if stdin and stdout
/// are terminals.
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

    /// Do not allocate a TTY
    #[arg(long, short = 'T', alias = "no-TTY")]
    no_tty: bool,

    /// Has no effect: stdin is always forwarded
    #[arg(long = "interactive", short = 'i')]
    _interactive: bool,

    /// Has no effect: a terminal always gets a TTY
    #[arg(long = "tty", short = 't')]
    _tty: bool,

    #[command(flatten)]
    timeout: Timeout,

    #[command(flatten)]
    images: BuildFlags,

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
        let has_terminal =
            !self.no_tty && !self.detach && io::stdin().is_terminal() && io::stdout().is_terminal();
        let one_off = OneOff {
            service: service.clone(),
            name: format!("{service}-run-{:.8}", Uuid::new_v4().to_string()),
            command: command.to_vec(),
            entrypoint: self.entrypoint,
            environment: self.env,
            user: self.user,
            working_directory: self.workdir,
            has_input: !self.detach,
            has_terminal,
        };
        let target = Target {
            namespace: flags.namespace.clone(),
            one_off: Some(one_off),
            skips_dependencies: self.no_deps,
            ..Target::default()
        };
        let policy = Policy { flags: self.images, is_dry_run: false };
        let stack = Stack::prepare(leader, &project, target, policy).await?;
        let own = stack.workloads.last().context("the service does not exist")?;
        stack.validate(leader, &[]).await?;
        let names = Names::new(flags.namespace.as_deref(), &project.name);
        let deployed = Deployed::read(leader, names, Some(project.service_names)).await?;
        check_writers(leader, &stack, &deployed, &[]).await?;
        stack.store(leader).await?;
        if !stack.plan(leader, &stack.services(), &[]).await?.services.is_empty() {
            let code = stack.deploy(leader, &[], self.timeout.flags()).await?;
            ensure!(
                code == ExitCode::SUCCESS,
                "the services that '{service}' depends on have failed"
            );
        }
        stack.define_jobs(leader, &[own], false).await?;
        if self.detach {
            say(&format!("the job is {}", own.id));
            return job::start(leader, &own.id, "", true).await;
        }
        let mut interrupts = Interrupts::new().context("cannot install signal handlers")?;
        let code = tokio::select! {
            code = attach::run(leader, &own.id, has_terminal) => code,
            number = interrupts.next() => Ok((exit::SIGNALLED + number).into()),
        };
        let status = exit_status(leader, &own.id).await?;
        delete_job(leader, &own.id).await?;
        Ok(status.map_or(code?, ExitCode::from))
    }
}

/// Returns the exit status of a job's only task, which only the agent's message has.
async fn exit_status(leader: &Leader, name: &str) -> anyhow::Result<Option<u8>> {
    let runs = job::find_if_any(leader, name).await?.into_iter().flat_map(|it| it.summary.runs);
    let message = runs.filter_map(|it| it.tasks).flatten().find_map(|it| it.message);
    Ok(message.and_then(|it| it.strip_prefix("Command exited with status ")?.parse().ok()))
}
