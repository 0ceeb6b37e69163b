//! Removes a container's secrets from the output of its checks and hooks, which status updates carry into the journal.

use std::fs::{self, File};
use std::io::Read;
use std::path::Path;

use agent_shim::memory_directory;
use agent_shim::runtime_directory::RuntimeDirectory;
use task_checks::{BODY_BYTES_MAX, Response};
use task_secrets::masking::{Truncation, mask};

use crate::storage::identity;

/// No secret is larger.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Reads a container's secret variables, its token, and the single files that it mounts from memory. The agent does not know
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
    variables
        .map(|(_, value)| value.clone().into_bytes())
        .chain(files)
        .chain(identity::token(runtime))
        .collect()
}

/// Masks the secrets in the body of a preserved response.
pub(super) fn mask_response(response: &mut Response, runtime: &Path) {
    let truncation = (response.body.len() >= BODY_BYTES_MAX).then_some(Truncation::End);
    let masked = mask(response.body.as_bytes(), truncation, &secrets_in(runtime));
    response.body = String::from_utf8_lossy(&masked).into_owned();
}
