//! The `mesolith` binary. Data goes to stdout, diagnostics to stderr.

mod daemon;
mod flags;
mod heap;
mod local;
mod node;
mod verbs;

use std::ffi::OsString;
use std::io::{self, Write};
use std::process::ExitCode;

use agent::ExceptInShims;
use cli_client::{client, exit, logging, plain, say};
use mimalloc::MiMalloc;
use protocol::build_info::{self, Commit};

/// Masters allocate in one thread and free in another. mimalloc cuts the CPU time per task by a quarter compared with
/// the system allocator.
#[global_allocator]
static ALLOCATOR: ExceptInShims<MiMalloc> = ExceptInShims(MiMalloc);

fn main() -> ExitCode {
    let mut words: Vec<OsString> = std::env::args_os().collect();
    // A shim lives as long as its container, so it skips all other initialization.
    if words.get(1).is_some_and(|verb| verb == "shim") {
        return ExitCode::from(agent::shim_main(&words.split_off(2)) as u8);
    }
    // Parsing the flags alone would fill five huge pages.
    if words.get(1).is_some_and(|verb| verb == "master" || verb == "agent") {
        heap::disable_huge_pages();
    }
    if words.get(1).is_some_and(|verb| verb == network::host::helper::VERB) {
        return ExitCode::from(agent::network_helper_main(&words.split_off(2)) as u8);
    }
    if words.get(1).is_some_and(|verb| verb == ingress::process::VERB) {
        let served = ingress::process::main(&words[2..]);
        let served =
            served.inspect_err(|error| say::say(&format!("cannot run the proxy: {error}")));
        return served.map_or(exit::FAILED.into(), |()| ExitCode::SUCCESS);
    }
    if let (Some(git_sha), Some(time)) =
        (option_env!("MESOLITH_COMMIT"), option_env!("MESOLITH_COMMIT_TIME"))
        && let Ok(time) = time.parse()
    {
        build_info::announce(Commit { git_sha, time });
    }
    run(words).unwrap_or_else(|error| cli_client::report(&error))
}

fn run(words: Vec<OsString>) -> anyhow::Result<ExitCode> {
    let words = flags::entry_points::dispatch(words)?;
    let arguments = verbs::parse(words).unwrap_or_else(|error| error.exit());
    let (report, startup) = (&arguments.report, arguments.startup());
    if !report.problems.is_empty() {
        write!(io::stderr(), "mesolith: {}", report.message())?;
        return Ok(exit::FAILED.into());
    }
    if startup.is_some_and(|flags| flags.check) {
        for setting in &report.settings {
            writeln!(io::stdout(), "{}", plain::plain(setting))?;
        }
        report.notices.iter().chain(&arguments.restriction()).for_each(|notice| say::say(notice));
        say::say("the configuration is valid");
        return Ok(ExitCode::SUCCESS);
    }
    if let Some(flags) = startup {
        flags.tls_policy().install();
    }
    let is_quiet = startup.is_some_and(|flags| flags.quiet);
    logging::start(arguments.logging_level(), arguments.log_file().as_deref(), is_quiet)?;
    for notice in &report.notices {
        tracing::warn!("{}", plain::plain(notice));
    }
    let result = arguments.verb.run();
    client::refresh_context();
    result
}
