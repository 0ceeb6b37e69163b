//! `mesolith backup` and `mesolith quorum recover`: backups and disaster recovery.

use std::collections::BTreeSet;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::{Args, Subcommand};
use journal::{BackupScope, Recovery};
use keyring::{Keyring, Zeroizing};
use serde_json::json;

use crate::client::Address;
use crate::plain::plain;
use crate::say::say;
use crate::table;
use crate::verbs::{Masters, block_on, key_file};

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
    Restore {
        /// A backup, or a copy of a master's work directory; it is not modified
        backup: PathBuf,
        #[command(flatten)]
        keys: KeyFlags,
        #[command(flatten)]
        target: FirstMaster,
    },
}

/// The encryption keys of a restore.
#[derive(Debug, Args)]
struct KeyFlags {
    /// Output of `secret key export`; required if the backup has encrypted values
    #[arg(long, value_name = "FILE")]
    keys: Option<PathBuf>,
    /// Restore although keys are missing; their values stay unreadable until `secret key import`
    #[arg(long)]
    without_keys: bool,
}

impl KeyFlags {
    /// Returns the keys to install, which include those of a copied work directory. Fails if the backup needs others.
    fn collect(&self, backup: &Path) -> anyhow::Result<Zeroizing<String>> {
        let (given, mut ids) =
            self.keys.as_deref().map(key_file::read).transpose()?.unwrap_or_default();
        // The restore itself reports a backup that cannot be read.
        let own = Keyring::load(backup).ok();
        ids.extend(own.iter().flat_map(Keyring::ids));
        let missing =
            key_file::describe(key_file::needed_by(backup).unwrap_or_default().difference(&ids));
        ensure!(
            missing.is_empty() || self.without_keys,
            "it has values that are encrypted with the key {missing}, which {}; pass --keys with a file from \
             `mesolith secret key export`, or --without-keys to restore everything else",
            self.keys
                .as_ref()
                .map_or("no backup contains".into(), |it| format!("{} lacks", it.display()))
        );
        if !missing.is_empty() {
            say(&format!(
                "warning: the values of the key {missing} stay unreadable until `mesolith secret key import`"
            ));
        }
        let own = own.map(|it| it.export(&BTreeSet::new())).unwrap_or_default();
        Ok(Zeroizing::new(format!("{}\n{}", *given, *own)))
    }
}

/// The first master of a recovered quorum.
#[derive(Debug, Args)]
pub(super) struct FirstMaster {
    /// Work directory of the new quorum's first master
    #[arg(long, value_name = "DIR")]
    work_dir: PathBuf,
    /// Address at which the other masters will reach that master
    #[arg(long, value_name = "HOST:PORT")]
    address: Address,
}

impl Backup {
    pub(crate) fn run(self) -> anyhow::Result<ExitCode> {
        let scope =
            if self.without_history { BackupScope::WithoutHistory } else { BackupScope::Full };
        match self.verb {
            Verb::Repository(verb) => {
                block_on(Box::pin(verb.run(self.json))).map(|()| ExitCode::SUCCESS)
            }
            Verb::Create { dir, any_master, masters } => {
                let source =
                    if any_master { masters.leader().any_master() } else { masters.leader() };
                let bounds = block_on(source.backup(dir.clone(), scope))
                    .context("cannot create the backup")?;
                let needed =
                    key_file::describe(key_file::needed_by(&dir).unwrap_or_default().iter());
                if !needed.is_empty() {
                    say(&format!(
                        "a restore needs the key {needed}; save it with `mesolith secret key export`"
                    ));
                }
                let committed = bounds.committed.unwrap_or(0);
                let text = format!(
                    "saved and verified the journal up to index {committed} in {}",
                    dir.display()
                );
                print(
                    self.json,
                    &json!({"first_index": bounds.first, "committed_index": committed}),
                    &text,
                )
            }
            Verb::Restore { backup, keys, target } => {
                let failed = || format!("cannot restore {}", backup.display());
                let keys = keys.collect(&backup).with_context(failed)?;
                let recovery =
                    journal::restore(&backup, &target.work_dir, target.address.as_str(), scope);
                let recovery = recovery.with_context(failed)?;
                let installed = Keyring::load(&target.work_dir).and_then(|it| it.import(&keys));
                installed.context(
                    "cannot install the keys; start the master and use `secret key import`",
                )?;
                target.report(&recovery, self.json)
            }
        }
    }
}

impl FirstMaster {
    pub(super) fn recover(&self, json: bool) -> anyhow::Result<ExitCode> {
        let dir = master::config::existing_journal(&self.work_dir);
        let recovery =
            journal::recover(dir.as_ref().unwrap_or(&self.work_dir), self.address.as_str());
        self.report(&recovery.context("cannot recover the quorum")?, json)
    }

    fn report(&self, recovery: &Recovery, json: bool) -> anyhow::Result<ExitCode> {
        let Recovery { identity, last_index, term } = recovery;
        let (cluster, node, address) = (&identity.cluster_id, identity.node, &self.address);
        let text = format!(
            "node {node} at {address} is the only member of cluster {cluster}, with the journal up to index {last_index}"
        );
        let value =
            json!({"cluster_id": cluster, "node": node, "last_index": last_index, "term": term});
        let code = print(json, &value, &text)?;
        if self.work_dir.with_file_name("node").is_dir() {
            say(
                "next, run `mesolith join` here; on each other master that is left, move master/ aside and run it too",
            );
            say("then remove the lost masters with `mesolith node remove`");
        } else {
            say(&format!("next, start a master with --work-dir {}", self.work_dir.display()));
            say(
                "then start the others with --join and empty directories, and run `mesolith quorum add`",
            );
        }
        Ok(code)
    }
}

fn print(json: bool, value: &serde_json::Value, text: &str) -> anyhow::Result<ExitCode> {
    if json {
        table::print_object(value)?;
    } else {
        writeln!(std::io::stdout(), "{}", plain(text))?;
    }
    Ok(ExitCode::SUCCESS)
}
