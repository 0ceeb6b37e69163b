//! Adds a task's output to the [log of its workload](task_logs).
//!
//! Relayed output is recorded as it arrives. A job without an image writes to its sandbox itself, which keeps its shim
//! reusable and lets it see a full disk, so its files are copied: once a second, and at its exit.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::time::{Duration, Instant, SystemTime};

use agent_model::sandbox_layout::executor_of;
use agent_sys::file;
use task_logs::api::Stream;
use task_logs::sandbox::UNSTORED_MARKER;
use task_logs::write::{CHUNK_BYTES, Recorder};

use crate::container::log::Log;
use crate::container::spec::Spec;

const COPY_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum size of one copy. More output is a job's result rather than its log.
const COPY_BYTES_MAX: u64 = 16 << 20;
/// The number of copied bytes that are compared to detect a rewritten file.
const COMPARED_BYTES: usize = 256;

/// How far a sandbox file was copied.
#[derive(Default)]
pub(crate) struct Progress {
    offset: u64,
    /// The bytes before the offset.
    last: Vec<u8>,
    modified: Option<SystemTime>,
}

/// Returns the recorder of a stream, if the container's output is stored.
pub(crate) fn recorder(spec: &Spec, stream: Stream) -> Option<Recorder> {
    // A nested container's spec is derived from its parent's.
    let stored = spec.stored_log.as_ref().filter(|_| spec.joined_parent.is_none())?;
    let task = running_index(spec).unwrap_or(&stored.task);
    Some(Recorder::new(stored.target.clone(), stream, task.to_owned()))
}

/// Returns the task that a slot runs now.
fn running_index(spec: &Spec) -> Option<&str> {
    executor_of(&spec.directory).filter(|_| spec.is_slot).map(|(_, task)| task)
}

/// Records what a sandbox file has gained since the last copy. The task may have replaced the file.
pub(crate) fn copy(
    spec: &Spec,
    stream: Stream,
    Progress { offset, last, modified }: &mut Progress,
    recorder: &mut Recorder,
) -> io::Result<()> {
    let path = spec.directory.join(stream.name());
    let listed = path.symlink_metadata()?;
    let previous = std::mem::replace(modified, listed.modified().ok());
    if listed.len() == *offset && (*offset == 0 || previous == *modified) {
        return Ok(());
    }
    let found = file::open(&path).map_err(io::Error::other)?;
    let path = file::proc_fd_path(&found);
    let metadata = fs::metadata(&path)?;
    if !metadata.is_file() || spec.user.as_ref().is_some_and(|it| it.user != metadata.uid()) {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    let (file, size) = (File::open(path)?, metadata.len());
    if let Some(task) = running_index(spec) {
        task.clone_into(&mut recorder.task);
    }
    // `echo > /dev/stderr` truncates the file, which may have grown past the offset again.
    let mut present = vec![0; last.len()];
    if file.read_exact_at(&mut present, *offset - last.len() as u64).is_err() || present != *last {
        recorder.flush();
        recorder.write(b"mesolith: the task truncated this stream's file, so lines may be missing; append with >>\n");
        (*offset, *last) = (0, Vec::new());
    }
    if let skipped @ 1.. = (size - *offset).saturating_sub(COPY_BYTES_MAX) {
        recorder.flush();
        recorder.write(format!("mesolith: {skipped} bytes are only in the sandbox\n").as_bytes());
        let _ = Log::open(&spec.directory, UNSTORED_MARKER, spec.user.clone(), None);
        *offset += skipped;
    }
    let mut chunk = [0; CHUNK_BYTES];
    while *offset < size
        && let count @ 1.. = file.read_at(&mut chunk, *offset)?
    {
        recorder.write(&chunk[..count]);
        *offset += count as u64;
        chunk[count.saturating_sub(COMPARED_BYTES)..count].clone_into(last);
    }
    Ok(())
}

/// Follows the files of a job whose output is not relayed.
pub(crate) struct Copier {
    streams: [(Stream, Progress, Recorder); 2],
    copied_at: Instant,
}

impl Copier {
    pub(crate) fn of(spec: &Spec) -> Option<Self> {
        let of = |stream| Some((stream, Progress::default(), recorder(spec, stream)?));
        let streams = [of(Stream::Stdout)?, of(Stream::Stderr)?];
        spec.streams.is_none().then(|| Self { streams, copied_at: Instant::now() })
    }

    pub(crate) fn next_copy(&self) -> Instant {
        self.copied_at + COPY_INTERVAL
    }

    /// Copies the new output if that is nearly due, which shares the meter's wake-ups, or if the index `has_exited`.
    pub(crate) fn update(&mut self, spec: &Spec, has_exited: bool) {
        if !has_exited && self.copied_at.elapsed() < COPY_INTERVAL / 2 {
            return;
        }
        for (stream, progress, recorder) in &mut self.streams {
            // A task that removes its file has no output.
            let _ = copy(spec, *stream, progress, recorder);
            if has_exited {
                recorder.flush();
                *progress = Progress::default();
            }
        }
        self.copied_at = Instant::now();
    }
}
