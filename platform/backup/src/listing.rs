//! Lists the snapshots of a repository, with the tags in which they describe themselves. Everything here blocks.

use std::collections::BTreeSet;
use std::io;

use serde::{Deserialize, Serialize};

use crate::program::Watch;
use crate::restic::{Repository, Snapshot};
use crate::tags::{EPOCH, INCOMPLETE, tag};

/// A snapshot, as `restic snapshots` shows it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Listed {
    pub id: String,
    /// Its first id, if `restic copy` or `restic tag` has changed that.
    pub original: Option<String>,
    /// In the format of RFC 3339.
    pub time: String,
    pub tags: Vec<String>,
}

impl Listed {
    /// Iterates over the escaped values of the tags with a key.
    pub fn values<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a str> {
        self.tags.iter().filter_map(move |tag| tag.strip_prefix(key)?.strip_prefix('='))
    }

    /// Returns the number in the tag with a key.
    pub fn number(&self, key: &str) -> Option<u64> {
        self.values(key).next()?.parse().ok()
    }

    /// Returns its [`EPOCH`], which is 0 without that tag.
    pub fn epoch(&self) -> u64 {
        self.number(EPOCH).unwrap_or(0)
    }

    /// Returns whether it has or had an id. Some versions of restic name a new snapshot by the start of its id.
    pub fn is(&self, id: &str) -> bool {
        !id.is_empty() && [&self.id].into_iter().chain(&self.original).any(|it| it.starts_with(id))
    }
}

impl Repository {
    /// Lists all snapshots, newest first. Those of failed backups lose their tags.
    pub fn snapshots(&self, watch: Watch<'_>) -> io::Result<Vec<Listed>> {
        let arguments = ["snapshots", "--json", "--no-lock"];
        let output = self.output(&arguments, |it| it.finish(&[], &mut *watch))?;
        let listed: Option<Vec<Listed>> = serde_json::from_reader(io::BufReader::new(output))?;
        let mut listed = listed.unwrap_or_default();
        // restic 0.14 prints an empty list, and exits with 0, after the storage has failed.
        if listed.is_empty() && !self.snapshot_ids(watch)?.is_empty() {
            return Err(io::Error::other("restic cannot read the snapshots"));
        }
        let incomplete: BTreeSet<String> =
            listed.iter().flat_map(|it| it.values(INCOMPLETE)).map(str::to_owned).collect();
        for snapshot in &mut listed {
            if incomplete.iter().any(|id| snapshot.is(id)) {
                snapshot.tags.clear();
            }
        }
        listed.reverse();
        Ok(listed)
    }

    /// Runs `read` with the id of a snapshot. If that fails and `restic tag` has given the snapshot another id, it runs again.
    pub fn with_current_id<T>(
        &self,
        snapshot: &Snapshot,
        watch: Watch<'_>,
        mut read: impl FnMut(&str, Watch<'_>) -> io::Result<T>,
    ) -> io::Result<T> {
        let error = match read(&snapshot.id, &mut *watch) {
            Ok(result) => return Ok(result),
            Err(error) => error,
        };
        // restic's message for a missing snapshot depends on its version and on the command.
        if watch().is_err() || self.has_snapshot(&snapshot.id).unwrap_or(true) {
            return Err(error);
        }
        let ids = || [&snapshot.id].into_iter().chain(&snapshot.original);
        let listed = self.snapshots(&mut *watch)?;
        match listed.iter().find(|it| ids().any(|id| it.is(id))) {
            Some(renamed) => read(&renamed.id, watch),
            None => Err(error),
        }
    }

    /// Lists the ids of all snapshots, without reading them.
    pub fn snapshot_ids(&self, watch: Watch<'_>) -> io::Result<BTreeSet<String>> {
        let arguments = ["list", "snapshots", "--quiet", "--no-lock"];
        let output = self.output(&arguments, |it| it.finish(&[], watch))?;
        Ok(io::read_to_string(output)?.lines().map(str::to_owned).collect())
    }

    /// Keeps a snapshot that is no valid backup out of every rebuilt catalog. Append-only storage could not delete it.
    pub fn mark_incomplete(&self, snapshot: &str, watch: Watch<'_>) -> io::Result<()> {
        let marking = Self { tags: vec![tag(INCOMPLETE, snapshot)], ..self.clone() };
        marking.backup_stream(INCOMPLETE, watch, |it| it.write_all(snapshot.as_bytes())).map(drop)
    }
}
