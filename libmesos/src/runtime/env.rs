//! Reads environment variables in the formats of Mesos. An empty variable counts as unset.

use std::time::Duration;

use anyhow::{Context, Result, bail};

pub(crate) fn text(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

pub(crate) fn flag(name: &str) -> Result<bool> {
    match text(name).map(|value| value.to_ascii_lowercase()).as_deref() {
        None | Some("0" | "false") => Ok(false),
        Some("1" | "true") => Ok(true),
        Some(other) => bail!("invalid {name}: {other:?} is not true, false, 1 or 0"),
    }
}

pub(crate) fn duration(name: &str, default: Duration) -> Result<Duration> {
    let Some(value) = text(name) else { return Ok(default) };
    protocol::duration_text::parse(&value).with_context(|| format!("invalid {name}"))
}
