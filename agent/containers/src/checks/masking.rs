//! Removes a container's secrets from the output of its checks and hooks, which status updates carry into the journal.

use std::fs::{self, File};
use std::io::Read;
use std::path::Path;

use agent_shim::memory_directory;
use agent_shim::runtime_directory::RuntimeDirectory;

/// A shorter value occurs by chance, and the masked words would reveal it.
const MASKED_BYTES_MIN: usize = 4;
/// No secret is larger.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Reads a container's secret variables, and the single files that it mounts from memory. The agent does not know
/// which of those are secrets.
pub(super) fn secrets_in(runtime: &Path) -> Vec<Vec<u8>> {
    let Ok(entries) = fs::read_dir(memory_directory::path(runtime)) else { return Vec::new() };
    let files = entries.flatten().filter_map(|entry| {
        entry.file_name().to_str()?.parse::<usize>().ok()?;
        entry.metadata().ok().filter(|it| it.is_file() && it.len() <= FILE_BYTES_MAX)?;
        let mut bytes = Vec::new();
        File::open(entry.path()).ok()?.take(FILE_BYTES_MAX).read_to_end(&mut bytes).ok()?;
        Some(bytes)
    });
    let spec = RuntimeDirectory(runtime.to_owned()).read_spec().unwrap_or_default();
    let variables = spec.environment.iter().filter(|it| spec.secret_variables.contains(&it.0));
    variables.map(|(_, value)| value.clone().into_bytes()).chain(files).collect()
}

/// Replaces the secrets in an output with `***`. If its start `is_cut` off, it may begin with the end of one.
pub(super) fn mask(output: &[u8], is_cut: bool, secrets: &[Vec<u8>]) -> Vec<u8> {
    let mut bytes: Vec<_> = output.iter().map(Some).collect();
    for secret in secrets.iter().map(|it| it.trim_ascii()).filter(|it| it.len() >= MASKED_BYTES_MIN)
    {
        for end in 1..=output.len() {
            let head = &output[..end];
            if head.ends_with(secret) || is_cut && secret.ends_with(head) {
                bytes[end.saturating_sub(secret.len())..end].fill(None);
            }
        }
    }
    bytes.dedup_by(|one, other| one.is_none() && other.is_none());
    bytes.into_iter().flat_map(|it| it.map_or(&b"***"[..], std::slice::from_ref)).copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_overlapping_and_cut_secrets_are_masked() {
        let secrets = ["horse\n", "seven", "two\nlines", "no"].map(Vec::from);
        for (output, is_cut, expected) in [
            ("no horse, horse", false, "no ***, ***"),
            ("a horseven", false, "a ***"),
            ("two\nlines!", false, "***!"),
            ("orse failed", true, "*** failed"),
            ("orse failed", false, "orse failed"),
        ] {
            assert_eq!(mask(output.as_bytes(), is_cut, &secrets), expected.as_bytes(), "{output}");
        }
    }
}
