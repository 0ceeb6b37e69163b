//! `mesolith replay timeline`: writes an SVG chart of a period.

use std::fs;
use std::path::PathBuf;

use anyhow::Context;
use clap::Args;
use cli_client::say::say;
use replay::{Journal, Moment};

use super::source::Source;

#[derive(Debug, Args)]
pub(super) struct Timeline {
    /// Start at this index or UTC time [default: the start of the history]
    #[arg(long, value_name = "INDEX|TIME", value_parser = Moment::beginning)]
    from: Option<Moment>,

    /// End at this index or UTC time
    #[arg(long, value_name = "INDEX|TIME", default_value = "now")]
    to: Moment,

    /// Output file; the name must end in .svg
    #[arg(long, value_name = "FILE", value_parser = svg_path)]
    out: PathBuf,

    #[command(flatten)]
    pub(super) source: Source,
}

fn svg_path(text: &str) -> Result<PathBuf, &'static str> {
    let path = PathBuf::from(text);
    let is_svg = path.extension().is_some_and(|it| it.eq_ignore_ascii_case("svg"));
    if is_svg { Ok(path) } else { Err("the file name must end in .svg") }
}

impl Timeline {
    pub(super) fn print(&self, journal: &Journal) -> anyhow::Result<()> {
        let from = match self.from {
            Some(from) => from,
            None => Moment::Index(journal.extent()?.first),
        };
        let timeline = journal.timeline(from, self.to)?;
        for (first, last) in timeline.gaps.iter().map(|gap| gap.entries) {
            say(&format!("no file holds entries {first} to {last}: that period is omitted"));
        }
        let written = fs::write(&self.out, timeline.svg());
        written.with_context(|| format!("cannot write {}", self.out.display()))
    }
}
