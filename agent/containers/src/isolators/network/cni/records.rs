//! Reads, writes and locks the records of a container's attachments.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::Instant;

use durable_file::Writer;
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;

use super::attachment::Attachment;
use super::plugin::{PAUSE, PLUGIN_TIMEOUT};

pub(super) fn persist(directory: &Path, attachment: &Attachment) -> Result<(), String> {
    let file = directory.join(format!("{}.json", attachment.interface));
    serde_json::to_vec(attachment)
        .map_err(io::Error::other)
        .and_then(|text| Writer::volatile().replace(&file, &text))
        .map_err(|error| format!("cannot write {}: {error}", file.display()))
}

/// Waits until no plugin runs for a container, including one that a killed agent started.
pub(super) fn lock(directory: &Path) -> Result<File, String> {
    let path = directory.join("lock");
    let cannot = |error: io::Error| format!("cannot lock {}: {error}", path.display());
    let mut options = File::options();
    // Other users must not be able to lock it.
    let file =
        options.read(true).append(true).create(true).mode(0o600).open(&path).map_err(cannot)?;
    let started = Instant::now();
    while let Err(error) = flock(&file, FlockOperation::NonBlockingLockExclusive) {
        if error != Errno::WOULDBLOCK {
            return Err(cannot(error.into()));
        }
        if started.elapsed() > PLUGIN_TIMEOUT {
            tracing::warn!(directory = %directory.display(), "a CNI plugin started by a previous agent process is still running");
            break;
        }
        std::thread::sleep(PAUSE);
    }
    Ok(file)
}

/// Reads the attachment records in interface order. An unreadable record was never applied.
pub(super) fn attachments(directory: &Path) -> Vec<Attachment> {
    let mut files: Vec<_> =
        fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    files.retain(|file| file.extension().is_some_and(|kind| kind == "json"));
    files.sort_unstable();
    let texts = files.iter().filter_map(|file| fs::read(file).ok());
    texts.filter_map(|text| serde_json::from_slice(&text).ok()).collect()
}
