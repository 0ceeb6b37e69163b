//! Framed snapshots, which are written without buffering the whole state and decoded in parallel.
//!
//! The first frame is the state without its tasks. Each further frame is a block of tasks, and an
//! empty frame ends the snapshot.

mod block;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::Vector;

use super::{DecodeError, LEVEL_MARKER, from_bytes, to_bytes};
use crate::model::state::State;
use crate::model::task::Task;
use crate::types::id::{AgentId, TaskKey};
use block::TaskList;

pub use block::TaskBlock;

/// The first bytes of a framed snapshot. Each frame follows its length, a little-endian `u64`.
pub const FRAMED_SNAPSHOT: [u8; 2] = [LEVEL_MARKER; 2];

impl State {
    /// Passes a framed snapshot to `write` in pieces, and stops at its first error.
    pub fn encode_framed<E>(&self, mut write: impl FnMut(&[u8]) -> Result<(), E>) -> Result<(), E> {
        write(&FRAMED_SNAPSHOT)?;
        let mut frame = |bytes: &[u8]| {
            write(&(bytes.len() as u64).to_le_bytes())?;
            write(bytes)
        };
        frame(&to_bytes(&self.without_tasks()))?;
        block::encode(TaskList::Live, self.tasks.values(), &mut frame)?;
        for (id, framework) in &self.frameworks {
            block::encode(TaskList::Completed(*id), framework.completed.iter(), &mut frame)?;
        }
        for (position, it) in self.completed_frameworks.iter().enumerate() {
            let list = TaskList::OfCompletedFramework(position);
            block::encode(list, it.framework.completed.iter(), &mut frame)?;
        }
        frame(&[])
    }

    fn without_tasks(&self) -> Self {
        let mut state = self.clone();
        state.tasks.clear();
        for id in self.agents.keys() {
            if let Some(agent) = state.agent_mut(*id) {
                agent.tasks.clear();
            }
        }
        let current = self.frameworks.keys().copied().map(TaskList::Completed);
        let completed = (0..self.completed_frameworks.len()).map(TaskList::OfCompletedFramework);
        for list in current.chain(completed) {
            if let Some(tasks) = state.completed_tasks_mut(list) {
                tasks.clear();
            }
        }
        state
    }

    fn completed_tasks_mut(&mut self, list: TaskList) -> Option<&mut Vector<Arc<Task>>> {
        let framework = match list {
            TaskList::Live => return None,
            TaskList::Completed(id) => self.frameworks.get_mut(&id)?,
            TaskList::OfCompletedFramework(position) => {
                &mut Arc::make_mut(self.completed_frameworks.get_mut(position)?).framework
            }
        };
        Some(&mut Arc::make_mut(framework).completed)
    }
}

/// Assembles a state from the frames of a snapshot.
#[derive(Debug)]
pub struct StateBuilder {
    state: State,
    agent_tasks: BTreeMap<AgentId, Vec<TaskKey>>,
}

impl StateBuilder {
    /// Decodes the first frame.
    pub fn new(frame: &[u8]) -> Result<Self, DecodeError> {
        Ok(Self { state: from_bytes(frame)?, agent_tasks: BTreeMap::new() })
    }

    /// Adds the next block. Fails if the first frame lacks the block's framework.
    pub fn add(&mut self, block: TaskBlock) -> Result<(), DecodeError> {
        if block.list == TaskList::Live {
            for task in block.tasks {
                self.agent_tasks.entry(task.agent).or_default().push(task.key.clone());
                self.state.tasks.insert(task.key.clone(), task);
            }
        } else {
            let list = self.state.completed_tasks_mut(block.list);
            list.ok_or_else(|| malformed("has tasks of an unknown framework"))?.extend(block.tasks);
        }
        Ok(())
    }

    /// Rebuilds the indexes that the snapshot omits.
    pub fn finish(mut self) -> State {
        for (id, keys) in self.agent_tasks {
            if let Some(agent) = self.state.agent_mut(id) {
                agent.tasks = keys.into_iter().collect();
            }
        }
        self.state.complete();
        self.state
    }
}

/// Decodes the bytes that follow [`FRAMED_SNAPSHOT`].
pub(super) fn decode(mut bytes: &[u8]) -> Result<State, DecodeError> {
    let mut builder = StateBuilder::new(next_frame(&mut bytes)?)?;
    loop {
        match next_frame(&mut bytes)? {
            [] => return Ok(builder.finish()),
            frame => builder.add(TaskBlock::decode(frame)?)?,
        }
    }
}

fn next_frame<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8], DecodeError> {
    let split = bytes.split_first_chunk().and_then(|(length, rest)| {
        rest.split_at_checked(u64::from_le_bytes(*length).try_into().ok()?)
    });
    let (frame, rest) = split.ok_or_else(|| malformed("is truncated"))?;
    *bytes = rest;
    Ok(frame)
}

fn malformed(problem: &str) -> DecodeError {
    DecodeError::Malformed(format!("the snapshot {problem}"))
}
