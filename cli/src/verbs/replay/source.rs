//! Opens the journal and archives for a `replay` command, skipping corrupt segments.

use std::fmt;
use std::path::PathBuf;

use clap::Args;
use cli_client::say::{chain, say};
use replay::{Journal, JournalError};

use super::failure::journal_error;

#[derive(Debug, Args)]
pub(super) struct Source {
    /// A master's work directory, or a copy of it
    dir: PathBuf,

    /// Also read this --journal-archive-dir of any master of the cluster (repeatable)
    #[arg(long, value_name = "DIR")]
    pub(super) archive: Vec<PathBuf>,
}

impl Source {
    /// Opens the journal, and fails if its tail is unreadable.
    pub(super) fn open_whole(&self) -> Result<Journal, JournalError> {
        Journal::open_with(&self.dir, &self.archive)
    }

    /// Opens the journal, falling back to the readable part if a file is missing or the tail is unreadable.
    pub(super) fn open(&self) -> Result<Journal, JournalError> {
        let error = match self.open_whole() {
            Err(error) if error.is_damage() => error,
            opened => return opened.inspect(warn_about_lost_entries),
        };
        match self.open_rest(&[]) {
            Ok(journal) => {
                warn_about_partial_read(&error.into(), &journal);
                Ok(journal)
            }
            Err(_) => Err(error),
        }
    }

    fn open_rest(&self, corrupt: &[PathBuf]) -> Result<Journal, JournalError> {
        Journal::open_rest(&self.dir, &self.archive, corrupt)
    }

    /// Runs `read`, and retries without each segment that turns out to be corrupt.
    pub(super) fn read<T>(
        &self,
        mut journal: Journal,
        mut read: impl FnMut(Journal) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let mut corrupt = Vec::new();
        loop {
            let error = match read(journal) {
                Err(error) => error,
                done => return done,
            };
            match journal_error(&error).and_then(JournalError::damaged_segment) {
                Some(path) if !corrupt.iter().any(|it| it == path) => corrupt.push(path.into()),
                _ => return Err(error),
            }
            let Ok(rest) = self.open_rest(&corrupt) else { return Err(error) };
            warn_about_partial_read(&error, &rest);
            journal = rest;
        }
    }

    /// Opens the journal for following, when the archive may still be empty.
    pub(super) fn open_followed(&self) -> Result<Journal, JournalError> {
        match self.open() {
            Err(error) if error.is_unclosed() => {
                say(&chain(&error.into()));
                Self { dir: self.dir.clone(), archive: Vec::new() }.open()
            }
            opened => opened,
        }
    }
}

fn warn_about_lost_entries(journal: &Journal) {
    if let Some((first, last)) = journal.lost() {
        say(&format!("no file holds entries {first} to {last}, which were committed"));
    }
}

fn warn_about_partial_read(error: &anyhow::Error, journal: &Journal) {
    let end = journal.last().unwrap_or(0);
    say(&format!("{}. Reading the remaining entries, up to {end}", chain(error)));
}

impl fmt::Display for Source {
    /// Writes the context for errors.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cannot replay the journal in {}", self.dir.display())
    }
}
