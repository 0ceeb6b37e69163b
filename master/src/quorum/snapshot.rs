//! Streams the state to and from a snapshot.

use std::io::{self, Read, Write};
use std::sync::mpsc::{self, Receiver};
use std::thread;

use statemachine::{DecodeError, FRAMED_SNAPSHOT, State, StateBuilder, TaskBlock};

/// More decoders would only wait for the thread that indexes their tasks.
const DECODERS_MAX: usize = 4;
/// A smaller snapshot is decoded without starting threads.
const PARALLEL_FROM_BYTES: usize = 1 << 20;
const QUEUED_FRAMES: usize = 8;
/// Limits the allocation for a frame whose content has not been read yet.
const PREALLOCATED_BYTES_MAX: u64 = 1 << 20;

/// Writes a framed snapshot.
pub(super) fn write(state: &State, to: &mut dyn Write) -> io::Result<()> {
    state.encode_framed(|bytes| to.write_all(bytes))
}

/// Reads a snapshot of any format, and the scheduler's state that follows its frames.
pub(super) fn read(from: &mut dyn Read) -> io::Result<(State, scheduler_core::State)> {
    let mut bytes = vec![0; FRAMED_SNAPSHOT.len()];
    from.read_exact(&mut bytes)?;
    if bytes == FRAMED_SNAPSHOT {
        let state = read_frames(from)?;
        // Reading to the end verifies the file's trailer.
        let mut rest = Vec::new();
        from.read_to_end(&mut rest)?;
        return Ok((state, scheduler::stored::state(&rest).map_err(io::Error::other)?));
    }
    from.read_to_end(&mut bytes)?;
    Ok((State::decode(&bytes).map_err(io::Error::other)?, scheduler_core::State::default()))
}

fn read_frames(from: &mut dyn Read) -> io::Result<State> {
    let mut builder = StateBuilder::new(&read_frame(from)?).map_err(io::Error::other)?;
    let mut bytes = 0;
    while bytes < PARALLEL_FROM_BYTES {
        let frame = read_frame(from)?;
        if frame.is_empty() {
            return Ok(builder.finish());
        }
        TaskBlock::decode(&frame).and_then(|block| builder.add(block)).map_err(io::Error::other)?;
        bytes += frame.len();
    }
    read_in_parallel(builder, from)
}

/// Distributes frames to decoder threads round-robin. Another thread collects them in the same order.
fn read_in_parallel(builder: StateBuilder, from: &mut dyn Read) -> io::Result<State> {
    let decoders = thread::available_parallelism().map_or(1, usize::from).min(DECODERS_MAX);
    thread::scope(|scope| {
        let (mut inputs, mut outputs) = (Vec::new(), Vec::new());
        for _ in 0..decoders {
            let (input, frames) = mpsc::sync_channel::<Vec<u8>>(QUEUED_FRAMES);
            let (blocks, output) = mpsc::channel();
            thread::Builder::new().spawn_scoped(scope, move || {
                frames.iter().try_for_each(|frame| blocks.send(TaskBlock::decode(&frame)))
            })?;
            inputs.push(input);
            outputs.push(output);
        }
        let builder =
            thread::Builder::new().spawn_scoped(scope, move || build(builder, &outputs))?;
        for input in inputs.iter().cycle() {
            let frame = read_frame(from)?;
            // A channel closes early only after an error, which the builder returns.
            if frame.is_empty() || input.send(frame).is_err() {
                break;
            }
        }
        drop(inputs);
        let state = builder.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        state.map_err(io::Error::other)
    })
}

fn build(
    mut builder: StateBuilder,
    decoders: &[Receiver<Result<TaskBlock, DecodeError>>],
) -> Result<State, DecodeError> {
    for block in decoders.iter().cycle().map_while(|decoder| decoder.recv().ok()) {
        builder.add(block?)?;
    }
    Ok(builder.finish())
}

fn read_frame(from: &mut dyn Read) -> io::Result<Vec<u8>> {
    let mut length = [0; 8];
    from.read_exact(&mut length)?;
    let length = u64::from_le_bytes(length);
    let mut frame = Vec::with_capacity(length.min(PREALLOCATED_BYTES_MAX) as usize);
    if from.take(length).read_to_end(&mut frame)? as u64 != length {
        return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the snapshot is truncated"));
    }
    Ok(frame)
}

#[cfg(test)]
mod tests {
    use statemachine::framework::Teardown;
    use statemachine::offer::Operation;
    use statemachine::testing::{World, command_task};

    use super::*;

    #[test]
    fn both_formats_are_read_and_truncation_is_detected() {
        let mut world = World::new();
        let (agent, framework) = (world.agent("cpus:20;mem:640"), world.framework(&["a"]));
        world.allocate();
        let tasks = (0..20).map(|number| {
            let mut task = command_task(&format!("t{number}"), agent, "cpus:1;mem:32");
            task.payload = vec![number; 150_000].into();
            task
        });
        world.accept(framework, &world.offers(framework), vec![Operation::Launch(tasks.collect())]);
        world.must(Teardown { framework });
        let mut framed = Vec::new();
        write(&world.state, &mut framed).expect("written");
        assert!(framed.starts_with(&FRAMED_SNAPSHOT));
        for bytes in [framed, world.state.encode()] {
            assert_eq!(read(&mut &bytes[..]).expect("valid").0, world.state);
            for length in [20, bytes.len() / 2, bytes.len() - 8] {
                assert!(read(&mut &bytes[..length]).is_err());
            }
        }
    }
}
