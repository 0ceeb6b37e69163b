//! `mesolith compose run`: runs a command in a new container of a service.

use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::Args;
use compose::{Names, OneOff, Options, Project, Target};
use protocol::v1::environment::Variable;
use routes::types::StartRun;
use uuid::Uuid;

use super::attach;
use super::images::{BuildFlags, Policy};
use super::project::{Deployed, ProjectFlags};
use super::stack::{Stack, delete_job};
use super::up::Timeout;
use crate::client::Leader;
use crate::exit;
use crate::interrupt::Interrupts;
use crate::say::say;
use crate::verbs::job;
use crate::verbs::task_console::{Console, Ends};
use crate::verbs::task_exec::inherited_variable;

/// Run a command once in a new container of a service, after deploying its dependencies
///
/// The command runs as a job, and its exit status becomes that of `run`. It gets stdin, and a TTY if stdin and stdout
/// are terminals. If input or output is lost, the command is stopped, and `run` exits with 125.
#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(super) struct Run {
    /// Environment variable; without a value, pass the local one on; repeatable
    #[arg(long, short, value_name = "NAME[=VALUE]", value_parser = inherited_variable)]
    env: Vec<Variable>,

    /// File with further environment variables, as in `env_file`; repeatable
    #[arg(long, value_name = "FILE")]
    env_from_file: Vec<String>,

    /// Further mount, as in `volumes`, but a local path is read-only; repeatable
    #[arg(long, short, value_name = "[SOURCE:]TARGET[:ro]")]
    volume: Vec<String>,

    /// Further label; repeatable
    #[arg(long, short, value_name = "KEY=VALUE")]
    label: Vec<String>,

    /// Add a Linux capability; repeatable
    #[arg(long, value_name = "NAME")]
    cap_add: Vec<String>,

    /// Drop a Linux capability; repeatable
    #[arg(long, value_name = "NAME")]
    cap_drop: Vec<String>,

    /// Name of the job in the project [default: SERVICE-run-ID]
    #[arg(long, value_name = "NAME")]
    name: Option<String>,

    /// Replace the image's entrypoint with this program and its arguments
    #[arg(long, value_name = "COMMAND")]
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

    /// Forward stdin
    #[arg(long, short, value_name = "BOOL", action = clap::ArgAction::Set, num_args = 0..=1, require_equals = true)]
    #[arg(default_value_t = true, default_missing_value = "true")]
    interactive: bool,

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
        let one_off = self.one_off()?;
        let (selected, is_terminal) = ([one_off.service.clone()], one_off.has_terminal);
        let project = flags.load(&selected)?;
        let names = Names::new(flags.namespace.as_deref(), &project.name);
        let id = names.job(&one_off.name);
        let deployed = Deployed::read(leader, names, Some(project.service_names.clone())).await?;
        ensure!(
            deployed.is_orphan(&id) && deployed.jobs.iter().all(|it| it.name != id),
            "the name '{}' is in use",
            one_off.name
        );
        let target = Target {
            namespace: flags.namespace.clone(),
            one_off: Some(one_off),
            skips_dependencies: self.no_deps,
            ..Target::default()
        };
        let policy = Policy { flags: self.images, is_dry_run: false };
        let mut stacks =
            vec![Stack::prepare(&leader.caching(), &project, target.clone(), policy).await?];
        let additions = self.additions();
        // A further mount must not change how the dependencies mount the same source.
        if !additions.is_empty() {
            let extended = Project::load(&Options { additions, ..flags.options(&selected)? })?;
            for warning in extended.warnings.iter().filter(|it| !project.warnings.contains(it)) {
                say(&format!("warning: {warning}"));
            }
            let target = Target { skips_dependencies: true, ..target };
            stacks.push(
                Stack::prepare(&leader.caching(), &extended, target, policy.repeated()).await?,
            );
        }
        let is_atomic = leader.call(routes::VOLUMES).await?.has_level_8;
        for stack in &mut stacks {
            stack.carries_secrets = is_atomic;
            stack.validate(leader).await?;
        }
        let mut has_deployed = false;
        for stack in &mut stacks {
            if has_deployed {
                stack.omit_logins();
            }
            stack.store(leader).await?;
            if !stack.plan(leader, &stack.services()).await?.services.is_empty() {
                let code = stack.deploy(leader, self.timeout.flags()).await?;
                ensure!(
                    code == ExitCode::SUCCESS,
                    "the services that '{}' depends on have failed",
                    selected[0]
                );
                has_deployed = true;
                stack.omit_logins();
            }
        }
        let last = stacks.last().and_then(|it| Some((it, it.workloads.last()?)));
        let (stack, own) = last.context("the service does not exist")?;
        stack.define_jobs(leader, &[own], false).await?;
        stack.announce_logins();
        if self.detach {
            let started = leader.call(routes::START_RUN.at(&id).with(&StartRun::default())).await?;
            job::warn_if_unsatisfiable(&id, &started);
            writeln!(io::stdout(), "{id}")?;
            return Ok(ExitCode::SUCCESS);
        }
        let has_input = self.interactive;
        let console =
            Console { has_input, is_terminal, is_attached: false, handles_signals: false };
        attend(leader, &id, console).await
    }

    fn one_off(&self) -> anyhow::Result<OneOff> {
        let (service, command) = self.words.split_first().context("no service is named")?;
        let words = shlex::split(self.entrypoint.as_deref().unwrap_or_default());
        let mut words = words.context("--entrypoint has an unclosed quote")?.into_iter();
        let generated = || format!("{service}-run-{:.8}", Uuid::new_v4().to_string());
        Ok(OneOff {
            service: service.clone(),
            name: self.name.clone().unwrap_or_else(generated),
            entrypoint: self.entrypoint.as_ref().map(|_| words.next().unwrap_or_default()),
            command: words.chain(command.iter().cloned()).collect(),
            environment: self
                .env
                .iter()
                .filter_map(|it| Some((it.name.clone(), it.value.clone()?)))
                .collect(),
            user: self.user.clone(),
            working_directory: self.workdir.clone(),
            has_input: !self.detach,
            has_terminal: !self.no_tty
                && !self.detach
                && io::stdin().is_terminal()
                && io::stdout().is_terminal(),
        })
    }

    /// Returns the items that the flags add to the service's lists.
    fn additions(&self) -> Vec<(&'static str, String)> {
        let lists = [
            ("volumes", &self.volume),
            ("env_file", &self.env_from_file),
            ("labels", &self.label),
            ("cap_add", &self.cap_add),
            ("cap_drop", &self.cap_drop),
        ];
        lists
            .into_iter()
            .flat_map(|(key, all)| all.iter().map(move |it| (key, it.clone())))
            .collect()
    }
}

/// Runs the job with this process's streams, and removes it.
async fn attend(leader: &Leader, id: &str, console: Console) -> anyhow::Result<ExitCode> {
    let mut interrupts = Interrupts::new().context("cannot install signal handlers")?;
    let ends = Ends::standard()?;
    let code = tokio::select! {
        code = Box::pin(attach::run(leader, id, console, ends)) => code,
        number = interrupts.next() => Ok(exit::SIGNALLED + number),
    };
    // Exit code 1 would be mistaken for the command's own.
    let code = code.unwrap_or_else(|error| {
        say(&format!("cannot run the command: {error:#}"));
        exit::NOT_RUN
    });
    if let Err(error) = delete_job(leader, id).await {
        say(&format!("warning: cannot remove the job {id}: {error:#}"));
    }
    Ok(code.into())
}
