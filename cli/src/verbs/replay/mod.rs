//! `mesolith replay`: dispatches to the journal inspection commands.

mod compare;
mod diff;
mod failure;
mod log;
mod place;
mod printer;
mod remote;
mod services;
mod show;
mod slot_index;
mod source;
mod state;
mod step;
mod timeline;
mod ui;
mod verify;
mod what_if;
mod why;
mod why_not;
mod workloads;

use std::panic;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use replay::{Journal, JournalError, Unknown, VerifyError};

use self::failure::{is_closed_pipe, journal_error};
use self::remote::Remote;
pub(super) use self::remote::supply_dir;
use self::source::Source;
use cli_client::exit;
use cli_client::say::{chain, say};

const EXAMPLES: &str = "\
DIR is a master's work directory or a copy of it. Replay never writes, so the master may be running.

Exit codes: 0 success; 1 the journal is corrupt; 2 no readable journal, an unknown name, a point
outside the history, or a usage error.

Examples:
  mesolith replay log /var/lib/mesolith --task t1
  mesolith replay show DIR 1200
  mesolith replay state DIR --at 2026-11-20T14:02:03Z
  mesolith replay diff DIR 1200 now
  mesolith replay why --master master-1:5050 t1
  mesolith replay ui DIR
  mesolith replay verify DIR";

/// Inspect, verify and replay a master's journal
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Replay {
    #[command(subcommand)]
    verb: Verb,

    #[command(flatten)]
    remote: Remote,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Print one line per event: index, time, command, event kind and fields
    Log(Box<log::Log>),
    /// Print one entry in full, with the state changes it caused
    Show(show::Show),
    /// Print the cluster state at an index or time
    State(state::State),
    /// List the services and their instance counts at an index or time
    Services(services::Services),
    /// Print the state changes between two points
    Diff(diff::Diff),
    /// Step forward and backward through events in an interactive debugger
    Step(step::Step),
    /// Draw an SVG chart of role shares, task states, leader changes and agent losses
    Timeline(timeline::Timeline),
    /// Serve the web UI, read-only, from a journal
    Ui(Box<ui::Ui>),
    /// Verify the hash chain, replay all events, and check invariants and snapshots
    Verify(verify::Verify),
    /// Check that several masters' journals agree, or find where they diverge
    Compare(compare::Compare),
    /// Simulate a recorded period with different weights, quotas, flags or agents
    WhatIf(Box<what_if::WhatIf>),
    /// Print a task's history, or the incidents of a service, job, host or cluster
    Why(why::Why),
    /// Explain, per agent, why a framework did or did not receive offers at a past point
    WhyNot(Box<why_not::Question>),
}

impl Verb {
    fn source(&self) -> &Source {
        match self {
            Self::Log(it) => &it.source,
            Self::Show(it) => &it.source,
            Self::State(it) => &it.source,
            Self::Services(it) => &it.source,
            Self::Diff(it) => &it.source,
            Self::Step(it) => &it.source,
            Self::Timeline(it) => &it.source,
            Self::Ui(it) => &it.source,
            Self::Verify(it) => &it.source,
            Self::Compare(it) => &it.source,
            Self::WhatIf(it) => &it.source,
            Self::Why(it) => &it.source,
            Self::WhyNot(it) => &it.source,
        }
    }

    fn print_remote(&self, remote: &Remote) -> anyhow::Result<()> {
        anyhow::ensure!(self.source().archive.is_empty(), "--archive requires DIR");
        match self {
            Self::Log(it) => it.print_remote(remote),
            Self::Show(it) => it.print_remote(remote),
            Self::State(it) => it.print_remote(remote),
            Self::Diff(it) => it.print_remote(remote),
            Self::Why(it) => it.print_remote(remote),
            Self::WhyNot(it) => it.print_remote(remote),
            _ => anyhow::bail!("this command requires DIR; `mesolith backup` copies a journal"),
        }
    }

    fn print(&self) -> anyhow::Result<()> {
        let source = self.source();
        // These commands print only after reading everything, so they can be retried without a corrupt segment.
        let read = |print: &dyn Fn(&Journal) -> anyhow::Result<()>| {
            source.read(source.open()?, |journal| print(&journal))
        };
        match self {
            Self::Log(it) => it.print(),
            Self::Show(it) => read(&|journal| it.print(journal)),
            Self::State(it) => read(&|journal| it.print(journal)),
            Self::Services(it) => read(&|journal| it.print(journal)),
            Self::Diff(it) => read(&|journal| it.print(journal)),
            Self::Step(it) => it.print(),
            Self::Timeline(it) => read(&|journal| it.print(journal)),
            Self::Ui(it) => it.serve(),
            Self::Verify(it) => it.print(),
            Self::Compare(it) => it.print(),
            Self::WhatIf(it) => read(&|journal| it.print(journal)),
            Self::Why(it) => read(&|journal| it.print(journal)),
            Self::WhyNot(it) => read(&|journal| it.print(journal)),
        }
    }
}

impl Replay {
    pub(super) fn run(&self) -> ExitCode {
        silence_redb_panics();
        replay::stand_back();
        let (result, context) = if self.remote.is_set() {
            (self.verb.print_remote(&self.remote), "cannot query the master".to_owned())
        } else {
            (self.verb.print(), self.verb.source().to_string())
        };
        match result {
            Ok(()) => ExitCode::SUCCESS,
            // A reader that closes the pipe has all the output it needs.
            Err(error) if is_closed_pipe(&error) => ExitCode::SUCCESS,
            Err(error) if error.is::<Unknown>() => {
                say(&error.to_string());
                exit::USAGE.into()
            }
            Err(error) => {
                let code = exit_code(&error);
                say(&chain(&error.context(context)));
                code.into()
            }
        }
    }
}

/// Silences redb's panics on corrupt pages. The reader converts them to errors that name the file.
fn silence_redb_panics() {
    let default = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        let file = panic.location().map_or("", panic::Location::file);
        if file.contains("/redb-") {
            tracing::debug!("{panic}");
        } else {
            default(panic);
        }
    }));
}

fn exit_code(error: &anyhow::Error) -> u8 {
    let journal = journal_error(error).is_some_and(JournalError::is_damage);
    let verify = error.downcast_ref().is_some_and(VerifyError::is_damage);
    if journal || verify || error.is::<compare::Diverged>() {
        exit::CORRUPT
    } else {
        exit::UNREADABLE
    }
}
