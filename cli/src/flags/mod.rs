//! Turns a Mesos-style configuration into the command line that clap parses.
//!
//! A daemon's settings come from its arguments, `/etc` and the environment. Each is checked on its own, so that one
//! message can report every problem.

mod command_line;
pub(crate) mod entry_points;
mod environment;
mod etc;
mod ip_discovery;
mod mesos_only;
mod misreads;
mod near_miss;
mod remote;
mod reported;
mod settings;
mod stock_modules;
#[cfg(test)]
mod tests;
mod translate;
mod values;

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, Command};
use cli_client::flags::{Variables, rewrite_client, ssl_prefix};
use protocol::tls::{CipherList, Policy};

pub(crate) use self::command_line::accept_booleans;
pub(crate) use self::remote::{FlagFinding, RemoteChecker, Verdict};
pub(crate) use self::settings::Report;
use self::settings::Settings;

const DAEMONS: [&str; 2] = ["master", "agent"];

/// Flags of both daemons that take effect before the daemon runs.
#[derive(Debug, Args)]
#[command(next_help_heading = "Startup")]
pub(crate) struct StartupFlags {
    /// Validate the configuration, print the settings and exit without starting
    #[arg(long)]
    pub(crate) check: bool,
    /// Do not log to stderr; see --log-dir
    #[arg(long, env = "MESOLITH_QUIET")]
    pub(crate) quiet: bool,
    /// Shell command that prints the IP address to listen on, instead of --ip
    #[arg(
        long = "ip-discovery-command",
        env = "MESOLITH_IP_DISCOVERY_COMMAND",
        value_name = "COMMAND"
    )]
    _ip_discovery_command: Option<String>,
    /// Set by mesos-init-wrapper after it has sourced the defaults files.
    #[arg(long = "etc-dir", hide = true)]
    _etc_dir: Option<PathBuf>,
    /// OpenSSL cipher string that restricts the TLS 1.2 suites, like `LIBPROCESS_SSL_CIPHERS`. Default: ECDHE with AES-GCM
    /// or ChaCha20-Poly1305
    #[arg(long, env = "MESOLITH_SSL_CIPHERS", value_name = "LIST", help_heading = "TLS")]
    ssl_ciphers: Option<CipherList>,
    /// Accept any certificate when connecting to a master, agent, scheduler or executor, as Mesos does by default. Allows
    /// impersonation and the theft of credentials
    #[arg(long, env = "MESOLITH_SSL_INSECURE_SKIP_VERIFY", help_heading = "TLS")]
    ssl_insecure_skip_verify: bool,
}

impl StartupFlags {
    pub(crate) fn tls_policy(&self) -> Policy {
        let mut policy = Policy::default();
        policy.ciphers.clone_from(&self.ssl_ciphers);
        policy.skips_server_verification = self.ssl_insecure_skip_verify;
        policy
    }
}

/// Returns the command and the words to parse, with the notices and problems of a daemon's configuration.
pub(crate) fn resolve(
    root: Command,
    mut words: Vec<OsString>,
    variables: &Variables,
) -> (Command, Vec<OsString>, Report) {
    let verb = words
        .iter()
        .enumerate()
        .skip(1)
        .find_map(|(at, word)| Some((at, root.find_subcommand(word)?)));
    let Some((at, verb)) = verb else { return (root, words, Report::default()) };
    let Some(daemon) = DAEMONS.into_iter().find(|name| *name == verb.get_name()) else {
        let rest = rewrite_client(verb, words.split_off(at + 1));
        return (root, [words, rest].concat(), Report::default());
    };
    let mut settings = Settings::new(&root, verb);
    if !command_line::read(&mut settings, &[&words[1..at], &words[at + 1..]].concat()) {
        return (root, agent::accept_underscores(words), Report::default());
    }
    let variables = &ssl_prefix::upgrade(variables);
    environment::read(&mut settings, variables);
    if let Some(etc) = settings.take("etc-dir") {
        etc::read(&mut settings, etc.value.as_ref(), variables);
    }
    misreads::check_flag_files(&mut settings);
    values::expand(&mut settings);
    stock_modules::translate(&mut settings);
    translate::apply(&mut settings);
    environment::check_tls(&mut settings, variables);
    ip_discovery::run(&mut settings);
    mesos_only::apply(&mut settings);
    values::validate(&mut settings);
    near_miss::check(&mut settings);
    misreads::check(&mut settings);
    let (flags, report) = settings.finish();
    words.splice(1.., std::iter::once(daemon.into()).chain(flags));
    // The environment is already part of the words.
    let without_env = |command: Command| command.mut_args(|flag| flag.env(None));
    (without_env(root).mut_subcommand(daemon, without_env), words, report)
}
