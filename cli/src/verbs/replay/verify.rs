//! `mesolith replay verify`: checks a journal's integrity.

use std::io::{self, Write};

use clap::Args;

use super::source::Source;

#[derive(Debug, Args)]
pub(super) struct Verify {
    #[command(flatten)]
    json: cli_client::table::JsonFlag,

    #[command(flatten)]
    pub(super) source: Source,
}

impl Verify {
    pub(super) fn print(&self) -> anyhow::Result<()> {
        let report = replay::verify(&self.source.open_whole()?)?;
        let text = if self.json.is_set {
            serde_json::to_string(&report)?
        } else {
            let gap = |(first, last)| format!("\n  no file holds entries {first} to {last}");
            let gaps = report.gaps.iter().copied().map(gap).collect::<Vec<_>>().concat();
            format!(
                "sound: entries {} to {}, {} events{gaps}\n  \
                 known to be committed  up to {}\n  \
                 snapshots compared     {}\n  \
                 hash of the chain      {}\n  \
                 digest of the state    {}",
                report.first,
                report.last,
                report.events,
                report.committed,
                report.snapshots_compared,
                report.hash,
                report.digest
            )
        };
        Ok(writeln!(io::stdout(), "{text}")?)
    }
}
