//! `mesolith local`: runs a cluster on this host.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context;
use clap::Args;
use cli_client::client::{Address, Leader};
use cli_client::execute::{self, Work};
use cli_client::exit;
use cli_client::interrupt::Interrupts;
use cli_client::say::say;
use cli_client::verbs::block_on;
use contexts::Contexts;
use protocol_server::exposure::ExposureFlags;
use tempfile::TempDir;

use crate::local::{Cluster, Plan, Shape, check_own};

const EXAMPLES: &str = "\
Masters listen on --port, +10, +20 and so on; agents likewise from --agent-port. Processes are not
restarted, so you can kill one to test failover. Ctrl-C or SIGTERM stops the cluster and its tasks.
The cluster listens on 127.0.0.1, and serves only root and the user who started it, also with sudo.

Exit codes: with a COMMAND, those of `mesolith execute`; otherwise 0, or 1 if startup fails.

Examples:
  mesolith local -- 'echo hello from $(hostname)'
  mesolith local --masters 3 --agents 2 --work-dir /tmp/cluster
  mesolith local --masters 3 --agents 2 --json | jq -r '.masters[].address'";

/// Start a cluster on this host, for one command or until Ctrl-C
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Local {
    /// Number of masters: 1, 3 or 5
    #[arg(long, env = "MESOLITH_LOCAL_MASTERS", value_name = "NUMBER", default_value_t = 1)]
    masters: u16,

    /// Number of agents, at most 30
    #[arg(long, env = "MESOLITH_LOCAL_AGENTS", value_name = "NUMBER", default_value_t = 1)]
    agents: u16,

    /// Port of the first master
    #[arg(long, env = "MESOLITH_LOCAL_PORT", default_value_t = 5050)]
    port: u16,

    /// Port of the first agent
    #[arg(long, env = "MESOLITH_LOCAL_AGENT_PORT", default_value_t = 5051)]
    agent_port: u16,

    /// Answer DNS queries for tasks on this port of the first master, and +10, +20 and so on for the others
    #[arg(long, env = "MESOLITH_LOCAL_DNS_PORT", value_name = "PORT")]
    dns_port: Option<u16>,

    /// Directory for the cluster's data and logs [default: a temporary directory, deleted on exit]
    #[arg(long, env = "MESOLITH_LOCAL_WORK_DIR", value_name = "DIR")]
    work_dir: Option<PathBuf>,

    /// Print one line of JSON instead of a table when the cluster is ready
    #[arg(long)]
    json: bool,

    /// Run this command as a task, then stop the cluster and exit with the task's status
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<String>,

    #[command(flatten)]
    exposure: ExposureFlags,
}

impl Local {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        block_on(self.serve()).context("cannot run the local cluster")
    }

    async fn serve(&self) -> anyhow::Result<ExitCode> {
        if self.agents == 0 && !self.command.is_empty() {
            say("a command requires at least one agent, but --agents is 0");
            return Ok(exit::USAGE.into());
        }
        let (work_dir, _temporary) = self.work_dir()?;
        let shape = Shape {
            masters: self.masters,
            agents: self.agents,
            port: self.port,
            agent_port: self.agent_port,
        };
        let plan =
            Plan::new(shape, &work_dir)?.with_dns(self.dns_port)?.with_exposure(self.exposure);
        plan.check_ports()?;
        let masters = plan.masters();
        let mut interrupts = Interrupts::new()?;
        let mut cluster = Cluster::start(plan)?;
        let outcome = tokio::select! {
            outcome = self.work(&mut cluster, &masters) => outcome,
            signal = interrupts.next() => Ok(self.interrupted_exit(signal)),
        };
        cluster.end().await;
        outcome
    }

    async fn work(&self, cluster: &mut Cluster, masters: &[Address]) -> anyhow::Result<ExitCode> {
        let report = cluster.ready().await?;
        // With a command, stdout is reserved for its output.
        match (self.json, self.command.is_empty()) {
            (true, _) => report.print_json()?,
            (false, true) => {
                report.print_table()?;
                if let Some(master) = masters.first() {
                    say(&format!("web UI: http://{master}/"));
                }
                if let Some(name) = Contexts::load().ok().and_then(|it| it.current) {
                    say(&format!(
                        "commands use the context {name}; for this cluster, pass --master or set MESOLITH_MASTER"
                    ));
                }
                say("the cluster is ready; press Ctrl-C to stop it");
            }
            (false, false) => {}
        }
        if self.command.is_empty() {
            match cluster.watch().await {}
        }
        let work = Work::default();
        tokio::select! {
            code = execute::run(Leader::among(masters), &work, &self.command) => code.context("cannot execute the command"),
            never = cluster.watch() => match never {},
        }
    }

    /// Returns the exit code after a signal. Without a command, a signal is the normal way to stop.
    fn interrupted_exit(&self, signal: u8) -> ExitCode {
        if self.command.is_empty() { ExitCode::SUCCESS } else { (exit::SIGNALLED + signal).into() }
    }

    /// Returns the work directory and, if it is temporary, the guard that deletes it.
    fn work_dir(&self) -> anyhow::Result<(PathBuf, Option<TempDir>)> {
        if let Some(directory) = &self.work_dir {
            let directory = std::path::absolute(directory)?;
            check_own(&directory)?;
            return Ok((directory, None));
        }
        let temporary = tempfile::Builder::new()
            .prefix("mesolith-")
            .tempdir()
            .context("cannot create a work directory")?;
        Ok((temporary.path().to_owned(), Some(temporary)))
    }
}
