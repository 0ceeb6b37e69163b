//! The flags that were added after [`Config`] was released.

use clap::{Args, Command, FromArgMatches};

use super::{Config, DnsFlags};

/// Further master flags. Start from [`Options::default`], and pass the result to [`run_with`](crate::run_with).
// A field is all that a new flag needs: the command line, flag files, `--check` and `/flags` are derived from it. Give
// it `long`, `env` and `help_heading`, and a default unless it is an `Option`. A group of flags is a struct with the same
// attributes as this one, added with `#[command(flatten)]`.
#[derive(Clone, Debug, Args, serde::Serialize)]
#[non_exhaustive]
pub struct Options {
    /// The flags of the built-in scheduler.
    #[command(flatten)]
    pub services: super::ServiceFlags,
    /// The DNS server.
    #[command(flatten)]
    pub dns: DnsFlags,
}

impl Default for Options {
    /// Returns the default of every flag, ignoring the environment.
    fn default() -> Self {
        let command = Self::augment_args(Command::new("master")).mut_args(|flag| flag.env(None));
        let parsed =
            command.try_get_matches_from(["master"]).and_then(|it| Self::from_arg_matches(&it));
        parsed.expect("every option has a default")
    }
}

impl Options {
    /// Returns the problems that the flags' value parsers cannot detect. Runs at startup and for `--check`.
    pub(crate) fn problems(&self, config: &Config) -> Vec<String> {
        self.dns.problems(config)
    }
}
