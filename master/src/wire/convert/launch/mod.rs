//! Encodes a launch for an agent from the task's stored `TaskInfo`, without decoding that.

#[cfg(test)]
mod tests;

use prost::Message;
use prost::encoding::{
    DecodeContext, WireType, decode_key, encode_key, encode_varint, encoded_len_varint, message,
    skip_field,
};
use protocol::agents;
use statemachine::task::{Executor, Task};
use statemachine::{FrameworkId, State};

use super::task::write_executor_of;
use super::{framework, resources};

/// Field numbers of `ToAgent`, `Launch` and `TaskInfo`.
const LAUNCH: u32 = 5;
const TASK: u32 = 3;
const RESOURCES: u32 = 4;
const EXECUTOR: u32 = 5;

/// Encodes launches in one state.
pub(crate) struct LaunchEncoder<'a> {
    state: &'a State,
    /// The latest framework, with an encoded `Launch` that has only its `FrameworkInfo`.
    framework: Option<(FrameworkId, Vec<u8>)>,
    /// A buffer for the `TaskInfo`.
    info: Vec<u8>,
}

impl<'a> LaunchEncoder<'a> {
    pub(crate) fn new(state: &'a State) -> Self {
        Self { state, framework: None, info: Vec::new() }
    }

    /// Returns the `ToAgent`, or `None` if the stored fields are malformed.
    pub(crate) fn encode(&mut self, task: &Task, executor: Option<&Executor>) -> Option<Vec<u8>> {
        self.write_info(task, executor)?;
        let id = task.key.framework;
        self.framework.take_if(|(latest, _)| *latest != id);
        let (_, framework) = self.framework.get_or_insert_with(|| {
            let framework = self.state.frameworks.get(&id).map(|it| framework::write(it));
            (id, agents::Launch { framework, ..agents::Launch::default() }.encode_to_vec())
        });
        let rest = agents::Launch {
            index: task.launched.0,
            starts_executor: Some(task.starts(executor)),
            ..agents::Launch::default()
        };
        let length = rest.encoded_len() + framework.len() + field_bytes(self.info.len());
        let mut encoded = Vec::with_capacity(field_bytes(length));
        begin_field(LAUNCH, length, &mut encoded);
        rest.encode_raw(&mut encoded);
        encoded.extend_from_slice(framework);
        begin_field(TASK, self.info.len(), &mut encoded);
        encoded.extend_from_slice(&self.info);
        Some(encoded)
    }

    fn write_info(&mut self, task: &Task, executor: Option<&Executor>) -> Option<()> {
        self.info.clear();
        let mut stored = &task.payload[..];
        while !stored.is_empty() {
            let field = stored;
            let (number, wire_type) = decode_key(&mut stored).ok()?;
            skip_field(wire_type, number, &mut stored, DecodeContext::default()).ok()?;
            if ![RESOURCES, EXECUTOR].contains(&number) {
                self.info.extend_from_slice(&field[..field.len() - stored.len()]);
            }
        }
        let resources = resources::write(&task.resources, Some(&task.role));
        message::encode_repeated(RESOURCES, &resources, &mut self.info);
        if let Some(executor) = write_executor_of(task, executor) {
            message::encode(EXECUTOR, &executor, &mut self.info);
        }
        Some(())
    }
}

/// Returns the size of a length-delimited field with a number below 16.
fn field_bytes(length: usize) -> usize {
    1 + encoded_len_varint(length as u64) + length
}

fn begin_field(number: u32, length: usize, to: &mut Vec<u8>) {
    encode_key(number, WireType::LengthDelimited, to);
    encode_varint(length as u64, to);
}
