//! Parses the command line.

#[cfg(test)]
mod tests;

use std::ffi::OsString;

use clap::error::ErrorKind;
use clap::{Args, Command, CommandFactory, FromArgMatches, Subcommand};
use cli_client::flags::{common, variables};
use cli_client::say;
use cli_client::verbs::{connection, job};

use super::{Arguments, Global, HELP_WIDTH, Verb, help, replay};
use crate::flags;

// The part of `Verb` that scripts run once for each submission.
#[derive(Debug, Subcommand)]
enum Submission {
    Job(job::Job),
}

/// Defines the commands that a command line can select. Defining all of them is a third of a submission's CPU time.
fn command_for(words: &[OsString]) -> Command {
    if words.get(1).is_some_and(|it| it == "job") {
        let root = Command::new("mesolith").max_term_width(HELP_WIDTH);
        return Submission::augment_subcommands(Global::augment_args(root));
    }
    help::grouped(flags::accept_booleans(Arguments::command()))
}

/// Parses the command line and, for a daemon, the rest of its configuration.
pub(crate) fn parse(words: Vec<OsString>) -> Result<Arguments, clap::Error> {
    let command = command_for(&words);
    let words = common::move_behind_command(&command, words);
    let context = common::context(&words);
    let words = replay::supply_dir(words, &command, || Some(connection::default_master(context)));
    let (mut command, words, mut report) = flags::resolve(command, words, &variables());
    let parsed = command.try_get_matches_from_mut(words).and_then(|mut matches| {
        Arguments::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut command))
    });
    let has_invalid_flags = !report.problems.is_empty();
    report.problems.extend(parsed.iter().flat_map(Arguments::problems).map(|it| say::chain(&it)));
    if has_invalid_flags {
        return Err(clap::Error::raw(ErrorKind::ValueValidation, report.message()));
    }
    let parsed = parsed.map_err(|error| help::suggest(&command, error))?;
    if let Verb::Agent(agent) = &parsed.verb {
        report.notices.extend(agent.notices());
    }
    Ok(Arguments { report, ..parsed })
}
