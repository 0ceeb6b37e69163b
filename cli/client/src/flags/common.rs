//! Lets `--context`, `--json` and the other flags that client commands share precede the command.

use std::ffi::OsString;

use clap::{Arg, Command};

const SWITCH: &str = "--json";
const WITH_VALUE: [&str; 7] = [
    "--context",
    "--master",
    "--token-file",
    "--credential",
    "--ssl-ca-file",
    "--ssl-cert-file",
    "--ssl-key-file",
];

fn find<'a>(command: &'a Command, name: &str) -> Option<&'a Arg> {
    command.get_arguments().find(|flag| {
        flag.get_long().is_some_and(|long| name.strip_prefix("--") == Some(long))
            || flag.get_short().is_some_and(|short| name == format!("-{short}"))
    })
}

/// Moves those flags behind the last subcommand, unless the command that they follow has them. Its arguments stay untouched.
pub fn move_behind_command(root: &Command, words: Vec<OsString>) -> Vec<OsString> {
    let (mut words, mut command) = (words.into_iter().peekable(), root);
    let (mut kept, mut moved) = (Vec::from_iter(words.next()), Vec::new());
    while command.has_subcommands()
        && let Some(word) = words.peek().and_then(|it| it.to_str())
    {
        let (name, has_value) = word.split_once('=').map_or((word, false), |it| (it.0, true));
        let (list, takes_value) = if let Some(subcommand) = command.find_subcommand(word) {
            command = subcommand;
            (&mut kept, false)
        } else if let Some(flag) = find(command, name).or_else(|| find(root, name)) {
            (&mut kept, flag.get_action().takes_values())
        } else if name == SWITCH || WITH_VALUE.contains(&name) {
            (&mut moved, name != SWITCH)
        } else {
            break;
        };
        list.extend(words.by_ref().take(1 + usize::from(takes_value && !has_value)));
    }
    kept.into_iter().chain(moved).chain(words).collect()
}

/// Returns the value of `--context`, before the command line is parsed.
pub fn context(words: &[OsString]) -> Option<String> {
    let mut words = words.iter().filter_map(|it| it.to_str()).take_while(|it| *it != "--");
    let flag = words.find(|it| it.split('=').next() == Some("--context"))?;
    flag.split_once('=').map(|it| it.1).or_else(|| words.next()).map(str::to_owned)
}
