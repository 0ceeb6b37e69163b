//! A large response as a sequence of chunks, most of which it shares with the view cache.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use flate2::{Compress, Compression, Crc, FlushCompress};
use serde::Serialize;

use super::json;

const GZIP_HEADER: &[u8] = &[0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff];
/// An empty, final deflate block.
const DEFLATE_END: &[u8] = &[3, 0];
/// Smaller chunks are not worth the setup of a compressor.
const COMPRESSED_FROM_BYTES: usize = 256;

/// Rendered bytes and, once a client has asked for gzip, their compressed form.
#[derive(Debug)]
pub(super) struct Chunk {
    pub(super) bytes: Bytes,
    deflated: OnceLock<(Bytes, Crc)>,
}

impl Chunk {
    pub(super) fn new(bytes: impl Into<Bytes>) -> Arc<Self> {
        Arc::new(Self { bytes: bytes.into(), deflated: OnceLock::new() })
    }

    /// Returns byte-aligned, non-final deflate blocks, which can be joined with those of any other chunk.
    fn deflated(&self) -> &(Bytes, Crc) {
        self.deflated.get_or_init(|| {
            let mut crc = Crc::new();
            crc.update(&self.bytes);
            if self.bytes.len() < COMPRESSED_FROM_BYTES {
                let length = self.bytes.len() as u16;
                let stored =
                    [&[0][..], &length.to_le_bytes(), &(!length).to_le_bytes(), &self.bytes];
                return (stored.concat().into(), crc);
            }
            (deflate(&self.bytes), crc)
        })
    }
}

fn deflate(input: &[u8]) -> Bytes {
    let (mut compressor, mut output) = (Compress::new(Compression::fast(), false), Vec::new());
    // The flush is complete when the output has spare capacity.
    while output.len() == output.capacity() {
        output.reserve(input.len());
        let rest = &input[compressor.total_in() as usize..];
        compressor
            .compress_vec(rest, &mut output, FlushCompress::Sync)
            .expect("the stream is open");
    }
    Bytes::copy_from_slice(&output)
}

/// A response, or a part of one.
#[derive(Debug, Default)]
pub(crate) struct Document {
    chunks: Vec<Arc<Chunk>>,
    /// Uncached bytes that follow the chunks.
    tail: Vec<u8>,
}

impl From<Vec<u8>> for Document {
    fn from(tail: Vec<u8>) -> Self {
        Self { chunks: Vec::new(), tail }
    }
}

impl From<Arc<Chunk>> for Document {
    fn from(chunk: Arc<Chunk>) -> Self {
        Self { chunks: vec![chunk], tail: Vec::new() }
    }
}

impl Document {
    pub(crate) fn json(value: &impl Serialize) -> Self {
        json::to_vec(value).into()
    }

    /// Concatenates the non-empty parts.
    pub(super) fn join(separator: &[u8], parts: impl IntoIterator<Item = Self>) -> Self {
        let mut joined = Self::default();
        for (position, part) in parts.into_iter().filter(|part| part.size() > 0).enumerate() {
            if position > 0 {
                joined.tail.extend_from_slice(separator);
            }
            joined.append(part);
        }
        joined
    }

    /// Builds a JSON array from parts that each hold any number of elements.
    pub(super) fn array(parts: impl IntoIterator<Item = Self>) -> Self {
        Self::join(b",", parts).enclose(b"[", b"]")
    }

    pub(super) fn empty_object() -> Self {
        b"{}".to_vec().into()
    }

    /// Adds a member to a JSON object. The key must not need escaping.
    pub(super) fn with(mut self, key: &'static str, value: Self) -> Self {
        self.tail.pop();
        let comma = if self.tail.ends_with(b"{") { "" } else { "," };
        self.tail.extend_from_slice(format!("{comma}\"{key}\":").as_bytes());
        self.append(value);
        self.tail.push(b'}');
        self
    }

    pub(crate) fn enclose(self, prefix: &[u8], suffix: &[u8]) -> Self {
        let mut enclosed = Self::from(prefix.to_vec());
        enclosed.append(self);
        enclosed.tail.extend_from_slice(suffix);
        enclosed
    }

    pub(super) fn append(&mut self, other: Self) {
        if !other.chunks.is_empty() {
            self.seal();
            self.chunks.extend(other.chunks);
        }
        self.tail.extend(other.tail);
    }

    /// Returns an unfinished JSON object without its closing brace. Its chunks stay the first ones of this document.
    pub(super) fn opening(&mut self) -> Self {
        self.tail.pop();
        self.seal();
        self.tail.push(b'}');
        Self { chunks: self.chunks.clone(), tail: Vec::new() }
    }

    pub(crate) fn size(&self) -> usize {
        self.chunks.iter().map(|chunk| chunk.bytes.len()).sum::<usize>() + self.tail.len()
    }

    pub(crate) fn into_chunks(mut self) -> Vec<Bytes> {
        self.seal();
        self.chunks.iter().map(|chunk| chunk.bytes.clone()).collect()
    }

    /// Returns a single gzip member. Cached chunks are compressed only once.
    pub(crate) fn into_gzip(mut self) -> Vec<Bytes> {
        self.seal();
        let (mut output, mut total) = (vec![Bytes::from_static(GZIP_HEADER)], Crc::new());
        for (bytes, crc) in self.chunks.iter().map(|chunk| chunk.deflated()) {
            output.push(bytes.clone());
            total.combine(crc);
        }
        output.push(
            [DEFLATE_END, &total.sum().to_le_bytes(), &total.amount().to_le_bytes()]
                .concat()
                .into(),
        );
        output
    }

    /// Returns the first chunks of [`Self::into_gzip`] for any document that starts with this one's chunks.
    pub(crate) fn into_gzip_prefix(self) -> Vec<Bytes> {
        let mut chunks = self.into_gzip();
        chunks.pop();
        chunks
    }

    fn seal(&mut self) {
        if !self.tail.is_empty() {
            self.chunks.push(Chunk::new(std::mem::take(&mut self.tail)));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use flate2::read::GzDecoder;

    use super::*;

    #[test]
    fn an_opening_is_a_prefix_of_the_chunks_in_both_encodings() {
        let build = || {
            let mut object = Document::from(br#"{"a":1}"#.to_vec());
            (object.opening(), object.with("b", Document::array([])))
        };
        let expected = r#"{"a":1,"b":[]}"#;
        let (opening, whole) = build();
        let (opening, whole) = (opening.into_chunks(), whole.into_chunks());
        assert_eq!(opening, [r#"{"a":1"#]);
        assert!(whole.starts_with(&opening));
        assert_eq!(whole.concat(), expected.as_bytes());

        let (opening, whole) = build();
        let (opening, whole) = (opening.into_gzip_prefix(), whole.into_gzip());
        assert!(opening.len() == 2 && whole.starts_with(&opening));
        let mut text = String::new();
        GzDecoder::new(&*whole.concat()).read_to_string(&mut text).expect("gzip");
        assert_eq!(text, expected);
    }
}
