//! Command-line parsing and dispatch to the subcommands.

mod agent;
mod agent_load_images;
mod agent_stop_containers;
mod host;
mod init;
mod init_restore;
mod init_unused;
mod join;
mod journal_backup;
mod key_export;
mod leave;
mod local;
mod master;
mod migrate;
mod parse;
mod reference;
mod replay;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{CommandFactory, Parser, Subcommand};
use cli_client::logging::LoggingLevel;
use cli_client::verbs::help::{self, EXAMPLES, HELP_WIDTH};
use cli_client::verbs::{ClusterVerb, Global, MetaVerb, PlatformVerb};

pub(crate) use self::parse::parse;
use crate::flags::{Report, StartupFlags};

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

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    Local(local::Local),
    Init(init::Init),
    Join(join::Join),
    Leave(leave::Leave),
    #[command(flatten)]
    Platform(PlatformVerb),
    Master(Box<master::Master>),
    Agent(Box<agent::Agent>),
    #[command(flatten)]
    Cluster(ClusterVerb),
    Replay(replay::Replay),
    Migrate(migrate::Migrate),
    #[command(flatten)]
    Meta(MetaVerb),
    /// Print the reference of all commands and flags as Markdown
    #[command(hide = true)]
    Reference,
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

    /// Describes a daemon's restriction to its own user, if it has no authentication.
    pub(crate) fn restriction(&self) -> Option<String> {
        let (daemon, exposure) = match &self.verb {
            Verb::Master(master) => ("master", master.exposure()),
            Verb::Agent(agent) => ("agent", agent.exposure()?),
            _ => return None,
        };
        Some(format!("this {daemon} {}", exposure.restriction()?))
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
            Self::Platform(verb) => verb.run(host::run),
            Self::Master(verb) => verb.run(),
            Self::Agent(verb) => verb.run(),
            Self::Cluster(verb) => verb.run(host::run),
            Self::Replay(verb) => Ok(verb.run()),
            Self::Migrate(verb) => verb.run(),
            Self::Meta(verb) => verb.run(Arguments::command()),
            Self::Reference => reference::run(),
        }
    }
}
