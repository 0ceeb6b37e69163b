//! `mesolith replay diff`: compares the state at two points.

use std::io::{self, BufWriter, Write};

use anyhow::Context;
use clap::Args;
use cli_client::table;
use history::states::States;
use history::workloads::{self, ItemChange};
use replay::{Journal, Moment};
use serde::Serialize;

use super::place::Place;
use super::remote::{Listing, Remote};
use super::source::Source;

const EXAMPLES: &str = "\
Markers: + added, - removed, ~ changed.

Examples:
  mesolith replay diff DIR 1200 now
  mesolith replay diff DIR 2026-11-20T14:02:03Z 2026-11-20T14:05:00Z --json | jq '.changes[].kind'";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Diff {
    #[command(flatten)]
    pub(super) source: Source,

    /// First point: an index, a UTC time such as 2026-11-20T14:02:03Z, or now
    before: Moment,

    /// Second point
    #[arg(default_value = "now")]
    after: Moment,

    #[command(flatten)]
    json: table::JsonFlag,
}

#[derive(Serialize)]
struct Difference {
    before: Place,
    after: Place,
    changes: Vec<ItemChange>,
}

impl Diff {
    pub(super) fn print(&self, journal: &Journal) -> anyhow::Result<()> {
        let (before, after) = (States::at(journal, self.before)?, States::at(journal, self.after)?);
        let changes =
            replay::changes(&before.cluster, &after.cluster).into_iter().map(ItemChange::from);
        let mut changes: Vec<_> =
            changes.chain(workloads::changes(&before, &after, true)).collect();
        query::add_role_authors(journal, before.index.max(after.index), &mut changes);
        let cluster = after.cluster.cluster.id.clone();
        let [before, after] = [before, after].map(|past| Place::of(&past, journal));
        self.output(Difference { before, after, changes }, &cluster)
    }

    pub(super) fn print_remote(&self, remote: &Remote) -> anyhow::Result<()> {
        let Listing { cluster_id, before, after, items, .. } =
            remote.listing(Some(self.before), self.after)?;
        let before = before.context("the response lacks 'before'")?;
        self.output(Difference { before, after, changes: items }, &cluster_id)
    }

    fn output(&self, difference: Difference, cluster: &str) -> anyhow::Result<()> {
        if self.json.is_set {
            return Ok(table::print_object(&difference)?);
        }
        let Difference { before, after, changes } = difference;
        let mut out = BufWriter::new(io::stdout());
        writeln!(out, "cluster {cluster} from {before} to {after}")?;
        write_grouped(&mut out, changes, cluster)?;
        Ok(out.flush()?)
    }
}

/// Writes changes grouped by kind, with short ids.
pub(super) fn write_grouped(
    out: &mut impl Write,
    changes: Vec<ItemChange>,
    cluster: &str,
) -> io::Result<()> {
    if changes.is_empty() {
        return writeln!(out, "\nnothing changed");
    }
    let mut kind = None;
    for change in changes {
        if kind.replace(change.kind) != Some(change.kind) {
            writeln!(out, "\n{}", change.kind.plural())?;
        }
        writeln!(out, "  {}", change.shortened(cluster))?;
    }
    Ok(())
}
