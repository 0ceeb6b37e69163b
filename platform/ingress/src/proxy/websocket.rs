//! Follows the frames that an instance sends on a WebSocket, so that the proxy can close it between two of them.

/// A Close frame with the status 1001, "going away".
const GOING_AWAY: [u8; 4] = [0x88, 2, 0x03, 0xe9];
const OPCODE_CLOSE: u8 = 8;

/// The position in a stream of frames.
#[derive(Debug, Default)]
pub(super) struct Frames {
    /// The received part of the next header.
    header: Vec<u8>,
    /// The bytes that the current frame's payload lacks.
    missing: u64,
    has_closed: bool,
}

impl Frames {
    /// Advances over the next bytes of the stream.
    pub(super) fn observe(&mut self, mut bytes: &[u8]) {
        while let [first, rest @ ..] = bytes {
            if self.missing > 0 {
                let length = self.missing.min(bytes.len() as u64);
                (self.missing, bytes) = (self.missing - length, &bytes[length as usize..]);
                continue;
            }
            self.header.push(*first);
            bytes = rest;
            if let Some(length) = payload_length(&self.header) {
                self.has_closed |= self.header[0] & 0x0f == OPCODE_CLOSE;
                self.missing = length;
                self.header.clear();
            }
        }
    }

    /// Returns a Close frame, unless the stream has one, or has ended within a frame.
    pub(super) fn farewell(&self) -> &'static [u8] {
        if self.header.is_empty() && self.missing == 0 && !self.has_closed {
            &GOING_AWAY
        } else {
            &[]
        }
    }
}

/// Returns the length of a frame's payload, once its header is complete.
fn payload_length(header: &[u8]) -> Option<u64> {
    let [_, second, rest @ ..] = header else { return None };
    let (short, mask_bytes) = (second & 0x7f, usize::from(second >> 7) * 4);
    let length_bytes = match short {
        126 => 2,
        127 => 8,
        _ => return (rest.len() == mask_bytes).then_some(short.into()),
    };
    let length = || rest[..length_bytes].iter().fold(0, |sum, it| (sum << 8) | u64::from(*it));
    (rest.len() == length_bytes + mask_bytes).then(length)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_close_frame_is_added_only_between_frames() {
        let frame = |header: &[u8], length: usize| [header, &vec![0x88; length]].concat();
        let stream = [
            frame(&[0x81, 0], 0),
            frame(&[0x01, 125], 125),
            frame(&[0x89, 0x81, 1, 2, 3, 4], 1),
            frame(&[0x00, 126, 1, 0], 256),
            frame(&[0x80, 127, 0, 0, 0, 0, 0, 1, 0, 1], 65_537),
        ];
        for step in [1, 3, 100_000] {
            let mut frames = Frames::default();
            for chunks in stream.iter().map(|it| it.chunks(step)) {
                assert_eq!(frames.farewell(), GOING_AWAY);
                let count = chunks.len();
                for (index, chunk) in chunks.enumerate() {
                    frames.observe(chunk);
                    assert_eq!(frames.farewell().is_empty(), index + 1 < count);
                }
            }
            frames.observe(&stream.concat());
            assert_eq!(frames.farewell(), GOING_AWAY);
            frames.observe(&[0x88, 0]);
            assert!(frames.farewell().is_empty());
        }
    }
}
