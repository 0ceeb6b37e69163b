//! Opens the journal and archives for a `replay` command, skipping corrupt segments.

use std::fmt;
use std::path::PathBuf;

use clap::Args;
use replay::{Journal, JournalError};

use super::to_blame;
use crate::say::{chain, say};

#[derive(Debug, Args)]
pub(super) struct Source {
    /// A master's work directory, or a copy of it
    dir: PathBuf,

    /// Also read this --journal-archive-dir of any master of the cluster (repeatable)
    #[arg(long, value_name = "DIR")]
    pub(super) archive: Vec<PathBuf>,
}

impl Source {
    /// Refuses one whose newest entries cannot be read.
    pub(super) fn open_whole(&self) -> Result<Journal, JournalError> {
        Journal::open_with(&self.dir, &self.archive)
    }

    /// If a file is missing, or the newest entries cannot be read, the others still are.
    pub(super) fn open(&self) -> Result<Journal, JournalError> {
        let error = match self.open_whole() {
            Err(error) if error.is_damage() => error,
            opened => return opened.inspect(say_lost),
        };
        match self.open_rest(&[]) {
            Ok(journal) => {
                say_left(&error.into(), &journal);
                Ok(journal)
            }
            Err(_) => Err(error),
        }
    }

    fn open_rest(&self, damaged: &[PathBuf]) -> Result<Journal, JournalError> {
        Journal::open_rest(&self.dir, &self.archive, damaged)
    }

    /// Reads a journal, and once more without each closed file that turns out to be damaged meanwhile.
    pub(super) fn read<T>(
        &self,
        mut journal: Journal,
        mut read: impl FnMut(Journal) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let mut damaged = Vec::new();
        loop {
            let error = match read(journal) {
                Err(error) => error,
                done => return done,
            };
            match to_blame(&error).and_then(JournalError::damaged_segment) {
                Some(path) if !damaged.iter().any(|it| it == path) => damaged.push(path.into()),
                _ => return Err(error),
            }
            let Ok(rest) = self.open_rest(&damaged) else { return Err(error) };
            say_left(&error, &rest);
            journal = rest;
        }
    }

    /// The same for who follows it: what comes may be the first to be archived.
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

fn say_lost(journal: &Journal) {
    if let Some((first, last)) = journal.lost() {
        say(&format!("no file holds entries {first} to {last}, which were committed"));
    }
}

fn say_left(error: &anyhow::Error, journal: &Journal) {
    let end = journal.last().unwrap_or(0);
    say(&format!("{}. Reading the remaining entries, up to {end}", chain(error)));
}

impl fmt::Display for Source {
    /// What is being done with it, for errors.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cannot replay the journal in {}", self.dir.display())
    }
}
