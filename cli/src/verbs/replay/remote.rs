//! `--master`: reads the history through a master's API instead of from a directory.

use std::ffi::OsString;

use clap::{ArgMatches, Args, Command, FromArgMatches};
use replay::Moment;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::place::Place;
use crate::client::{ClientSecurity, Leader, MasterSource};
use crate::verbs::block_on;

/// Items per request.
pub(super) const PAGE: usize = 10_000;

#[derive(Debug, Args)]
pub(super) struct Remote {
    // First, because parsing `masters` removes it from the matches.
    #[command(flatten)]
    _security: RemoteSecurity,

    /// Query a running master and omit DIR (log, show, state, diff, why and why-not)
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

/// Fills in DIR if `--master` replaces it: clap cannot omit the first of several positional arguments.
pub(in crate::verbs) fn supply_dir(mut words: Vec<OsString>, command: &Command) -> Vec<OsString> {
    let subcommand = |of: &Command, from: usize| {
        (from..words.len()).find(|at| of.find_subcommand(&words[*at]).is_some())
    };
    let replay = subcommand(command, 1).filter(|at| words[*at] == "replay");
    let verb = replay.and_then(|at| subcommand(command.find_subcommand("replay")?, at + 1));
    let mut flags = words.iter().filter_map(|it| it.to_str()).take_while(|it| *it != "--");
    if let Some(verb) = verb.filter(|_| flags.any(|it| it.split('=').next() == Some("--master"))) {
        words.insert(verb + 1, "-".into());
    }
    words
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

    pub(super) fn get<T: DeserializeOwned>(
        &self,
        endpoint: &str,
        parameters: &[(&str, String)],
    ) -> anyhow::Result<T> {
        block_on(Leader::new(self.masters.clone()).query(endpoint, parameters))
    }

    /// Fetches all pages of the state at `to`, or of its changes since `from`.
    pub(super) fn listing<T: DeserializeOwned>(
        &self,
        from: Option<Moment>,
        to: Moment,
    ) -> anyhow::Result<Listing<T>> {
        let (endpoint, name) = if from.is_some() { ("diff", "to") } else { ("state", "at") };
        let page = |from: Option<Moment>, to, offset: usize| {
            let from = from.map(moment).unwrap_or_default();
            self.get::<Listing<T>>(
                endpoint,
                &[
                    ("from", from),
                    (name, moment(to)),
                    ("offset", offset.to_string()),
                    ("limit", PAGE.to_string()),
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
