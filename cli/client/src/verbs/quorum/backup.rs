//! `mesolith backup`: scheduled backups, and copies of the journal.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Args, Subcommand};

use crate::client::Address;
use crate::exit;
use crate::host::{FirstMaster, HostCommand, KeyFlags, RunOnHost};
use crate::say::say;
use crate::verbs::{Masters, block_on};

const EXAMPLES: &str = "\
`mesolith service restore` and `mesolith init --restore` read the scheduled backups.

`create` saves only the journal, with environment variables and configuration files in plaintext.
Stored secrets are encrypted with keys that it lacks; save those with `mesolith secret key export`.
Every `mesolith replay` command can read it.

Examples:
  mesolith backup enable s3:https://s3.example.org/backups
  mesolith backup now
  mesolith backup create /backups/monday
  mesolith backup restore /backups/monday --work-dir /var/lib/mesolith --address 10.0.0.1:5050";

/// Back up the cluster and its volumes on a schedule, or save and restore only the masters' journal
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Backup {
    /// With create and restore, copy only the current state: the newest snapshot and the entries after it
    #[arg(long, global = true)]
    without_history: bool,

    /// Print the result as JSON
    #[arg(long, global = true)]
    json: bool,

    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    #[command(flatten)]
    Repository(crate::verbs::backups::Verb),
    /// Download a consistent copy of the journal from a running master and verify it
    Create {
        /// New or empty directory for the backup
        dir: PathBuf,
        /// Use the first reachable master, even without a leader; it may lack recent entries
        #[arg(long)]
        any_master: bool,
        #[command(flatten)]
        masters: Masters,
    },
    /// Create the work directory of a new one-master quorum from a backup; stop all old masters first
    ///
    /// This restores only the masters. `service restore` and `compose restore` bring back the data of volumes.
    Restore {
        /// A backup, or a copy of a master's work directory; it is not modified
        backup: PathBuf,
        #[command(flatten)]
        keys: KeyFlags,
        /// Work directory of the new quorum's first master; required
        #[arg(long, value_name = "DIR")]
        work_dir: Option<PathBuf>,
        /// Address at which the other masters will reach that master; required
        #[arg(long, value_name = "HOST:PORT")]
        address: Option<Address>,
    },
}

/// Explains a `backup restore` without its flags, whose argument is usually the name of a service or project.
fn incomplete_restore(argument: &Path) -> String {
    let name = argument.display();
    format!(
        "`backup restore` restores the masters from a directory, and requires --work-dir and --address; to restore the volumes \
         of a service or project, run `mesolith service restore {name}`"
    )
}

impl Backup {
    pub(crate) fn run(self, on_host: RunOnHost) -> anyhow::Result<ExitCode> {
        let Self { without_history, json, verb } = self;
        match verb {
            Verb::Repository(verb) => {
                block_on(Box::pin(verb.run(json))).map(|()| ExitCode::SUCCESS)
            }
            Verb::Create { dir, any_master, masters } => {
                let source =
                    if any_master { masters.leader().any_master() } else { masters.leader() };
                on_host(HostCommand::CreateBackup { source, dir, without_history, json })
            }
            Verb::Restore { backup, keys, work_dir, address } => {
                let (Some(work_dir), Some(address)) = (work_dir, address) else {
                    say(&incomplete_restore(&backup));
                    return Ok(exit::USAGE.into());
                };
                let target = FirstMaster { work_dir, address };
                on_host(HostCommand::RestoreBackup { backup, keys, target, without_history, json })
            }
        }
    }
}
