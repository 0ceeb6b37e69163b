//! Adds a task's output to the [log of its workload](task_logs), as the shim relays it.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;

use agent_model::sandbox_layout::executor_of;
use agent_sys::file;
use task_logs::api::Stream;
use task_logs::write::{CHUNK_BYTES, Recorder};

use crate::container::spec::Spec;

/// The maximum size of the agent's messages about a launch that are recorded.
const MESSAGES_BYTES_MAX: u64 = 1 << 20;

/// Returns the recorder of a stream, if the container's output is stored.
pub(crate) fn recorder(spec: &Spec, stream: Stream) -> Option<Recorder> {
    // A nested container's spec is derived from its parent's.
    let stored = spec.stored_log.as_ref().filter(|_| spec.joined_parent.is_none())?;
    let task = running_index(spec).unwrap_or(&stored.task);
    let mut recorder = Recorder::new(stored.target.clone(), stream, task.to_owned());
    let _ = record_launch_messages(spec, stream, &mut recorder);
    Some(recorder)
}

/// Returns the task that a slot runs now.
fn running_index(spec: &Spec) -> Option<&str> {
    executor_of(&spec.directory).filter(|_| spec.is_slot).map(|(_, task)| task)
}

/// Records what the agent has written to a sandbox file before the start. A fetched archive may have replaced the file.
fn record_launch_messages(spec: &Spec, stream: Stream, recorder: &mut Recorder) -> io::Result<()> {
    let path = spec.directory.join(stream.name());
    if path.symlink_metadata()?.len() == 0 {
        return Ok(());
    }
    let found = file::open(&path).map_err(io::Error::other)?;
    let path = file::proc_fd_path(&found);
    let metadata = fs::metadata(&path)?;
    if !metadata.is_file() || spec.user.as_ref().is_some_and(|it| it.user != metadata.uid()) {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    let mut messages = Vec::new();
    File::open(path)?.take(MESSAGES_BYTES_MAX).read_to_end(&mut messages)?;
    for chunk in messages.chunks(CHUNK_BYTES) {
        recorder.write(chunk);
    }
    Ok(())
}
