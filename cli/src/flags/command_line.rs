//! Reads Mesos's command-line syntax: `--work_dir=DIR`, `--flag=false` and `--no-flag`.

use std::ffi::OsString;

use clap::builder::BoolishValueParser;
use clap::{Arg, ArgAction, Command};

use super::DAEMONS;
use super::settings::{Settings, Source, holds, is_named};
use super::values::boolean;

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

/// Rewrites the arguments of a command that is not a daemon.
pub(super) fn rewrite_client(verb: &Command, words: Vec<OsString>) -> Vec<OsString> {
    match verb.get_name() {
        "execute" => rewrite_execute(verb, words),
        "reserve" | "unreserve" | "volume" => join_wait(words),
        _ => words,
    }
}

/// Accepts the syntax of `mesos-execute`, up to the first word of the task's command.
fn rewrite_execute(verb: &Command, words: Vec<OsString>) -> Vec<OsString> {
    let find = |name: &str| verb.get_arguments().find(|flag| is_named(flag, name));
    let is_switch = |flag: &Arg| !flag.get_action().takes_values();
    let (mut words, mut rewritten) = (words.into_iter().peekable(), Vec::<OsString>::new());
    let is_flag =
        |word: &OsString| word != "--" && word.to_str().is_some_and(|it| it.starts_with("--"));
    while let Some(word) = words.next_if(is_flag) {
        let text = word.to_string_lossy();
        let (name, value) =
            text[2..].split_once('=').map_or((&text[2..], None), |it| (it.0, Some(it.1)));
        let name = name.replace('_', "-");
        let negated = name
            .strip_prefix("no-")
            .filter(|it| find(&name).is_none() && find(it).is_some_and(holds::<bool>));
        let (name, value) = negated.map_or((name.as_str(), value), |name| (name, Some("false")));
        let flag = find(name);
        match value {
            Some(value) if flag.is_some_and(is_switch) && boolean(value).is_some() => {
                rewritten
                    .extend((boolean(value) == Some(true)).then(|| format!("--{name}").into()));
            }
            Some(value) => rewritten.push(format!("--{name}={value}").into()),
            None => {
                rewritten.push(format!("--{name}").into());
                let has_value = flag.is_none_or(|it| !is_switch(it) && !it.is_require_equals_set());
                rewritten.extend(words.next_if(|next| has_value && !is_flag(next)));
            }
        }
    }
    rewritten.extend(words);
    rewritten
}

/// Joins `--wait 30secs`. The value is optional, so clap cannot distinguish it from a positional argument.
fn join_wait(words: Vec<OsString>) -> Vec<OsString> {
    let is_duration =
        |word: &OsString| protocol::duration_text::parse(&word.to_string_lossy()).is_ok();
    let (mut words, mut joined) = (words.into_iter().peekable(), Vec::new());
    while let Some(mut word) = words.next() {
        if let Some(duration) = words.next_if(|next| word == "--wait" && is_duration(next)) {
            word.push("=");
            word.push(duration);
        }
        joined.push(word);
    }
    joined
}
