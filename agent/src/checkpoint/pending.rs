//! Holds executors' status updates until the checkpoint has committed them.
//!
//! The file is written but never synced, so it survives any crash that an executor survives. An update that is in it can
//! get its HTTP response; the ACKNOWLEDGED event still waits for the commit. See
//! `docs/internals/decisions/agents.md#executor-updates`.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use agent_core::state::event::Event;
use agent_core::state::{Executor, State};
use agent_model::keys::{ExecutorKey, TaskKey};
use durable_file::record;
use protocol::v1::task_status::Source;

/// Beyond this size, responses wait for the commit until the file can be emptied.
const BYTES_MAX: usize = 4 << 20;

/// A sequence of [records](record), each with `MessagePack` of a batch's first checkpoint key and its updates.
#[derive(Debug)]
pub(super) struct PendingUpdates {
    file: File,
    bytes: usize,
    /// The last batch whose updates could not be written.
    missed: Option<u64>,
}

impl PendingUpdates {
    /// Opens the file, and returns the updates of batches at or after the key `next`.
    pub(super) fn open(checkpoint: &Path, next: u64) -> io::Result<(Self, Vec<Event>)> {
        let path = checkpoint.with_extension("pending");
        let mut file =
            File::options().read(true).append(true).create(true).mode(0o600).open(path)?;
        let mut content = Vec::new();
        file.read_to_end(&mut content)?;
        let records = record::bodies(&content)
            .map_while(|body| rmp_serde::from_slice::<(u64, Vec<Event>)>(body).ok());
        let events = records.filter(|(key, _)| *key >= next).flat_map(|(_, events)| events);
        Ok((Self { file, bytes: content.len(), missed: None }, events.collect()))
    }

    /// Empties the file. All of its updates must be committed.
    pub(super) fn clear(&mut self) -> io::Result<()> {
        self.file.set_len(0)?;
        (self.bytes, self.missed) = (0, None);
        Ok(())
    }

    /// Writes the custom executors' updates among `events`. Returns whether it wrote any.
    pub(super) fn append(&mut self, batch: u64, key: u64, events: &[Event], state: &State) -> bool {
        let updates: Vec<_> = events.iter().filter(|it| is_from_executor(it, state)).collect();
        if updates.is_empty() {
            return false;
        }
        // After one miss nothing more is written, because a replay must not skip an update.
        if self.missed.is_some() || self.bytes > BYTES_MAX || self.write(key, &updates).is_err() {
            self.missed = Some(batch);
        }
        self.is_complete()
    }

    /// Notes that all batches up to `batch` are committed.
    pub(super) fn committed(&mut self, batch: u64) {
        if self.missed.is_some_and(|missed| missed <= batch) {
            // On failure, responses keep waiting for commits.
            let _ = self.clear();
        }
    }

    /// Returns whether every uncommitted update is in the file.
    pub(super) fn is_complete(&self) -> bool {
        self.missed.is_none()
    }

    fn write(&mut self, key: u64, updates: &[&Event]) -> io::Result<()> {
        let body = rmp_serde::to_vec_named(&(key, updates)).map_err(io::Error::other)?;
        let record = record::encode(&body);
        self.bytes += record.len();
        self.file.write_all(&record)
    }
}

/// Checks whether a recovered update still has to be stored.
pub(super) fn is_missing(event: &Event, state: &State) -> bool {
    let Event::UpdateStored { framework_id, status } = event else { return false };
    let task = state.tasks.get(&TaskKey::of(framework_id, status));
    task.is_some_and(|task| !task.is_terminal() && !task.has_update(status.uuid()))
}

fn is_from_executor(event: &Event, state: &State) -> bool {
    let Event::UpdateStored { framework_id, status } = event else { return false };
    let Some(id) = &status.executor_id else { return false };
    let key = ExecutorKey { framework_id: framework_id.clone(), executor_id: id.value.clone() };
    status.source() == Source::Executor
        && state.executors.get(&key).is_some_and(Executor::is_custom)
}

#[cfg(test)]
mod tests {
    use agent_core::state::apply::apply;
    use agent_core::state::event::TaskLaunched;
    use agent_core::state::wire::Wire;
    use protocol::v1::{self, TaskState};

    use super::*;
    use crate::checkpoint::files::make;
    use crate::checkpoint::log::Log;

    fn launched() -> (Event, State) {
        let event = Event::TaskLaunched(Box::new(TaskLaunched {
            index: 1,
            framework: Wire::default(),
            task: Wire::default(),
            executor: Wire::default(),
            is_command: false,
            container_id: "c".to_owned(),
        }));
        let mut state = State::default();
        apply(&mut state, &event);
        (event, state)
    }

    fn update(state: TaskState, bytes: usize) -> [Event; 1] {
        let status = v1::TaskStatus {
            state: state.into(),
            source: Some(Source::Executor.into()),
            executor_id: Some("".into()),
            uuid: Some(vec![state as u8; 16]),
            data: Some(vec![0; bytes]),
            ..v1::TaskStatus::default()
        };
        [Event::UpdateStored { framework_id: String::new(), status: Wire(status) }]
    }

    #[test]
    fn uncommitted_updates_are_recovered_up_to_a_torn_record()
    -> Result<(), Box<dyn std::error::Error>> {
        let (directory, (launch, state)) = (tempfile::tempdir()?, launched());
        let path = directory.path().join("agent.redb");
        make(&path, &[launch])?;
        let (mut pending, _) = PendingUpdates::open(&path, 1)?;
        let states = [
            TaskState::TaskStarting,
            TaskState::TaskRunning,
            TaskState::TaskRunning,
            TaskState::TaskFinished,
        ];
        for (key, reported) in (0..).zip(states) {
            assert!(pending.append(key, key, &update(reported, 0), &state));
        }
        pending.file.set_len(pending.bytes as u64 - 1)?;
        let (_log, recovered) = Log::open(&path)?;
        let task = recovered.tasks.values().next().expect("the task");
        assert_eq!((task.state(), task.unacknowledged.len()), (TaskState::TaskRunning, 1));
        let copy = directory.path().join("copy.redb");
        std::fs::copy(&path, &copy)?;
        assert_eq!(Log::open(&copy)?.1, recovered, "recovery committed the update");
        Ok(())
    }

    #[test]
    fn a_full_file_is_reused_only_after_the_last_missed_batch_commits() -> io::Result<()> {
        let (directory, (_, state)) = (tempfile::tempdir()?, launched());
        let (mut pending, _) = PendingUpdates::open(&directory.path().join("agent.redb"), 0)?;
        let large = update(TaskState::TaskRunning, BYTES_MAX);
        assert_eq!(
            [1, 2, 3].map(|batch| pending.append(batch, batch, &large, &state)),
            [true, false, false]
        );
        pending.committed(2);
        assert!(!pending.is_complete());
        pending.committed(3);
        assert!(pending.append(4, 4, &large, &state));
        Ok(())
    }
}
