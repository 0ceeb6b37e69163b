//! `mesolith backup extract`: copies one file or directory out of a backup.

use std::fs::File;
use std::io::{self, Seek};

use anyhow::{Context, ensure};
use clap::Args;
use task_tools::archive::{Destination, Purpose, Source};

use super::restore::{Choice, full_name};
use crate::client::Leader;
use crate::say::say;
use crate::verbs::details::time_ms;

/// Copy one file or directory of a volume's backup to this host. The volume stays as it is
///
/// A destination that is a directory receives the source under its name; a source that ends with /. stands for its content.
#[derive(Debug, Args)]
pub(in crate::verbs) struct Extract {
    /// Its name, from `backup list`, or the id of a kept copy, from `backup copies`
    volume: String,

    /// The path within the volume
    #[arg(value_name = "SOURCE")]
    source: String,

    /// A local path, or - for a tar archive on stdout
    #[arg(value_name = "DESTINATION")]
    destination: String,

    #[command(flatten)]
    choice: Choice,

    #[command(flatten)]
    pub(super) masters: crate::verbs::Masters,
}

impl Extract {
    pub(super) async fn run(&self, leader: &Leader) -> anyhow::Result<()> {
        ensure!(!self.destination.is_empty(), "the destination is empty");
        let volume = full_name(self.volume.clone());
        let (mut archive, _) = download(leader, (&volume, &self.source), &self.choice, 0).await?;
        if self.destination == "-" {
            return Ok(io::copy(&mut archive, &mut io::stdout()).map(drop)?);
        }
        let name = Source { path: self.source.clone(), follows_link: false }.name();
        let (path, purpose) = (self.destination.clone(), Purpose::Extract);
        let destination = Destination { path, name, keeps_owners: false, purpose };
        Ok(destination.extract(&mut archive)?)
    }
}

/// Returns a temporary file with the complete archive of a path in a volume, so that a failure of the repository changes nothing.
/// Also returns how many of the requested `parents` the archive has.
pub(in crate::verbs) async fn download(
    leader: &Leader,
    (volume, path): (&str, &str),
    choice: &Choice,
    parents: usize,
) -> anyhow::Result<(File, usize)> {
    let mut route = routes::BACKUP_FILES
        .query("volume", &volume)
        .query("file", &path)
        .query("parents", &parents)
        .query("attributes", &true);
    if let Some(at) = choice.at {
        route = route.query("at", &at);
    }
    if let Some(snapshot) = &choice.snapshot {
        route = route.query("snapshot", snapshot);
    }
    let (mut reader, backup_ms, parents) = leader.backup_files(&route.request).await?;
    say(&format!("{volume}: the backup is from {}", time_ms(backup_ms)));
    let copied = tokio::task::spawn_blocking(move || {
        let mut file = tempfile::tempfile()?;
        io::copy(&mut reader, &mut file)?;
        file.rewind().map(|()| (file, parents))
    });
    copied.await?.context("cannot receive all of the archive; the leader's log has its errors")
}
