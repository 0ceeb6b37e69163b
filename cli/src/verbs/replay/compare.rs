//! `mesolith replay compare`: checks that several journals agree.

use std::path::PathBuf;

use anyhow::Context;
use clap::Args;
use cli_client::table;

use super::source::Source;

const EXAMPLES: &str = "\
Compares up to the end of the shortest journal. Exits with 0 if the journals agree, 1 if they diverge.

Example:
  mesolith replay compare master-1 master-2 master-3";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Compare {
    #[command(flatten)]
    pub(super) source: Source,

    /// Work directories of the other masters
    #[arg(required = true, value_name = "DIR")]
    others: Vec<PathBuf>,

    #[command(flatten)]
    json: table::JsonFlag,
}

#[derive(Debug, thiserror::Error)]
#[error("the journals diverge at entry {0}")]
pub(super) struct Diverged(u64);

#[derive(Debug, thiserror::Error)]
#[error("the journals have no entry in common")]
pub(super) struct Disjoint;

impl Compare {
    pub(super) fn print(&self) -> anyhow::Result<()> {
        let mut journals = vec![self.source.open_whole()?];
        for other in &self.others {
            let journal = replay::Journal::open_with(other, &self.source.archive);
            journals.push(journal.with_context(|| format!("cannot open {}", other.display()))?);
        }
        let compared = replay::compare(&journals)?;
        table::print_report(&compared, self.json.is_set)?;
        match compared.parting {
            Some(parting) => Err(Diverged(parting.index).into()),
            None if compared.shared.is_none() => Err(Disjoint.into()),
            None => Ok(()),
        }
    }
}
