//! Finds a path in the trees of a snapshot. Only they show the extended attributes of a single entry.

use std::fmt;
use std::fs::File;
use std::io::{self, BufReader};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use task_tools::attributes::Attributes;

use super::Repository;
use crate::program::Watch;

#[derive(Deserialize)]
struct Root {
    tree: String,
}

/// An entry of a snapshot.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Node {
    /// Escaped as a string of Go.
    name: String,
    #[serde(skip)]
    pub(super) path: String,
    #[serde(rename = "type")]
    kind: String,
    pub(super) mode: u32,
    pub(super) uid: u64,
    pub(super) gid: u64,
    pub(super) size: u64,
    pub(super) mtime: String,
    subtree: Option<String>,
    extended_attributes: Vec<Attribute>,
}

#[derive(Clone, Debug, Deserialize)]
struct Attribute {
    name: String,
    /// In base64.
    value: Option<String>,
}

impl Node {
    pub fn is_directory(&self) -> bool {
        self.kind == "dir"
    }

    pub fn is_file(&self) -> bool {
        self.kind == "file"
    }

    pub(super) fn attributes(&self) -> io::Result<Attributes> {
        let mut attributes = Attributes::default();
        for Attribute { name, value } in &self.extended_attributes {
            let value = BASE64_STANDARD.decode(value.as_deref().unwrap_or_default());
            attributes.add(name.as_bytes(), value.map_err(io::Error::other)?);
        }
        Ok(attributes)
    }
}

impl Repository {
    /// Returns the node of each component of an absolute path, if the snapshot has it. It follows no symlink.
    pub fn nodes(
        &self,
        snapshot: &str,
        path: &str,
        watch: Watch<'_>,
    ) -> io::Result<Option<Vec<Node>>> {
        let Root { tree } = serde_json::from_reader(self.object(("snapshot", snapshot), watch)?)?;
        let (mut nodes, mut subtree, mut reached) = (Vec::new(), Some(tree), String::new());
        for name in path.split('/').filter(|it| !it.is_empty()) {
            let Some(id) = &subtree else { return Ok(None) };
            let mut tree = serde_json::Deserializer::from_reader(self.object(("blob", id), watch)?);
            let Some(node) = Search(name).deserialize(&mut tree)? else { return Ok(None) };
            reached.extend(["/", name]);
            subtree.clone_from(&node.subtree);
            nodes.push(Node { path: reached.clone(), ..node });
        }
        Ok(Some(nodes))
    }

    /// Lists those of some snapshots that have an absolute path, by their full ids.
    pub fn having(
        &self,
        snapshots: &[&str],
        path: &str,
        watch: Watch<'_>,
    ) -> io::Result<Vec<String>> {
        #[derive(Deserialize)]
        struct Found {
            snapshot: String,
        }
        if snapshots.is_empty() {
            return Ok(Vec::new());
        }
        let escaped = |it: char| r"\*?[".contains(it).then_some('\\').into_iter().chain([it]);
        let pattern: String = path.chars().flat_map(escaped).collect();
        let mut arguments = vec!["find", "--no-lock", "--json"];
        arguments.extend(snapshots.iter().flat_map(|id| ["--snapshot", *id]));
        arguments.extend(["--", pattern.as_str()]);
        let output = self.output(&arguments, |it| it.finish(&[], watch))?;
        let found: Vec<Found> = serde_json::from_reader(BufReader::new(output))?;
        Ok(found.into_iter().map(|it| it.snapshot).collect())
    }

    fn object(&self, (kind, id): (&str, &str), watch: Watch<'_>) -> io::Result<BufReader<File>> {
        let arguments = ["cat", "--no-lock", "--", kind, id];
        self.output(&arguments, |it| it.finish(&[], watch)).map(BufReader::new)
    }
}

/// Reads the node with a name from a tree, without holding the others in memory.
#[derive(Clone, Copy)]
struct Search<'a>(&'a str);

impl<'de> DeserializeSeed<'de> for Search<'_> {
    type Value = Option<Node>;

    fn deserialize<D: Deserializer<'de>>(self, input: D) -> Result<Self::Value, D::Error> {
        input.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Search<'_> {
    type Value = Option<Node>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a tree, or its nodes")
    }

    fn visit_unit<E: serde::de::Error>(self) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut tree: A) -> Result<Self::Value, A::Error> {
        let mut found = None;
        while let Some(key) = tree.next_key::<String>()? {
            if key == "nodes" {
                found = tree.next_value_seed(self)?;
            } else {
                tree.next_value::<IgnoredAny>()?;
            }
        }
        Ok(found)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut nodes: A) -> Result<Self::Value, A::Error> {
        let mut found = None;
        while let Some(node) = nodes.next_element::<Node>()? {
            if unescape(&node.name).is_some_and(|name| name == self.0) {
                found = Some(node);
            }
        }
        Ok(found)
    }
}

/// Reverses Go's `strconv.Quote`. A name that is not UTF-8 has no result.
fn unescape(escaped: &str) -> Option<String> {
    let (mut name, mut rest) = (String::new(), escaped);
    while let Some((plain, tail)) = rest.split_once('\\') {
        let (letter, tail) = tail.split_at_checked(1)?;
        let digits = match letter {
            "x" => 2,
            "u" => 4,
            "U" => 8,
            _ => 0,
        };
        let (number, tail) = tail.split_at_checked(digits)?;
        name.push_str(plain);
        name.push(match "abtnvfr".find(letter) {
            Some(position) => char::from(7 + position as u8),
            None if digits == 0 => letter.chars().next()?,
            None => char::from_u32(u32::from_str_radix(number, 16).ok()?)
                .filter(|it| letter != "x" || it.is_ascii())?,
        });
        rest = tail;
    }
    Some(name + rest)
}

#[cfg(test)]
mod tests {
    use super::unescape;

    #[test]
    fn names_are_unescaped() {
        let name = unescape(r#"ä\\\"\n\r\x01\u00a0\U000e0001."#);
        assert_eq!(name.as_deref(), Some("ä\\\"\n\r\x01\u{a0}\u{e0001}."));
        assert_eq!([r"\xff", r"a\", r"\u00"].map(unescape), [None, None, None]);
    }
}
