//! Rewrites the spellings of client commands that clap cannot parse.

use std::ffi::OsString;

use clap::{Arg, Command};

use super::{boolean, holds, is_named};

/// Rewrites the arguments of a command that is not a daemon.
pub fn rewrite_client(verb: &Command, words: Vec<OsString>) -> Vec<OsString> {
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
