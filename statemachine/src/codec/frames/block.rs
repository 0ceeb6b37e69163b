//! A block of tasks in a framed snapshot. Tasks are stored as arrays, and refer to a table for their
//! role and resources.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::malformed;
use crate::codec::reader::Reader;
use crate::codec::{DecodeError, append};
use crate::model::task::Task;
use crate::types::id::{FrameworkId, Role, TaskKey};
use crate::types::resources::Resources;
use crate::types::status::Status;

/// A block ends with the task that reaches this size.
const BLOCK_BYTES: usize = 256 << 10;

/// The number of recent table entries that the encoder searches.
const SEARCH_DEPTH: usize = 16;

/// The collection that a block's tasks belong to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum TaskList {
    #[serde(rename = "l")]
    Live,
    #[serde(rename = "c")]
    Completed(FrameworkId),
    /// By position among the completed frameworks.
    #[serde(rename = "z")]
    OfCompletedFramework(usize),
}

/// The decoded tasks of one frame.
#[derive(Debug)]
pub struct TaskBlock {
    pub(super) list: TaskList,
    pub(super) tasks: Vec<Arc<Task>>,
}

pub(super) fn encode<'a, E>(
    list: TaskList,
    tasks: impl Iterator<Item = &'a Arc<Task>>,
    write: &mut impl FnMut(&[u8]) -> Result<(), E>,
) -> Result<(), E> {
    let (mut tasks, mut bytes) = (tasks.peekable(), Vec::new());
    while tasks.peek().is_some() {
        let mut table = Vec::new();
        bytes.clear();
        append(&mut bytes, &list);
        while let Some(task) = tasks.next_if(|_| bytes.len() < BLOCK_BYTES) {
            encode_task(task, &mut table, &mut bytes);
        }
        write(&bytes)?;
    }
    Ok(())
}

fn encode_task<'a>(task: &'a Task, table: &mut Vec<&'a Task>, bytes: &mut Vec<u8>) {
    let matches = |it: &&Task| it.role == task.role && it.resources.is_identical(&task.resources);
    let distance = table.iter().rev().take(SEARCH_DEPTH).position(matches);
    append(bytes, &distance);
    if distance.is_none() {
        append(bytes, &(&task.role, &task.resources));
        table.push(task);
    }
    append(bytes, &(task.key.framework, &task.key.task, task.agent, &task.executor, &task.payload));
    append(bytes, &(task.launched, task.launched_at, task.offer, u8::from(task.grouped)));
    append(bytes, &(task.state, task.acknowledged, &task.kill, task.completed_at, &task.pending));
    append(bytes, &task.statuses.len());
    for status in &task.statuses {
        append(bytes, status);
    }
}

impl TaskBlock {
    /// Decodes a frame other than the first. Blocks are independent of each other.
    pub fn decode(frame: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader(frame);
        let mut block = Self { list: read(&mut reader)?, tasks: Vec::new() };
        let mut table = Vec::new();
        while !reader.0.is_empty() {
            block.tasks.push(decode_task(&mut reader, &mut table)?);
        }
        Ok(block)
    }
}

fn decode_task(
    reader: &mut Reader<'_>,
    table: &mut Vec<(Role, Resources)>,
) -> Result<Arc<Task>, DecodeError> {
    let distance: Option<usize> = read(reader)?;
    if distance.is_none() {
        table.push(read(reader)?);
    }
    let entry = table.iter().nth_back(distance.unwrap_or(0)).cloned();
    let (role, resources) = entry.ok_or_else(|| malformed("has an invalid resource reference"))?;
    let (framework, task, agent, executor, payload) = read(reader)?;
    let (launched, launched_at, offer, grouped): (_, _, _, u8) = read(reader)?;
    let (state, acknowledged, kill, completed_at, pending) = read(reader)?;
    let count: usize = read(reader)?;
    let mut statuses = Vec::with_capacity(count.min(reader.0.len()));
    for _ in 0..count {
        statuses.push(Arc::new(read::<Status>(reader)?));
    }
    Ok(Arc::new(Task {
        key: TaskKey { framework, task },
        agent,
        executor,
        role,
        resources,
        state,
        statuses,
        pending,
        acknowledged,
        kill,
        launched,
        launched_at,
        completed_at,
        grouped: grouped != 0,
        offer,
        payload,
    }))
}

fn read<'a, T: Deserialize<'a>>(reader: &mut Reader<'a>) -> Result<T, DecodeError> {
    T::deserialize(reader).map_err(|error| *error)
}
