//! Serializes paths that may not be UTF-8, for `#[serde(with)]`. UTF-8 paths are written as strings.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum StoredPath {
    Text(String),
    Bytes(Vec<u8>),
}

pub(crate) fn serialize<S: Serializer>(paths: &[PathBuf], to: S) -> Result<S::Ok, S::Error> {
    let write = |path: &PathBuf| {
        let text = path.clone().into_os_string().into_string();
        text.map_or_else(|other| StoredPath::Bytes(other.into_vec()), StoredPath::Text)
    };
    to.collect_seq(paths.iter().map(write))
}

pub(crate) fn deserialize<'a, D: Deserializer<'a>>(from: D) -> Result<Vec<PathBuf>, D::Error> {
    let read = |stored| match stored {
        StoredPath::Text(text) => PathBuf::from(text),
        StoredPath::Bytes(bytes) => OsString::from_vec(bytes).into(),
    };
    Ok(Vec::deserialize(from)?.into_iter().map(read).collect())
}
