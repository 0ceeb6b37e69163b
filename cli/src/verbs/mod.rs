//! Command-line parsing and dispatch to the subcommands.

mod agent;
mod agent_change;
mod agent_drain_report;
mod agent_held;
mod agent_list;
mod agent_load_images;
mod agent_show;
mod agent_stop_containers;
mod backups;
mod completions;
mod compose;
mod connection;
mod definitions;
mod details;
mod event_filters;
mod events;
mod execute;
mod framework_explain;
mod framework_grant;
mod framework_list;
mod framework_teardown;
mod help;
mod holdings;
mod image;
mod ingress;
mod init;
mod job;
mod join;
mod key_file;
mod leave;
mod local;
mod logs;
mod maintenance;
mod man;
mod master;
mod migrate;
mod namespace;
mod network;
mod node;
mod node_add;
mod node_upgrade;
mod outcome;
mod parse;
mod people;
mod preemption;
mod ps;
mod queue;
mod quorum;
mod reference;
mod replay;
mod reserve;
mod role;
mod secret;
mod service;
mod status;
mod task_attach;
mod task_console;
mod task_exec;
mod task_find;
mod task_kill;
mod task_list;
mod task_log;
mod task_row;
mod task_show;
mod task_slot;
mod task_updates;
mod top;
mod volume;
mod volume_list;
mod webhook;
mod why;

use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, CommandFactory, Parser, Subcommand};

use self::connection::{Listing, Masters, block_on, resolve_agents};
pub(crate) use self::parse::parse;
use crate::flags::{Report, StartupFlags};
use crate::logging::LoggingLevel;

const HELP_WIDTH: usize = 100;
const EXAMPLES: &str = "\
Examples:
  sudo mesolith init                                # create a cluster
  mesolith compose up -d                            # deploy ./compose.yaml
  mesolith service run web -n 3 -- COMMAND          # keep three instances running
  mesolith job run a --schedule @daily -- COMMAND   # run a command every day
  mesolith top web --since 12h                      # what did it use?
  mesolith help service update                      # the flags of a command

Exit codes: 0 success; 1 failure, explained on stderr; 2 usage error; 3 a change was not confirmed
and may or may not have been applied. `execute` and `replay` document their own codes.";

/// A cluster manager compatible with Apache Mesos that records every decision in a replicated
/// journal
#[derive(Debug, Parser)]
#[command(name = "mesolith", version, after_help = EXAMPLES, max_term_width = HELP_WIDTH)]
pub(crate) struct Arguments {
    #[command(flatten)]
    global: Global,

    #[command(subcommand)]
    pub(crate) verb: Verb,

    #[arg(skip)]
    pub(crate) report: Report,
}

#[derive(Debug, Args)]
#[group(skip)]
struct Global {
    /// Log level: trace, debug, info, warning or error [default: info for daemons, otherwise
    /// warning]
    #[arg(long, global = true, env = "MESOLITH_LOGGING_LEVEL", value_name = "LEVEL")]
    logging_level: Option<LoggingLevel>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    Local(local::Local),
    Init(init::Init),
    Join(join::Join),
    Leave(leave::Leave),
    Node(node::Node),
    Status(status::Status),
    #[command(flatten)]
    People(people::People),
    Execute(Box<execute::Execute>),
    Compose(Box<compose::Compose>),
    Service(service::Service),
    Job(job::Job),
    PortForward(service::PortForward),
    Network(network::Network),
    Secret(secret::Secret),
    Image(image::Image),
    Ingress(ingress::Ingress),
    Ps(ps::Ps),
    Top(top::Top),
    Queue(queue::Queue),
    Preemption(preemption::Preemption),
    Logs(logs::Logs),
    LogShipping(logs::LogShipping),
    Webhook(webhook::Webhook),
    Namespace(namespace::Namespace),
    Admin(namespace::Admin),
    /// List, inspect and kill tasks, read their logs and run commands in their containers
    #[command(subcommand)]
    Task(Task),
    Master(Box<master::Master>),
    Agent(Box<agent::Agent>),
    /// Admit, list, diagnose and tear down frameworks
    #[command(subcommand)]
    Framework(Framework),
    #[command(visible_aliases = ["quota", "weight"])]
    Role(role::Role),
    Reserve(reserve::Reserve),
    Unreserve(reserve::Unreserve),
    Reservations(reserve::Reservations),
    Volume(volume::Volume),
    Maintenance(maintenance::Maintenance),
    Quorum(quorum::Quorum),
    Backup(quorum::Backup),
    Why(why::Why),
    Events(events::Events),
    Replay(replay::Replay),
    Migrate(migrate::Migrate),
    Completions(completions::Completions),
    Man(man::Man),
    /// Print the version
    Version,
    /// Print the reference of all commands and flags as Markdown
    #[command(hide = true)]
    Reference,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Task {
    #[command(visible_alias = "ls")]
    List(task_list::TaskList),
    #[command(alias = "inspect")]
    Show(task_show::TaskShow),
    Kill(task_kill::TaskKill),
    #[command(visible_alias = "logs")]
    Log(task_log::TaskLog),
    Exec(task_exec::TaskExec),
    Attach(task_attach::TaskAttach),
}

#[derive(Debug, Subcommand)]
pub(crate) enum Framework {
    #[command(visible_alias = "ls")]
    List(framework_list::FrameworkList),
    Explain(framework_explain::FrameworkExplain),
    Teardown(framework_teardown::FrameworkTeardown),
    #[command(flatten)]
    Grant(framework_grant::Verb),
}

impl Arguments {
    /// Returns the startup flags, if the command is a daemon.
    pub(crate) fn startup(&self) -> Option<&StartupFlags> {
        match &self.verb {
            Verb::Master(master) => Some(&master.startup),
            Verb::Agent(agent) if agent.is_daemon() => Some(&agent.startup),
            _ => None,
        }
    }

    /// Checks the files that a daemon's flags name, and the rules that span several flags.
    fn problems(&self) -> Vec<anyhow::Error> {
        match &self.verb {
            Verb::Master(master) => master.problems(),
            Verb::Agent(agent) => agent.problems(),
            _ => Vec::new(),
        }
    }

    pub(crate) fn logging_level(&self) -> LoggingLevel {
        self.global.logging_level.unwrap_or(match &self.verb {
            Verb::Master(_) => LoggingLevel::INFO,
            Verb::Agent(agent) if agent.is_daemon() => LoggingLevel::INFO,
            _ => LoggingLevel::WARNING,
        })
    }

    /// Returns the daemon's log file, if it has one.
    pub(crate) fn log_file(&self) -> Option<PathBuf> {
        match &self.verb {
            Verb::Master(master) => master.log_file(),
            Verb::Agent(agent) if agent.is_daemon() => agent.log_file(),
            _ => None,
        }
    }
}

impl Verb {
    /// Runs the command. The caller prints any error.
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        match self {
            Self::Local(verb) => verb.run(),
            Self::Init(verb) => verb.run(),
            Self::Join(verb) => verb.run(),
            Self::Leave(verb) => verb.run(),
            Self::Node(verb) => verb.run(),
            Self::Status(verb) => verb.run(),
            Self::People(verb) => verb.run(),
            Self::Execute(verb) => verb.run(),
            Self::Compose(verb) => verb.run(),
            Self::Service(verb) => verb.run(),
            Self::Job(verb) => verb.run(),
            Self::PortForward(verb) => verb.run(),
            Self::Network(verb) => verb.run(),
            Self::Secret(verb) => verb.run(),
            Self::Image(verb) => verb.run(),
            Self::Ps(verb) => verb.run(),
            Self::Top(verb) => verb.run(),
            Self::Queue(verb) => verb.run(),
            Self::Preemption(verb) => verb.run(),
            Self::Logs(verb) => verb.run(),
            Self::LogShipping(verb) => verb.run(),
            Self::Webhook(verb) => verb.run(),
            Self::Ingress(verb) => verb.run(),
            Self::Namespace(verb) => verb.run(),
            Self::Admin(verb) => verb.run(),
            Self::Task(Task::List(verb)) => verb.run(),
            Self::Task(Task::Show(verb)) => verb.run(),
            Self::Task(Task::Kill(verb)) => verb.run(),
            Self::Task(Task::Log(verb)) => verb.run(),
            Self::Task(Task::Exec(verb)) => verb.run(),
            Self::Task(Task::Attach(verb)) => verb.run(),
            Self::Master(verb) => verb.run(),
            Self::Agent(verb) => verb.run(),
            Self::Framework(Framework::Grant(verb)) => verb.run(),
            Self::Framework(Framework::List(verb)) => verb.run(),
            Self::Framework(Framework::Explain(verb)) => verb.run(),
            Self::Framework(Framework::Teardown(verb)) => verb.run(),
            Self::Role(verb) => verb.run(),
            Self::Reserve(verb) => verb.run(),
            Self::Unreserve(verb) => verb.run(),
            Self::Reservations(verb) => verb.run(),
            Self::Volume(verb) => verb.run(),
            Self::Maintenance(verb) => verb.run(),
            Self::Quorum(verb) => verb.run(),
            Self::Backup(verb) => verb.run(),
            Self::Why(verb) => verb.run(),
            Self::Events(verb) => verb.run(),
            Self::Replay(verb) => Ok(verb.run()),
            Self::Completions(verb) => verb.run(),
            Self::Man(verb) => verb.run(),
            Self::Migrate(verb) => verb.run(),
            Self::Version => {
                write!(io::stdout(), "{}", Arguments::command().render_version())?;
                Ok(ExitCode::SUCCESS)
            }
            Self::Reference => reference::run(),
        }
    }
}
