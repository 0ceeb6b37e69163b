//! Decompresses layers and archives.

use std::io::{self, BufReader, Read};

use flate2::read::MultiGzDecoder;
use liblzma::stream::{CONCATENATED, Stream};

/// The memory limit of the xz decoder, twice what its highest level needs.
const XZ_MEMORY_BYTES: u64 = 128 << 20;

/// Decompresses an archive according to its magic bytes.
pub fn decompress<'a>(mut archive: impl Read + 'a) -> io::Result<Box<dyn Read + 'a>> {
    let mut first = Vec::new();
    archive.by_ref().take(7).read_to_end(&mut first)?;
    let kind = first.clone();
    let input = BufReader::new(io::Cursor::new(first).chain(archive));
    match kind[..] {
        [0x1f, 0x8b, ..] => Ok(Box::new(MultiGzDecoder::new(input))),
        [b'B', b'Z', b'h', _, b'1', b'A', b'Y'] => {
            Ok(Box::new(bzip2::read::MultiBzDecoder::new(input)))
        }
        [0xfd, b'7', b'z', b'X', b'Z', 0, _] => {
            let stream = Stream::new_stream_decoder(XZ_MEMORY_BYTES, CONCATENATED)?;
            Ok(Box::new(liblzma::read::XzDecoder::new_stream(input, stream)))
        }
        // A zstd stream may begin with a skippable frame.
        [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => {
            Ok(Box::new(zstd::Decoder::with_buffer(input)?))
        }
        _ => Ok(Box::new(input)),
    }
}

/// Returns whether the first bytes of a file are those of gzip or zstd, which registries use.
pub(crate) fn is_compressed(start: &[u8]) -> bool {
    matches!(start, [0x1f, 0x8b, ..] | [0x28, 0xb5, 0x2f, 0xfd, ..])
}
