//! Reads the extended attributes of one entry of a snapshot. restic shows them only in the tree of the entry's directory.

use std::io::{self, BufReader};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use task_tools::attributes::Attributes;

use super::Repository;
use crate::program::Watch;

/// A larger tree is not loaded into memory. This one has about 150,000 entries.
const TREE_BYTES_MAX: u64 = 64 << 20;

#[derive(Deserialize)]
struct Root {
    tree: String,
}

#[derive(Deserialize)]
struct Tree {
    nodes: Vec<Entry>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Entry {
    /// Escaped as a string of Go.
    name: String,
    subtree: Option<String>,
    extended_attributes: Vec<Attribute>,
}

#[derive(Deserialize)]
struct Attribute {
    name: String,
    /// In base64.
    value: Option<String>,
}

impl Repository {
    /// Returns the attributes at an absolute path. It runs restic for each component, and fails if one is not printable.
    pub fn attributes(
        &self,
        snapshot: &str,
        path: &str,
        watch: Watch<'_>,
    ) -> io::Result<Attributes> {
        let Root { tree } = self.object(("snapshot", snapshot), watch)?;
        let mut entry = Entry { subtree: Some(tree), ..Entry::default() };
        for name in path.split('/').filter(|it| !it.is_empty()) {
            let id = entry.subtree.ok_or(io::ErrorKind::NotADirectory)?;
            let Tree { nodes } = self.object(("blob", &id), watch)?;
            let escaped = name.replace('\\', r"\\").replace('"', "\\\"");
            entry =
                nodes.into_iter().find(|it| it.name == escaped).ok_or(io::ErrorKind::NotFound)?;
        }
        let mut attributes = Attributes::default();
        for Attribute { name, value } in entry.extended_attributes {
            let value = BASE64_STANDARD.decode(value.unwrap_or_default());
            attributes.add(name.as_bytes(), value.map_err(io::Error::other)?);
        }
        Ok(attributes)
    }

    fn object<T: DeserializeOwned>(
        &self,
        (kind, id): (&str, &str),
        watch: Watch<'_>,
    ) -> io::Result<T> {
        let output =
            self.output(&["cat", "--no-lock", "--", kind, id], |it| it.finish(&[], watch))?;
        if output.metadata()?.len() > TREE_BYTES_MAX {
            return Err(io::Error::other("a directory has too many entries"));
        }
        Ok(serde_json::from_reader(BufReader::new(output))?)
    }
}
