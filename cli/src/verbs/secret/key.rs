//! `mesolith secret key`: lists, exports, imports and rotates the masters' encryption keys.

use std::collections::BTreeSet;
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use clap::Subcommand;
use keyring::Keyring;
use scheduler_api::types::{Key, Keys};
use serde::Serialize;

use crate::client::Leader;
use crate::say::say;
use crate::table::{self, Row};
use crate::verbs::key_file;

#[derive(Debug, Subcommand)]
pub(super) enum Verb {
    /// List the keys by their ids, with the masters that lack them
    #[command(visible_alias = "ls")]
    List {
        #[command(flatten)]
        json: table::JsonFlag,
    },
    /// Save all keys to a file, which a restore needs; run it on a master's host
    Export {
        /// New file, or an earlier export to add to; - is standard output
        file: PathBuf,
        /// Work directory of the master, or of `mesolith init`
        #[arg(long, value_name = "DIR", default_value = "/var/lib/mesolith")]
        work_dir: PathBuf,
    },
    /// Add exported keys to the masters, after a restore without them
    Import {
        /// Output of `secret key export`
        file: PathBuf,
    },
    /// Create a new key, and encrypt everything again with it; no task restarts
    Rotate,
}

impl Verb {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<()> {
        match self {
            Self::List { json } => {
                print(leader.call(routes::KEYS).await.context("cannot list the keys")?, json.is_set)
            }
            Self::Export { file, work_dir } => {
                export(&work_dir, &file).context("cannot export the keys")
            }
            Self::Import { file } => {
                let (export, _) = key_file::read(&file).context("cannot import the keys")?;
                let keys =
                    leader.call(routes::IMPORT_KEYS.with_bytes(export.as_bytes().to_vec())).await;
                print(keys.context("cannot import the keys")?, false)
            }
            Self::Rotate => {
                print(
                    leader.call(routes::ROTATE_KEY).await.context("cannot rotate the key")?,
                    false,
                )?;
                say(
                    "later backups need the new key; save it with `mesolith secret key export` on a master",
                );
                Ok(())
            }
        }
    }
}

fn export(work_dir: &Path, file: &Path) -> anyhow::Result<()> {
    fs::read_dir(work_dir).with_context(|| format!("cannot read {}", work_dir.display()))?;
    let journal = [work_dir.to_owned(), work_dir.join("master")];
    let journal =
        journal.iter().find_map(|it| master::config::existing_journal(it)).with_context(|| {
            format!(
                "{} has no readable journal; run this as root on a master, with its --work-dir",
                work_dir.display()
            )
        })?;
    let keyring = Keyring::load(&journal)?;
    ensure!(!keyring.ids().is_empty(), "this master has no key yet; the first secret creates one");
    if file == Path::new("-") {
        return Ok(io::stdout().write_all(keyring.export(&BTreeSet::new()).as_bytes())?);
    }
    // Appending never loses a key that only the file has.
    let (earlier, saved) = if file.exists() { key_file::read(file)? } else { Default::default() };
    let separator = if earlier.is_empty() || earlier.ends_with('\n') { "" } else { "\n" };
    let written =
        OpenOptions::new().append(true).create(true).mode(0o600).open(file).and_then(|mut it| {
            write!(it, "{separator}{}", *keyring.export(&saved))?;
            it.sync_all()
        });
    written.with_context(|| format!("cannot write {}", file.display()))?;
    let ids = key_file::describe(keyring.ids().iter());
    say(&format!("saved the keys {ids} in {}; keep it apart from the backups", file.display()));
    Ok(())
}

fn print(Keys { keys }: Keys, json: bool) -> anyhow::Result<()> {
    Ok(table::print(&keys.into_iter().map(KeyRow).collect::<Vec<_>>(), json)?)
}

#[derive(Serialize)]
struct KeyRow(Key);

impl Row for KeyRow {
    const HEADINGS: &'static [&'static str] = &["KEY", "STATE", "VALUES", "MISSING ON"];

    fn cells(&self) -> Vec<String> {
        let Key { id, active, values, missing_on } = &self.0;
        let state = if *active { "active" } else { "retired" };
        vec![id.clone(), state.into(), values.to_string(), table::or_dash(&missing_on.join(", "))]
    }
}
