//! The record of the uploaded files that a volume has received.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use durable_file::Writer;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use task_secrets::rpc::Entry;

use crate::download::digest_text;
use crate::storage::tree::is_directory;

/// As in Git, a file is binary if it has a NUL among this many first bytes.
pub(super) const SAMPLE_BYTES: usize = 8000;
const WORKLOADS_MAX: usize = 256;
const CHECKOUTS_MAX: usize = 16;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Content {
    Directory,
    Link(String),
    File {
        digest: String,
        bytes: usize,
        is_binary: bool,
        is_sqlite: bool,
    },
    /// Something that no upload has, such as a socket.
    Other,
}

/// The state of one path, without its times.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Version {
    pub(super) content: Content,
    pub(super) owner: (u32, u32),
    pub(super) mode: u32,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Record {
    /// What each path was last given.
    pub(super) files: BTreeMap<String, Version>,
    /// The hash of the latest upload.
    latest: String,
    /// Whether only jobs have brought that upload.
    is_from_job: bool,
    /// The hash of the upload that each service and job last started with, oldest first.
    workloads: Vec<(String, String)>,
    /// The paths of `files` that each checkout has uploaded, least recent first.
    checkouts: Vec<(String, BTreeSet<String>)>,
    /// Set while a merge changes the volume.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) pending: Option<Pending>,
    /// The records of the volume's directories, if each receives its own upload.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) directories: BTreeMap<String, Self>,
}

/// The edits of which an interrupted merge may have applied some.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Pending {
    pub(super) checkout: String,
    /// The new version of each path, or `None` for a deletion.
    pub(super) edits: BTreeMap<String, Option<Version>>,
}

pub(super) fn hash(bytes: &[u8]) -> String {
    digest_text(&digest(&SHA256, bytes))
}

impl Content {
    pub(super) fn of_file(content: &[u8]) -> Self {
        let is_binary = content.iter().take(SAMPLE_BYTES).any(|byte| *byte == 0);
        Self::File {
            digest: hash(content),
            bytes: content.len(),
            is_binary,
            is_sqlite: content.starts_with(b"SQLite format 3\0"),
        }
    }
}

impl Version {
    pub(super) fn of(entry: &Entry) -> Self {
        let content = match &entry.link {
            Some(target) => Content::Link(target.clone()),
            None if is_directory(entry) => Content::Directory,
            None => Content::of_file(entry.content.as_deref().unwrap_or_default()),
        };
        Self { content, owner: (entry.uid, entry.gid), mode: entry.mode }
    }

    pub(super) fn is_binary(&self) -> bool {
        matches!(self.content, Content::File { is_binary: true, .. })
    }

    pub(super) fn bytes(&self) -> usize {
        if let Content::File { bytes, .. } = self.content { bytes } else { 0 }
    }
}

impl Record {
    /// Reads a record. Without a valid one, every file of the volume counts as written by a container.
    pub(super) fn read(path: &Path) -> io::Result<Self> {
        match fs::read(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Self::default()),
            read => Ok(serde_json::from_slice(&read?).unwrap_or_default()),
        }
    }

    /// Writes the record, and deletes those beside it whose volume is no longer in the directory `volumes`.
    pub(super) fn write(&self, path: &Path, volumes: &Path) -> io::Result<()> {
        let records = path.parent().unwrap_or(path);
        fs::create_dir_all(records)?;
        for other in fs::read_dir(records)?.flatten() {
            if !volumes.join(other.file_name()).try_exists()? {
                fs::remove_file(other.path())?;
            }
        }
        Writer::durable().draft(&records.join(".draft")).replace(path, &serde_json::to_vec(self)?)
    }

    /// Returns whether a checkout has uploaded a path. If it lacks another, that may be data that Git ignores.
    pub(super) fn was_in(&self, checkout: &str, path: &str) -> bool {
        self.checkouts.iter().any(|(id, paths)| id == checkout && paths.contains(path))
    }

    /// Records the paths of a merged upload.
    pub(super) fn note_checkout(&mut self, checkout: &str, upload: &BTreeMap<String, Version>) {
        let known = self.checkouts.iter().position(|(id, _)| id == checkout);
        let mut paths = known.map_or_default(|index| self.checkouts.remove(index).1);
        paths.extend(upload.keys().cloned());
        self.checkouts.push((checkout.to_owned(), paths));
        if self.checkouts.len() > CHECKOUTS_MAX {
            self.checkouts.remove(0);
        }
        for (_, paths) in &mut self.checkouts {
            paths.retain(|path| self.files.contains_key(path));
        }
    }

    /// Records a start, and returns whether its upload applies. A mere restart does not undo what another service has
    /// deployed since.
    pub(super) fn admit(&mut self, (workload, is_job): (&str, bool), upload: String) -> bool {
        let start = (workload.to_owned(), upload.clone());
        let is_restart = self.workloads.contains(&start);
        if !is_restart {
            self.workloads.retain(|(name, _)| name != workload);
            self.workloads.push(start);
            if self.workloads.len() > WORKLOADS_MAX {
                self.workloads.remove(0);
            }
        }
        if upload == self.latest {
            self.is_from_job &= is_job;
        } else if is_restart && !self.is_from_job {
            return false;
        } else {
            (self.latest, self.is_from_job) = (upload, is_job);
        }
        true
    }
}
