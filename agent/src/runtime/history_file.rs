//! Saves completed executors periodically, because compaction drops them from the checkpoint.
//!
//! Only views use them, so the file is not synced, and an unreadable one is ignored.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use agent_core::history::{EndedExecutor, History};
use agent_core::state::State;
use agent_core::state::wire::Wire;
use durable_file::Writer;
use protocol::v1::FrameworkInfo;
use rmp_serde::encode::write_named;

use super::event_loop::{AgentData, SharedData};

/// Holds the agent id and the frameworks, followed by the executors, newest first.
const FILE: &str = "meta/history";
const INTERVAL: Duration = Duration::from_secs(10);
/// Older executors are omitted beyond this size.
const BYTES_MAX: usize = 4 << 20;

/// Adds the saved entries to the history that was replayed from the checkpoint.
pub(crate) fn restore(work_dir: &Path, state: &State, mut replayed: History) -> History {
    let bytes = fs::read(work_dir.join(FILE)).unwrap_or_default();
    let mut rest = bytes.as_slice();
    let header = rmp_serde::from_read::<_, (String, Vec<Wire<FrameworkInfo>>)>(&mut rest);
    if let Some((_, frameworks)) = header.ok().filter(|(id, _)| id == state.agent_id()) {
        // The file can be ahead of the checkpoint.
        let active: BTreeSet<_> = state.executors.values().map(|it| &it.container_id).collect();
        let executors = std::iter::from_fn(|| rmp_serde::from_read(&mut rest).ok())
            .filter(|it: &EndedExecutor| !active.contains(&it.executor.container_id));
        replayed.prepend(frameworks.into_iter().map(|it| it.0), executors);
    }
    replayed
}

/// Saves the history after executors have completed. Never returns.
pub(crate) async fn run(work_dir: PathBuf, data: SharedData) {
    let mut saved = None;
    loop {
        tokio::time::sleep(INTERVAL).await;
        let newest =
            data.read().history.executors.back().map(|it| it.executor.container_id.clone());
        if newest == saved {
            continue;
        }
        let (work_dir, data) = (work_dir.clone(), data.clone());
        match tokio::task::spawn_blocking(move || save(&work_dir, &data)).await {
            Ok(Err(error)) => tracing::debug!(%error, "cannot save completed executors"),
            _ => saved = newest,
        }
    }
}

fn save(work_dir: &Path, data: &SharedData) -> io::Result<()> {
    let bytes = encode(&data.read()).map_err(io::Error::other)?;
    Writer::volatile().private().replace(&work_dir.join(FILE), &bytes)
}

fn encode(data: &AgentData) -> Result<Vec<u8>, rmp_serde::encode::Error> {
    let frameworks: Vec<_> = data.history.frameworks.iter().rev().cloned().map(Wire).collect();
    let mut bytes = Vec::new();
    write_named(&mut bytes, &(data.state.agent_id(), frameworks))?;
    for executor in data.history.executors.iter().rev() {
        if bytes.len() > BYTES_MAX {
            break;
        }
        write_named(&mut bytes, executor)?;
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, VecDeque};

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

    #[test]
    fn saved_executors_precede_replayed_ones_of_the_same_agent() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let work_dir = directory.path();
        fs::create_dir(work_dir.join("meta")).expect("created");
        let restored = |state: &State| -> String {
            let executors = restore(work_dir, state, history("cd")).executors;
            executors.into_iter().map(|it| it.executor.container_id).collect()
        };
        save(work_dir, &SharedData::with_history(State::default(), history("abc"))).expect("saved");
        assert_eq!(restored(&State::default()), "abcd");
        let identity = Some(Identity { cluster_id: "c".into(), agent_id: "new".into() });
        assert_eq!(restored(&State { identity, ..State::default() }), "cd");
        fs::write(work_dir.join(FILE), "corrupt").expect("written");
        assert_eq!(restored(&State::default()), "cd");
    }
}
