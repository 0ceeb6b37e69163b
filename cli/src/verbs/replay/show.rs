//! `mesolith replay show`: prints one entry and its state changes.

use std::io::{self, BufWriter, Write};

use clap::Args;
use cli_client::{plain, table};
use history::workloads::ItemChange;
use query::ShownEntry;
use replay::Journal;

use super::diff::write_grouped;
use super::place::Place;
use super::remote::Remote;
use super::source::Source;

const EXAMPLES: &str = "\
Examples:
  mesolith replay show DIR 1200
  mesolith replay show DIR 1200 --json | jq '.records[].events[].messages'";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Show {
    #[command(flatten)]
    pub(super) source: Source,

    /// Index of the entry
    index: u64,

    #[command(flatten)]
    json: table::JsonFlag,
}

impl Show {
    pub(super) fn print(&self, journal: &Journal) -> anyhow::Result<()> {
        self.output(query::show_entry(journal, self.index, true)?)
    }

    pub(super) fn print_remote(&self, remote: &Remote) -> anyhow::Result<()> {
        self.output(remote.get("entry", &[("index", self.index.to_string())])?)
    }

    fn output(&self, shown: ShownEntry) -> anyhow::Result<()> {
        if self.json.is_set {
            return Ok(table::print_object(&shown)?);
        }
        Ok(write(&mut BufWriter::new(io::stdout()), shown)?)
    }
}

fn write(
    out: &mut impl Write,
    ShownEntry { shown, scheduler_changes }: ShownEntry,
) -> io::Result<()> {
    let cluster = &shown.cluster_id;
    writeln!(out, "cluster {cluster} {}", Place::from(&shown))?;
    for record in shown.records {
        let cause = record.cause.unwrap_or_else(|| "internal Raft entry".into());
        let by = record.principal.map(|name| format!(" by {}", name.escape_debug()));
        let from = record.origin.map(|address| format!(" from {address}"));
        let [by, from] = [by, from].map(Option::unwrap_or_default);
        writeln!(out, "\n{cause}{by}{from}")?;
        for event in record.events {
            writeln!(out, "  {}", event.event)?;
            for (name, fact) in event.facts.shortened(cluster).0 {
                writeln!(out, "    {name}: {}", fact.to_string().escape_debug())?;
            }
            for (name, message) in event.messages {
                writeln!(out, "    {name}: {}", plain::json(&message)?)?;
            }
        }
    }
    writeln!(out, "\nstate changes")?;
    match shown.changes {
        Some(changes) => {
            let changes = changes.into_iter().map(ItemChange::from).chain(scheduler_changes);
            write_grouped(out, changes.collect(), cluster)?;
        }
        None => writeln!(out, "\nunknown: no earlier state is retained")?,
    }
    out.flush()
}
