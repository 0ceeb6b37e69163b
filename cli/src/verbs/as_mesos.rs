//! Accepts Mesos flag syntax for the daemons: `--work_dir`, `--flag=false`, `--no-flag` and
//! `--flag=file:///path`.

use std::any::TypeId;
use std::ffi::OsString;
use std::fs;
use std::path::PathBuf;

use clap::builder::BoolishValueParser;
use clap::error::ErrorKind;
use clap::{Arg, ArgAction, Command};

const DAEMONS: [&str; 2] = ["master", "agent"];
/// Flags that read their files themselves: again and again, or so that no error shows what is in them.
const READERS: [&str; 4] = ["acls", "docker-config", "executor-environment-variables", "master"];

/// Has whatever is true or false take a value.
pub(super) fn accept(command: Command) -> Command {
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

/// The words as clap wants them. Those of commands that are to be run are nobody's flags, and stay as they are.
pub(super) fn rewrite(
    words: Vec<OsString>,
    command: &Command,
) -> Result<Vec<OsString>, clap::Error> {
    let verb = words.iter().skip(1).find_map(|word| command.find_subcommand(word));
    let Some(daemon) = verb.filter(|verb| DAEMONS.contains(&verb.get_name())) else {
        return Ok(words);
    };
    let find = |name: &str| {
        let is_alias = |flag: &Arg| flag.get_all_aliases().is_some_and(|all| all.contains(&name));
        daemon.get_arguments().find(|flag| flag.get_long() == Some(name) || is_alias(flag))
    };
    let mut before = None;
    let rewrite = |word: OsString| {
        let (flag, Some(text)) = (before.take(), word.to_str()) else { return Ok(word) };
        let Some(name) = text.strip_prefix("--") else { return Ok(value_of(flag, text)?.into()) };
        if let Some((name, value)) = name.split_once('=') {
            return Ok(format!("--{name}={}", value_of(find(name), value)?).into());
        }
        before = find(name);
        let denied = name.strip_prefix("no-").filter(|name| find(name).is_some_and(holds::<bool>));
        Ok(denied.map(|name| format!("--{name}=false").into()).unwrap_or(word))
    };
    ::agent::accept_underscores(words).into_iter().map(rewrite).collect()
}

fn value_of(flag: Option<&Arg>, text: &str) -> Result<String, clap::Error> {
    let flag = flag.and_then(|flag| Some((flag, flag.get_long()?)));
    let flag = flag.filter(|(_, name)| !READERS.contains(name));
    let Some(((flag, name), path)) = flag.zip(text.strip_prefix("file://")) else {
        return Ok(text.to_owned());
    };
    if holds::<PathBuf>(flag) {
        return Ok(path.to_owned());
    }
    fs::read_to_string(path).map(|text| text.trim().to_owned()).map_err(|error| {
        clap::Error::raw(ErrorKind::Io, format!("cannot read {path} for --{name}: {error}\n"))
    })
}

fn holds<T: 'static>(flag: &Arg) -> bool {
    flag.get_value_parser().type_id() == TypeId::of::<T>()
}
