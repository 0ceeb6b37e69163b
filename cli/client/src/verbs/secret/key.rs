//! `mesolith secret key`: lists, exports, imports and rotates the masters' encryption keys.

use std::path::PathBuf;

use anyhow::Context;
use clap::Subcommand;
use routes::types::{Key, Keys};
use serde::Serialize;

use crate::client::Leader;
use crate::host::{HostCommand, RunOnHost};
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
    pub(super) async fn run(self, leader: &Leader, on_host: RunOnHost) -> anyhow::Result<()> {
        match self {
            Self::List { json } => {
                print(leader.call(routes::KEYS).await.context("cannot list the keys")?, json.is_set)
            }
            Self::Export { file, work_dir } => {
                on_host(HostCommand::ExportKeys { work_dir, file }).map(drop)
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
