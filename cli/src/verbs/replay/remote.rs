//! `--master`: reads the history through a master's API instead of from a directory.

use std::ffi::OsString;
use std::path::Path;

use clap::{ArgMatches, Args, Command, FromArgMatches};
use cli_client::client::{ClientSecurity, Leader, MasterSource};
use cli_client::verbs::block_on;
use replay::Moment;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::place::Place;

/// Items per request.
pub(super) const PAGE: usize = 10_000;
const REMOTE_VERBS: [&str; 6] = ["log", "show", "state", "diff", "why", "why-not"];

#[derive(Debug, Args)]
pub(super) struct Remote {
    // First, because parsing `masters` removes it from the matches.
    #[command(flatten)]
    _security: RemoteSecurity,

    /// Query a running master and omit DIR (log, show, state, diff, why and why-not) [default without DIR:
    /// as for other commands]
    #[arg(
        long = "master",
        global = true,
        help_heading = "Connection",
        value_name = "HOST:PORT,..."
    )]
    masters: Vec<MasterSource>,
}

/// Loads credentials only with `--master`, so that those in the environment cannot fail a local replay.
#[derive(Debug)]
struct RemoteSecurity;

impl FromArgMatches for RemoteSecurity {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        if matches.contains_id("masters") {
            ClientSecurity::from_arg_matches(matches)?;
        }
        Ok(Self)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(drop)
    }
}

impl Args for RemoteSecurity {
    fn augment_args(command: Command) -> Command {
        ClientSecurity::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        ClientSecurity::augment_args_for_update(command)
    }
}

/// A response of `state` or `diff`.
#[derive(Deserialize)]
pub(super) struct Listing<T> {
    pub(super) cluster_id: String,
    pub(super) before: Option<Place>,
    pub(super) after: Place,
    total: usize,
    pub(super) items: Vec<T>,
}

/// Fills in DIR if `--master` replaces it: clap cannot omit the first of several positional arguments. Without
/// DIR and `--master`, the master is `default_master`.
pub(in crate::verbs) fn supply_dir(
    mut words: Vec<OsString>,
    command: &Command,
    default_master: impl FnOnce() -> Option<OsString>,
) -> Vec<OsString> {
    let subcommand = |of: &Command, from: usize| {
        (from..words.len()).find(|at| of.find_subcommand(&words[*at]).is_some())
    };
    let replay = subcommand(command, 1).filter(|at| words[*at] == "replay");
    let verb = replay.and_then(|at| subcommand(command.find_subcommand("replay")?, at + 1));
    let Some(verb) = verb else { return words };
    let is_master_flag =
        |word: &OsString| word.to_string_lossy().split('=').next() == Some("--master");
    if words.iter().take_while(|it| *it != "--").any(is_master_flag) {
        words.insert(verb + 1, "-".into());
        return words;
    }
    // `why DIR` and `diff DIR POINT` would also parse with DIR taken as a task or a point.
    let is_dir = |word: &OsString| {
        (words[verb] == "diff" || word.to_string_lossy().contains('/')) && Path::new(word).is_dir()
    };
    let can_be_remote =
        REMOTE_VERBS.iter().any(|it| words[verb] == *it) && !words[verb + 1..].iter().any(is_dir);
    let Some(master) = default_master().filter(|it| can_be_remote && !it.is_empty()) else {
        return words;
    };
    let mut remote = words.clone();
    remote.splice(verb..=verb, [words[verb].clone(), "-".into(), "--master".into(), master]);
    if command.clone().try_get_matches_from(&remote).is_ok() { remote } else { words }
}

pub(super) fn moment(moment: Moment) -> String {
    match moment {
        Moment::Index(index) => index.to_string(),
        Moment::Time(time) => replay::moment_text(time),
        Moment::Now => "now".into(),
    }
}

impl Remote {
    pub(super) fn is_set(&self) -> bool {
        !self.masters.is_empty()
    }

    pub(super) fn leader(&self) -> Leader {
        Leader::new(self.masters.clone())
    }

    pub(super) fn get<T: DeserializeOwned>(
        &self,
        endpoint: &str,
        parameters: &[(&str, String)],
    ) -> anyhow::Result<T> {
        block_on(self.leader().query(endpoint, parameters))
    }

    /// Fetches all pages of the state at `to`, or of its changes since `from`.
    pub(super) fn listing<T: DeserializeOwned>(
        &self,
        from: Option<Moment>,
        to: Moment,
    ) -> anyhow::Result<Listing<T>> {
        let (endpoint, name) = if from.is_some() { ("diff", "to") } else { ("state", "at") };
        let page = |from: Option<Moment>, to, offset: usize| {
            let from = from.map_or_default(moment);
            self.get::<Listing<T>>(
                endpoint,
                &[
                    ("from", from),
                    (name, moment(to)),
                    ("offset", offset.to_string()),
                    ("limit", PAGE.to_string()),
                    ("workloads", true.to_string()),
                ],
            )
        };
        let mut all = page(from, to, 0)?;
        for offset in (PAGE..all.total).step_by(PAGE) {
            let from = all.before.as_ref().map(|it| Moment::Index(it.index));
            all.items.extend(page(from, Moment::Index(all.after.index), offset)?.items);
        }
        Ok(all)
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn default_master_applies_only_without_dir() {
        let command = crate::verbs::Arguments::command();
        for (line, expected) in [
            ("why web", "why - --master m:1 web"),
            ("log --task web", "log - --master m:1 --task web"),
            ("diff 10 now", "diff - --master m:1 10 now"),
            ("why web --master x", "why - web --master x"),
            ("why /no/such web", "why /no/such web"),
            ("log relative", "log relative"),
            ("why /", "why /"),
            ("diff . 10", "diff . 10"),
            ("verify", "verify"),
        ] {
            let words = ["mesolith", "replay"].into_iter().chain(line.split(' ')).map(Into::into);
            let words = supply_dir(words.collect(), &command, || Some("m:1".into()));
            assert_eq!(words[2..].join(" ".as_ref()), expected);
        }
    }
}
