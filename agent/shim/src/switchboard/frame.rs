//! The stream protocol between agent and shim. A frame is a type byte, a four-byte little-endian length and the
//! payload.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::container::spec::WindowSize;

/// Maximum payload of a frame.
pub const FRAME_BYTES_MAX: usize = 64 << 10;
const HEAD_BYTES: usize = 5;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Frame {
    /// Data for the program's standard input. An empty payload is the end of input.
    Input(Bytes),
    /// Data from the program's standard output.
    Output(Bytes),
    /// Data from the program's standard error.
    Error(Bytes),
    /// Sets the terminal's size.
    Resize(WindowSize),
    /// Subscribes the sender to the program's output. The shim returns it to a client that becomes the owner.
    Watch,
}

/// A frame header with an unknown type or invalid length.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid frame header {0:?}")]
pub struct BadFrame(Vec<u8>);

impl Frame {
    pub fn encode(&self, into: &mut BytesMut) {
        let size =
            |size: &WindowSize| [size.rows.to_le_bytes(), size.columns.to_le_bytes()].concat();
        let (kind, data) = match self {
            Self::Input(data) => (0, data.clone()),
            Self::Output(data) => (1, data.clone()),
            Self::Error(data) => (2, data.clone()),
            Self::Resize(window) => (3, size(window).into()),
            Self::Watch => (4, Bytes::new()),
        };
        into.put_u8(kind);
        into.put_u32_le(data.len() as u32);
        into.put_slice(&data);
    }

    /// Removes and returns the next frame, once it is complete.
    pub fn decode(from: &mut BytesMut) -> Result<Option<Self>, BadFrame> {
        let Some(mut head) = from.get(..HEAD_BYTES) else { return Ok(None) };
        let (kind, length) = (head.get_u8(), head.get_u32_le() as usize);
        let fits = match kind {
            0..=2 => length <= FRAME_BYTES_MAX,
            3 => length == 4,
            4 => length == 0,
            _ => false,
        };
        if !fits {
            return Err(BadFrame(from[..HEAD_BYTES].to_vec()));
        }
        if from.len() < HEAD_BYTES + length {
            return Ok(None);
        }
        from.advance(HEAD_BYTES);
        let mut data = from.split_to(length).freeze();
        Ok(Some(match kind {
            0 => Self::Input(data),
            1 => Self::Output(data),
            2 => Self::Error(data),
            3 => Self::Resize(WindowSize { rows: data.get_u16_le(), columns: data.get_u16_le() }),
            _ => Self::Watch,
        }))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn frame() -> impl Strategy<Value = Frame> {
        let data = proptest::collection::vec(any::<u8>(), 0..300).prop_map(Bytes::from);
        (0..5_u8, data, any::<(u16, u16)>()).prop_map(|(kind, data, (rows, columns))| match kind {
            0 => Frame::Input(data),
            1 => Frame::Output(data),
            2 => Frame::Error(data),
            3 => Frame::Resize(WindowSize { rows, columns }),
            _ => Frame::Watch,
        })
    }

    fn decode_all(buffer: &mut BytesMut) -> Vec<Frame> {
        std::iter::from_fn(|| Frame::decode(buffer).expect("a good frame")).collect()
    }

    proptest! {
        #[test]
        fn frames_round_trip_across_any_split(
            frames in proptest::collection::vec(frame(), 0..6),
            cut in any::<proptest::sample::Index>(),
        ) {
            let mut sent = BytesMut::new();
            for frame in &frames {
                frame.encode(&mut sent);
            }
            let rest = sent.split_off(cut.index(sent.len() + 1));
            let mut received = decode_all(&mut sent);
            sent.unsplit(rest);
            received.extend(decode_all(&mut sent));
            prop_assert_eq!(received, frames);
            prop_assert!(sent.is_empty());
        }

        #[test]
        fn nothing_makes_the_decoder_panic(bytes in proptest::collection::vec(any::<u8>(), 0..40)) {
            let mut buffer = BytesMut::from(&bytes[..]);
            while let Ok(Some(_)) = Frame::decode(&mut buffer) {}
        }
    }

    #[test]
    fn oversized_frames_are_rejected_from_their_header() {
        let mut head = BytesMut::from(&[0][..]);
        head.put_u32_le(FRAME_BYTES_MAX as u32 + 1);
        Frame::decode(&mut head).expect_err("too large");
    }
}
