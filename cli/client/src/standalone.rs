//! The command line of the client-only binary.

use std::ffi::OsString;
use std::process::ExitCode;

use anyhow::anyhow;
use clap::{Command, CommandFactory, FromArgMatches, Parser, Subcommand};

use crate::flags::{common, rewrite_client};
use crate::host::RunOnHost;
use crate::logging::{self, LoggingLevel};
use crate::verbs::help::{self, HELP_WIDTH};
use crate::verbs::{AgentVerb, ClusterVerb, Global, MetaVerb, PlatformVerb};

/// The commands that only the whole binary defines.
const ABSENT: [&str; 8] =
    ["init", "join", "leave", "local", "master", "migrate", "reference", "replay"];
const ABSENT_FROM_AGENT: [&str; 2] = ["load-images", "stop-containers"];

const NOTES: &str = "\
This is the client-only build. Start with `mesolith login`. The daemons, and commands such as
`init`, `join`, `local` and `replay`, need the whole binary on Linux.";

/// The client of Mesolith, a cluster manager compatible with Apache Mesos
#[derive(Debug, Parser)]
#[command(name = "mesolith", version, after_help = NOTES, max_term_width = HELP_WIDTH)]
struct Arguments {
    #[command(flatten)]
    global: Global,

    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    #[command(flatten)]
    Platform(Box<PlatformVerb>),
    /// List and manage agents
    #[command(subcommand)]
    Agent(Box<AgentVerb>),
    #[command(flatten)]
    Cluster(Box<ClusterVerb>),
    #[command(flatten)]
    Meta(MetaVerb),
}

/// Defines the command line.
pub fn command() -> Command {
    Arguments::command()
}

/// Runs a command line. The caller prints any error.
pub fn run(words: Vec<OsString>) -> anyhow::Result<ExitCode> {
    let mut root = help::grouped(command());
    let mut words = common::move_behind_command(&root, words);
    if let Some(name) = absent_command(&words) {
        return Err(needs_whole_binary(&name));
    }
    let position = command_position(&words);
    if let Some(verb) = words.get(position).and_then(|word| root.find_subcommand(word)) {
        let rest = rewrite_client(verb, words.split_off(position + 1));
        words.extend(rest);
    }
    let parsed = root.try_get_matches_from_mut(words).and_then(|mut matches| {
        Arguments::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut root))
    });
    let Arguments { global, verb } =
        parsed.unwrap_or_else(|error| help::suggest(&root, error).exit());
    logging::start(global.logging_level.unwrap_or(LoggingLevel::WARNING), None, false)?;
    let reject: RunOnHost = |command| Err(needs_whole_binary(command.name()));
    let result = match verb {
        Verb::Platform(verb) => verb.run(reject),
        Verb::Agent(verb) => verb.run(),
        Verb::Cluster(verb) => verb.run(reject),
        Verb::Meta(verb) => verb.run(command()),
    };
    crate::client::refresh_context();
    result
}

/// Returns the position of the subcommand of the first word, which may be past the end.
fn command_position(words: &[OsString]) -> usize {
    let mut position = 1;
    while let Some(flag) = words.get(position).and_then(|word| word.to_str()?.strip_prefix("--")) {
        position += if flag == "json" || flag.contains('=') { 1 } else { 2 };
    }
    position
}

/// Names the command of a command line, if only the whole binary defines it.
pub fn absent_command(words: &[OsString]) -> Option<String> {
    let words = words.get(command_position(words)..)?;
    match words.first()?.to_str()? {
        "help" if words.get(1)? != "help" => absent_command(words),
        "agent" => match words.get(command_position(words)).and_then(|word| word.to_str()) {
            Some(name) => ABSENT_FROM_AGENT.contains(&name).then(|| format!("`agent {name}`")),
            None => (words.last()? != "--help" && words.len() > 1).then(|| "an agent".to_owned()),
        },
        name => ABSENT.contains(&name).then(|| format!("`{name}`")),
    }
}

fn needs_whole_binary(name: &str) -> anyhow::Error {
    anyhow!(
        "cannot run {name}: this is the client-only build; use the whole `mesolith` binary on a Linux host"
    )
}
