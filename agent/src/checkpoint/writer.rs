//! The checkpoint's writer thread, which groups batches into commits.

use std::sync::mpsc::Receiver;
use std::thread;
use std::time::{Duration, Instant};

use agent_core::state::event::Event;
use tokio::sync::mpsc;

use super::files::Files;
use super::log::CheckpointError;

/// While executors stream updates, a commit waits until no batch has arrived for this long.
const STREAM_GAP: Duration = Duration::from_millis(3);
/// Maximum time for which such a commit collects batches.
const STREAM_DELAY_MAX: Duration = Duration::from_millis(20);

/// The pause after a commit of several batches on an agent with many tasks.
const BUSY_PAUSE: Duration = Duration::from_millis(4);

/// Events that become durable together.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) number: u64,
    pub(super) events: Vec<Event>,
    /// Whether it has updates whose executor is not waiting for the commit.
    pub(super) has_pending: bool,
    /// Whether the agent has enough tasks to keep the CPUs busy while a commit is delayed.
    pub(super) has_many_tasks: bool,
}

/// Commits batches and reports the last number of each commit, until a channel closes or a write fails.
pub(super) fn run(
    mut files: Files,
    batches: &Receiver<Batch>,
    results: &mpsc::Sender<Result<u64, CheckpointError>>,
) {
    let mut group = Vec::new();
    loop {
        if group.is_empty() {
            group.extend(batches.recv());
        }
        group.extend(batches.try_iter());
        let Some(number) = group.last().map(|batch| batch.number) else { return };
        let is_streaming = group.iter().filter(|batch| batch.has_pending).count() > 1;
        let is_busy = group.len() > 1 && group.iter().any(|batch| batch.has_many_tasks);
        let events: Vec<Event> = group.drain(..).flat_map(|batch| batch.events).collect();
        let result = files.write(&events).map(|()| number);
        let has_failed = result.is_err();
        if results.blocking_send(result).is_err() || has_failed {
            return;
        }
        if is_streaming {
            collect_stream(batches, &mut group);
        } else if is_busy {
            thread::sleep(BUSY_PAUSE);
        }
    }
}

/// Polls instead of blocking, so that a batch does not wake this thread.
fn collect_stream(batches: &Receiver<Batch>, group: &mut Vec<Batch>) {
    let started = Instant::now();
    while started.elapsed() + STREAM_GAP <= STREAM_DELAY_MAX {
        thread::sleep(STREAM_GAP);
        let before = group.len();
        group.extend(batches.try_iter());
        if group.len() == before {
            return;
        }
    }
}
