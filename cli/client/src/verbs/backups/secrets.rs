//! The recovery key and the storage's credentials, as the user supplies them.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::Context;
use backup::credentials::Pruning;
use backup::credentials::is_credential;
use clap::Args;

const KEY_VARIABLE: &str = "MESOLITH_RECOVERY_KEY";
const PRUNING_PREFIX: &str = "MESOLITH_PRUNE_";

#[derive(Debug, Args)]
pub struct KeyFlag {
    /// A file with the recovery key. Default: the variable `MESOLITH_RECOVERY_KEY`
    #[arg(long, value_name = "PATH")]
    key_file: Option<PathBuf>,
}

impl KeyFlag {
    pub fn read(&self) -> anyhow::Result<Option<String>> {
        let read = |it: &PathBuf| {
            protocol::text_file::read(it).with_context(|| format!("cannot read {}", it.display()))
        };
        let key = self
            .key_file
            .as_ref()
            .map(read)
            .transpose()?
            .or_else(|| std::env::var(KEY_VARIABLE).ok());
        Ok(key.as_deref().map(key_in))
    }
}

/// Returns the key in a file. Each `backup enable >> FILE` adds the same line again.
fn key_in(text: &str) -> String {
    let text = text.trim_start_matches('\u{feff}').trim();
    let first = text.lines().next().filter(|first| text.lines().all(|line| line == *first));
    first.unwrap_or(text).to_owned()
}

/// Returns a key with 160 random bits.
pub(super) fn generate() -> String {
    rand::random::<[u32; 5]>().map(|it| format!("{it:08x}")).join("-")
}

/// Returns the variables with which restic authenticates to a backup location.
pub fn environment(location: &str) -> BTreeMap<String, String> {
    with_prefix("", location)
}

/// Returns the access for pruning, whose credentials are restic's variables with a prefix.
pub(super) fn pruning(repository: String) -> Pruning {
    Pruning { environment: with_prefix(PRUNING_PREFIX, &repository), repository }
}

fn with_prefix(prefix: &str, location: &str) -> BTreeMap<String, String> {
    let all = std::env::vars_os()
        .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    let own = all.filter_map(|(name, value)| Some((name.strip_prefix(prefix)?.to_owned(), value)));
    own.filter(|(name, _)| is_credential(location, name)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_key_counts_once() {
        for (text, key) in [("a\n", "a"), ("\u{feff}a\r\na\r\n", "a"), ("a\nb\n", "a\nb"), ("", "")]
        {
            assert_eq!(key_in(text), key);
        }
    }
}
