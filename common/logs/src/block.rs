//! The stored form of an entry: the byte 0xFF, `TIME STREAM LENGTH TASK`, a newline, and whole lines of that length.
//!
//! No text contains that byte, so a task cannot forge a header, and a torn write loses only its own block.

use std::io::Write;
use std::time::{SystemTime, UNIX_EPOCH};

use memchr::{memchr, memchr_iter};

use crate::api::Stream;

const MARKER: u8 = 0xff;
/// Replaces the marker in a text. Both are invalid in UTF-8.
const SUBSTITUTE: u8 = 0xfe;

/// Returns the microseconds since the epoch.
pub fn now() -> u64 {
    microseconds(SystemTime::now())
}

pub(crate) fn microseconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_micros() as u64
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Block<'a> {
    pub(crate) time: u64,
    pub(crate) stream: Stream,
    pub(crate) task: &'a str,
    pub(crate) text: &'a [u8],
}

impl<'a> Block<'a> {
    pub(crate) fn encode(self, output: &mut Vec<u8>) {
        let Self { time, stream, task, text } = self;
        output.push(MARKER);
        // Writing to a vector cannot fail.
        let _ = writeln!(output, "{time} {} {} {task}", stream.name(), text.len());
        let start = output.len();
        output.extend_from_slice(text);
        for offset in memchr_iter(MARKER, text) {
            output[start + offset] = SUBSTITUTE;
        }
    }

    /// Decodes the bytes between two markers, and returns how many belong to the block.
    fn decode(bytes: &'a [u8]) -> Option<(Self, usize)> {
        let start = memchr(b'\n', bytes)? + 1;
        let mut fields = str::from_utf8(&bytes[..start - 1]).ok()?.splitn(4, ' ');
        let (time, name) = (fields.next()?.parse().ok()?, fields.next()?);
        let stream = Stream::ALL.into_iter().find(|stream| stream.name() == name)?;
        let end = start.checked_add(fields.next()?.parse().ok()?)?;
        let text = bytes.get(start..end).filter(|text| text.ends_with(b"\n"))?;
        Some((Self { time, stream, task: fields.next()?, text }, end))
    }
}

/// Iterates over the complete blocks, each with the offset of its end.
pub(crate) fn blocks(bytes: &[u8]) -> impl Iterator<Item = (Block<'_>, u64)> {
    let mut markers = memchr_iter(MARKER, bytes).peekable();
    std::iter::from_fn(move || {
        loop {
            let (start, end) = (markers.next()? + 1, markers.peek().copied());
            if let Some((block, length)) = Block::decode(&bytes[start..end.unwrap_or(bytes.len())])
            {
                return Some((block, (start + length) as u64));
            }
        }
    })
}

/// Reads the time from the first bytes of a block.
pub(crate) fn time_of(head: &[u8]) -> Option<u64> {
    str::from_utf8(head.get(1..memchr(b' ', head)?)?).ok()?.parse().ok()
}
