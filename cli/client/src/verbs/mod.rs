//! The client commands, in the groups that each binary assembles its command line from.

mod agent;
mod agent_change;
mod agent_held;
mod agent_list;
mod agent_show;
pub mod backups;
pub mod completions;
mod compose;
mod conditions;
pub mod connection;
mod definitions;
pub mod details;
mod discard;
mod drain;
pub mod event_filters;
mod events;
mod execute;
pub mod framework_explain;
mod framework_grant;
mod framework_list;
mod framework_teardown;
pub mod help;
pub mod holdings;
mod image;
mod ingress;
pub mod job;
pub mod key_file;
mod logs;
mod maintenance;
mod man;
mod namespace;
mod network;
mod network_change;
mod network_references;
pub mod node;
pub(crate) mod node_add;
mod node_inspect;
pub(crate) mod node_upgrade;
mod operation;
mod outcome;
mod people;
mod preemption;
mod ps;
mod queue;
mod quorum;
mod reserve;
mod role;
mod secret;
mod service;
mod status;
mod task_attach;
mod task_console;
mod task_exec;
mod task_kill;
mod task_list;
mod task_log;
mod task_row;
mod task_selector;
mod task_show;
mod task_updates;
mod top;
mod volume;
mod volume_list;
mod webhook;
pub mod why;

use std::io::{self, Write};
use std::process::ExitCode;

use clap::{Args, Command, Subcommand};

pub use self::agent::AgentVerb;
use self::connection::{Listing, resolve_agents};
pub use self::connection::{Masters, block_on};
use crate::host::RunOnHost;
use crate::logging::LoggingLevel;

#[derive(Debug, Args)]
#[group(skip)]
pub struct Global {
    /// Log level: trace, debug, info, warning or error [default: info for daemons, otherwise
    /// warning]
    #[arg(long, global = true, env = "MESOLITH_LOGGING_LEVEL", value_name = "LEVEL")]
    pub logging_level: Option<LoggingLevel>,
}

// Hosts, access, services, jobs and tasks.
#[derive(Debug, Subcommand)]
#[expect(private_interfaces, reason = "the binaries only parse and run the commands")]
pub enum PlatformVerb {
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
    Conditions(conditions::Conditions),
    Operation(operation::Operation),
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
}

// Mesos's frameworks and resources, the quorum and its history.
#[derive(Debug, Subcommand)]
#[expect(private_interfaces, reason = "the binaries only parse and run the commands")]
pub enum ClusterVerb {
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
}

// The commands that describe the program.
#[derive(Debug, Subcommand)]
#[expect(private_interfaces, reason = "the binaries only parse and run the commands")]
pub enum MetaVerb {
    Completions(completions::Completions),
    Man(man::Man),
    /// Print the version
    Version,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Task {
    #[command(visible_alias = "ls")]
    List(task_list::TaskList),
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

impl PlatformVerb {
    pub fn run(self, on_host: RunOnHost) -> anyhow::Result<ExitCode> {
        match self {
            Self::Node(verb) => verb.run(on_host),
            Self::Status(verb) => verb.run(),
            Self::People(verb) => verb.run(),
            Self::Execute(verb) => verb.run(),
            Self::Compose(verb) => verb.run(),
            Self::Service(verb) => verb.run(),
            Self::Job(verb) => verb.run(),
            Self::PortForward(verb) => verb.run(),
            Self::Network(verb) => verb.run(),
            Self::Secret(verb) => verb.run(on_host),
            Self::Image(verb) => verb.run(),
            Self::Ps(verb) => verb.run(),
            Self::Conditions(verb) => verb.run(),
            Self::Operation(verb) => verb.run(),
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
        }
    }
}

impl ClusterVerb {
    pub fn run(self, on_host: RunOnHost) -> anyhow::Result<ExitCode> {
        match self {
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
            Self::Quorum(verb) => verb.run(on_host),
            Self::Backup(verb) => verb.run(on_host),
            Self::Why(verb) => verb.run(),
            Self::Events(verb) => verb.run(),
        }
    }
}

impl MetaVerb {
    /// Runs the command for the program whose command line is `root`.
    pub fn run(self, root: Command) -> anyhow::Result<ExitCode> {
        match self {
            Self::Completions(verb) => verb.run(&root),
            Self::Man(verb) => verb.run(root),
            Self::Version => {
                write!(io::stdout(), "{}", root.render_version())?;
                Ok(ExitCode::SUCCESS)
            }
        }
    }
}
