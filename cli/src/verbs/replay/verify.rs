//! `mesolith replay verify`: checks a journal's integrity.

use std::io::{self, Write};

use clap::Args;

use super::source::Source;

#[derive(Debug, Args)]
pub(super) struct Verify {
    /// Print one JSON object
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    pub(super) source: Source,
}

impl Verify {
    pub(super) fn print(&self) -> anyhow::Result<()> {
        let sound = replay::verify(&self.source.open_whole()?)?;
        let text = if self.json {
            serde_json::to_string(&sound)?
        } else {
            let gap = |(first, last)| format!("\n  no file holds entries {first} to {last}");
            let gaps = sound.gaps.iter().copied().map(gap).collect::<Vec<_>>().concat();
            format!(
                "sound: entries {} to {}, {} events{gaps}\n  \
                 known to be committed  up to {}\n  \
                 snapshots compared     {}\n  \
                 hash of the chain      {}\n  \
                 digest of the state    {}",
                sound.first,
                sound.last,
                sound.events,
                sound.committed,
                sound.snapshots_compared,
                sound.hash,
                sound.digest
            )
        };
        Ok(writeln!(io::stdout(), "{text}")?)
    }
}
