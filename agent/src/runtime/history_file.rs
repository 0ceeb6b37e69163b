//! Saves completed executors periodically, because compaction drops them from the checkpoint.
//!
//! Only views use them, so the file is not synced, and an unreadable one is ignored.

use std::collections::{BTreeSet, VecDeque};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use agent_core::history::{EndedExecutor, History};
use agent_core::state::State;
use agent_core::state::wire::Wire;
use durable_file::{ChangeLog, Content};
use protocol::v1::FrameworkInfo;
use rmp_serde::encode::write_named;

use super::event_loop::SharedData;

/// A [`ChangeLog`]. The snapshot and each change hold the agent id and frameworks, followed by executors, newest first.
const FILE: &str = "meta/history";
const INTERVAL: Duration = Duration::from_secs(10);
/// Older executors are omitted from a snapshot or a change beyond this size.
const BYTES_MAX: usize = 4 << 20;

/// The snapshot, or one change.
struct Part {
    agent_id: String,
    frameworks: Vec<Wire<FrameworkInfo>>,
    executors: Vec<EndedExecutor>,
}

/// Decodes the part at the start of `bytes`, and returns it with the bytes after its last intact executor.
fn decode(mut bytes: &[u8]) -> Option<(Part, &[u8])> {
    let (agent_id, frameworks) = rmp_serde::from_read(&mut bytes).ok()?;
    let (mut part, mut rest) = (Part { agent_id, frameworks, executors: Vec::new() }, bytes);
    while let Ok(executor) = rmp_serde::from_read::<_, EndedExecutor>(&mut bytes) {
        part.executors.push(executor);
        rest = bytes;
    }
    Some((part, rest))
}

/// Adds the saved entries to the history that was replayed from the checkpoint.
pub(crate) fn restore(work_dir: &Path, state: &State, mut replayed: History) -> History {
    let bytes = fs::read(work_dir.join(FILE)).unwrap_or_default();
    let Some((snapshot, rest)) = decode(&bytes) else { return replayed };
    let mut parts = vec![snapshot];
    parts.extend(durable_file::changes(rest).map_while(decode).map(|(part, _)| part));
    // The file can be ahead of the checkpoint.
    let active: BTreeSet<_> = state.executors.values().map(|it| &it.container_id).collect();
    for part in parts.into_iter().rev().filter(|part| part.agent_id == state.agent_id()) {
        let executors = part.executors.into_iter();
        let ended = executors.filter(|it| !active.contains(&it.executor.container_id));
        replayed.prepend(part.frameworks.into_iter().map(|it| it.0), ended);
    }
    replayed
}

/// Saves the history after executors have completed. Never returns.
pub(crate) async fn run(work_dir: PathBuf, data: SharedData) {
    let (mut file, mut saved) = (ChangeLog::new(work_dir.join(FILE)), None);
    loop {
        tokio::time::sleep(INTERVAL).await;
        let newest = newest(&data.read().history);
        if newest == saved {
            continue;
        }
        let mark = Mark::of(&data);
        let write = move || (file.store(mark), file);
        // Joining fails only at shutdown.
        let Ok((result, returned)) = tokio::task::spawn_blocking(write).await else { break };
        file = returned;
        match result {
            Ok(()) => saved = newest,
            Err(error) => tracing::debug!(%error, "cannot save completed executors"),
        }
    }
    std::future::pending::<()>().await;
}

fn newest(history: &History) -> Option<String> {
    history.executors.back().map(|it| it.executor.container_id.clone())
}

/// The history up to one executor. Later ones may be stored with it and again after it, which [`History::prepend`] allows.
struct Mark {
    data: SharedData,
    agent_id: String,
    frameworks: VecDeque<FrameworkInfo>,
    newest: Option<String>,
}

impl Mark {
    fn of(shared: &SharedData) -> Self {
        let data = shared.read();
        Self {
            data: shared.clone(),
            agent_id: data.state.agent_id().to_owned(),
            frameworks: data.history.frameworks.clone(),
            newest: newest(&data.history),
        }
    }

    /// Encodes a part without the oldest `known` frameworks.
    fn encode<'a>(
        &self,
        known: usize,
        executors: impl DoubleEndedIterator<Item = &'a EndedExecutor>,
    ) -> io::Result<Vec<u8>> {
        let frameworks: Vec<_> = self.frameworks.range(known..).rev().cloned().map(Wire).collect();
        let mut bytes = Vec::new();
        write_named(&mut bytes, &(&self.agent_id, frameworks)).map_err(io::Error::other)?;
        for executor in executors.rev() {
            if bytes.len() > BYTES_MAX {
                break;
            }
            write_named(&mut bytes, executor).map_err(io::Error::other)?;
        }
        Ok(bytes)
    }
}

impl Content for Mark {
    fn snapshot(&self) -> io::Result<Vec<u8>> {
        let data = self.data.read();
        self.encode(0, data.history.executors.iter())
    }

    fn change_since(&self, stored: &Self) -> io::Result<Option<Vec<u8>>> {
        let data = self.data.read();
        let executors = &data.history.executors;
        let is_stored =
            |it: &EndedExecutor| Some(&it.executor.container_id) == stored.newest.as_ref();
        let last = executors.iter().rposition(is_stored);
        let Some(last) = last.filter(|_| self.agent_id == stored.agent_id) else { return Ok(None) };
        // A framework that completes again moves to the end.
        let mut earlier = stored.frameworks.iter();
        let known = self.frameworks.iter().take_while(|it| earlier.any(|old| old == *it)).count();
        self.encode(known, executors.range(last + 1..)).map(Some)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use agent_core::state::{Executor, Identity};
    use agent_model::keys::ExecutorKey;

    use super::*;

    fn history(ids: &str) -> History {
        let mut history = History::default();
        history.executors.extend(ids.chars().map(|id| EndedExecutor {
            key: ExecutorKey { framework_id: "f".into(), executor_id: "e".into() },
            executor: Executor {
                info: Wire::default(),
                is_command: true,
                container_id: id.into(),
                tasks: BTreeSet::new(),
                is_shut_down: false,
                has_ended: true,
                containers: BTreeMap::new(),
                preempted: BTreeSet::new(),
                is_silent: false,
            },
            tasks: VecDeque::new(),
        }));
        history
    }

    fn mark(executors: &str, frameworks: &str) -> Mark {
        let mut history = history(executors);
        history.frameworks.extend(frameworks.chars().map(|id| FrameworkInfo {
            id: Some(protocol::v1::FrameworkId { value: id.into() }),
            ..FrameworkInfo::default()
        }));
        Mark::of(&SharedData::with_history(State::default(), history))
    }

    #[test]
    fn only_new_entries_are_appended() -> io::Result<()> {
        let directory = tempfile::tempdir()?;
        let (work_dir, path) = (directory.path(), directory.path().join(FILE));
        fs::create_dir(work_dir.join("meta"))?;
        let restored = || -> (String, String) {
            let History { executors, frameworks, .. } =
                restore(work_dir, &State::default(), History::default());
            let executors = executors.into_iter().map(|it| it.executor.container_id);
            (
                executors.collect(),
                frameworks.into_iter().filter_map(|it| Some(it.id?.value)).collect(),
            )
        };
        let mut file = ChangeLog::new(path.clone());
        file.store(mark("abcdefgh", "xyz"))?;
        let snapshot = fs::read(&path)?;
        assert_eq!(restored(), ("abcdefgh".into(), "xyz".into()));
        file.store(mark("abcdefghi", "xzy"))?;
        file.store(mark("abcdefghij", "xzyw"))?;
        let whole = fs::read(&path)?;
        assert!(whole.starts_with(&snapshot) && whole.len() < snapshot.len() * 3 / 2);
        assert_eq!(restored(), ("abcdefghij".into(), "xzyw".into()));
        for length in snapshot.len()..whole.len() {
            fs::write(&path, &whole[..length])?;
            assert!(["abcdefgh", "abcdefghi"].contains(&restored().0.as_str()), "{length}");
        }
        Ok(())
    }

    #[test]
    fn saved_executors_precede_replayed_ones_of_the_same_agent() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let work_dir = directory.path();
        fs::create_dir(work_dir.join("meta")).expect("created");
        let restored = |state: &State| -> String {
            let executors = restore(work_dir, state, history("cd")).executors;
            executors.into_iter().map(|it| it.executor.container_id).collect()
        };
        let mut file = ChangeLog::new(work_dir.join(FILE));
        for ids in ["a", "abc"] {
            file.store(mark(ids, "")).expect("saved");
        }
        assert_eq!(restored(&State::default()), "abcd");
        let identity = Some(Identity { cluster_id: "c".into(), agent_id: "new".into() });
        assert_eq!(restored(&State { identity, ..State::default() }), "cd");
        fs::write(work_dir.join(FILE), "corrupt").expect("written");
        assert_eq!(restored(&State::default()), "cd");
    }
}
