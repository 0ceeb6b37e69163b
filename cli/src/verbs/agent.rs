//! `mesolith agent`: runs an agent, or dispatches to the agent subcommands.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context;
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, FromArgMatches, Subcommand};
use cli_client::verbs::AgentVerb;
use protocol_server::exposure::Exposure;

use super::agent_load_images::LoadImages;
use super::agent_stop_containers::StopContainers;
use crate::daemon::{self, ParentWatch};
use crate::flags::StartupFlags;

const EXAMPLES: &str = "\
An agent restarted with the same --work-dir keeps its id and recovers its running tasks.
SIGTERM and Ctrl-C stop the agent and leave tasks running. SIGUSR1 kills the tasks and unregisters
the agent; the next start gets a new agent id. Without authentication, an agent serves only its own
user on this host; a master on another host needs the --authenticate-* flags or --allow-unauthenticated.

Examples:
  mesolith agent --master 127.0.0.1:5050 --work-dir DIR
  mesolith agent --master 10.0.0.1:5050,10.0.0.2:5050,10.0.0.3:5050 --work-dir DIR
  mesolith agent --master 10.0.0.1:5050 --work-dir DIR --resources 'cpus:8;mem:16384'
  mesolith agent list
  mesolith agent drain ID --max-grace-period 10mins --wait";

/// Run an agent, or list and manage agents
#[derive(Debug, Args)]
#[command(
    version,
    after_help = EXAMPLES,
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true
)]
pub(crate) struct Agent {
    // Must precede `verb`, whose parsing removes the subcommand from the matches.
    #[command(flatten)]
    config: Daemon,

    #[command(subcommand)]
    verb: Option<Verb>,

    #[command(flatten)]
    parent_watch: ParentWatch,

    #[command(flatten)]
    pub(super) startup: StartupFlags,
}

/// The daemon's flags, or `None` with a subcommand. The environment may still set some of them, such as
/// `MESOLITH_MASTER`.
#[derive(Debug)]
struct Daemon(Option<agent::Flags>);

impl Args for Daemon {
    fn augment_args(command: clap::Command) -> clap::Command {
        agent::Flags::augment_args(command)
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        agent::Flags::augment_args_for_update(command)
    }
}

impl FromArgMatches for Daemon {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        if matches.subcommand_name().is_some() {
            return Ok(Self(None));
        }
        let mut flags = agent::Flags::from_arg_matches(matches)?;
        // Only the command line shows whether the policy was chosen or is the default.
        if matches.value_source("reconfiguration_policy") == Some(ValueSource::DefaultValue) {
            flags.allow_attribute_changes.get_or_insert(true);
            flags.reconfiguration_policy = agent::ReconfigurationPolicy::Additive;
        }
        Ok(Self(Some(flags)))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

#[derive(Debug, Subcommand)]
enum Verb {
    #[command(flatten)]
    Client(AgentVerb),
    StopContainers(StopContainers),
    LoadImages(LoadImages),
}

impl Agent {
    pub(super) fn run(self) -> anyhow::Result<ExitCode> {
        match self.verb {
            Some(Verb::Client(verb)) => return verb.run(),
            Some(Verb::StopContainers(stop)) => return stop.run(),
            Some(Verb::LoadImages(load)) => return load.run(),
            None => {}
        }
        let flags = self.config.0.context("an agent requires --master and --work-dir")?;
        daemon::run(&self.parent_watch, |shutdown| agent::serve(flags, shutdown))
            .context("cannot run the agent")
    }

    pub(super) fn problems(&self) -> Vec<anyhow::Error> {
        let flags = self.config.0.iter();
        flags.flat_map(agent::validate).map(Into::into).collect()
    }

    pub(super) fn exposure(&self) -> Option<Exposure> {
        self.config.0.as_ref().map(agent::Flags::exposure)
    }

    pub(super) fn notices(&self) -> Vec<String> {
        self.config.0.iter().flat_map(agent::notices).collect()
    }

    pub(super) fn log_file(&self) -> Option<PathBuf> {
        self.config.0.as_ref()?.logs.own_log()
    }

    /// Returns whether this runs the daemon instead of a subcommand.
    pub(super) fn is_daemon(&self) -> bool {
        self.verb.is_none()
    }
}
