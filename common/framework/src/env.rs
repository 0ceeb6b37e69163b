//! Reads environment variables in the formats of Mesos. An empty variable counts as unset.

use std::fs::File;
use std::io::{self, Read};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail};

const FILE_BYTES_MAX: u64 = 1 << 20;

/// A value, or a file with the value, which may be replaced at any time.
#[derive(Clone, PartialEq, Eq)]
pub enum Setting {
    Value(String),
    File(PathBuf),
}

impl Setting {
    /// Parses a value or `file://PATH`.
    pub fn new(text: &str) -> Self {
        text.strip_prefix("file://")
            .map_or_else(|| Self::Value(text.into()), |path| Self::File(path.into()))
    }

    /// Returns the current value, without surrounding white space.
    pub fn read(&self) -> Result<String> {
        let read = |path: &PathBuf| -> io::Result<String> {
            let mut bytes = Vec::new();
            File::open(path)?.take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
            protocol::text_file::decode(&bytes)
        };
        let text = match self {
            Self::Value(text) => text.clone(),
            Self::File(path) => {
                read(path).with_context(|| format!("cannot read {}", path.display()))?
            }
        };
        Ok(text.trim().to_owned())
    }
}

pub fn text(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

pub fn flag(name: &str) -> Result<bool> {
    match text(name).map(|value| value.to_ascii_lowercase()).as_deref() {
        None | Some("0" | "false") => Ok(false),
        Some("1" | "true") => Ok(true),
        Some(other) => bail!("invalid {name}: {other:?} is not true, false, 1 or 0"),
    }
}

pub fn duration(name: &str, default: Duration) -> Result<Duration> {
    let Some(value) = text(name) else { return Ok(default) };
    protocol::duration_text::parse(&value).with_context(|| format!("invalid {name}"))
}
