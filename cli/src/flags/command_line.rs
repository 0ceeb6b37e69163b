//! Reads Mesos's command-line syntax: `--work_dir=DIR`, `--flag=false` and `--no-flag`.

use std::ffi::OsString;

use clap::builder::BoolishValueParser;
use clap::{Arg, ArgAction, Command};
use cli_client::flags::{boolean, holds};

use super::DAEMONS;
use super::settings::{Settings, Source};

/// Lets every boolean flag of the daemons take a value.
pub(crate) fn accept_booleans(command: Command) -> Command {
    let accept =
        |command: Command, name| command.mut_subcommand(name, |it| it.mut_args(with_value));
    DAEMONS.iter().fold(command, accept)
}

fn with_value(flag: Arg) -> Arg {
    // --help would print values such as the registry passwords of --docker-config.
    let flag = if flag.get_action().takes_values() { flag.hide_env_values(true) } else { flag };
    if !holds::<bool>(&flag) {
        return flag;
    }
    let is_switch = !flag.get_action().takes_values();
    let flag = if is_switch { flag.default_value("false").hide_default_value(true) } else { flag };
    flag.action(ArgAction::Set)
        .value_parser(BoolishValueParser::new())
        .value_name("BOOL")
        .hide_possible_values(true)
        .num_args(0..=1)
        .require_equals(is_switch)
        .default_missing_value("true")
}

/// Reads a daemon's arguments. Returns false if they ask for help, the version or a subcommand instead.
pub(super) fn read(settings: &mut Settings<'_>, words: &[OsString]) -> bool {
    for word in words.iter().filter(|word| word.to_str().is_none()) {
        settings.problem(&word.to_string_lossy(), "is not valid UTF-8");
    }
    // Init scripts pass an empty word for an unset variable.
    let mut words = words.iter().filter_map(|word| word.to_str()).peekable();
    while let Some(word) = words.find(|word| !word.is_empty() && *word != "--") {
        let Some(flag) = word.strip_prefix("--") else { return false };
        let (spelling, value) = match flag.split_once('=') {
            Some((spelling, value)) => (spelling, Some(value)),
            None => (flag, words.next_if(|next| is_value(settings, flag, next))),
        };
        match spelling {
            "help" | "version" if value.and_then(boolean) != Some(false) => return false,
            "help" | "version" | "no-help" | "no-version" => {}
            _ => settings.add(
                Source::CommandLine,
                &format!("--{spelling}"),
                spelling,
                value.map(str::to_owned),
            ),
        }
    }
    true
}

fn is_value(settings: &Settings<'_>, spelling: &str, next: &str) -> bool {
    let flag = settings.canonical(spelling).and_then(|name| settings.flag(&name));
    let is_switch = spelling.starts_with("no-") || flag.is_some_and(holds::<bool>);
    if is_switch { boolean(next).is_some() } else { !next.starts_with("--") }
}
