//! gzip content encoding of requests and responses.

use std::io::{self, Read, Write};

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use http::HeaderMap;
use http::header::ACCEPT_ENCODING;

/// Smaller responses are not compressed.
pub const MIN_BYTES: u64 = 1024;

/// A request body that cannot be decompressed.
#[derive(Debug, thiserror::Error)]
pub enum DecompressError {
    /// The body is not valid gzip.
    #[error("cannot decompress the gzip request body: {0}")]
    Invalid(#[from] io::Error),
    /// The decompressed body exceeds the limit.
    #[error("the decompressed request body is too large")]
    TooLarge,
}

/// Returns whether a request's `Accept-Encoding` allows gzip.
pub fn is_accepted(headers: &HeaderMap) -> bool {
    let header = headers.get(ACCEPT_ENCODING).and_then(|value| value.to_str().ok());
    let header = header.unwrap_or_default().to_ascii_lowercase();
    let allows = |name| {
        header.split(',').find_map(|coding| {
            let mut parts = coding.split(';').map(str::trim);
            let is_zero = |part| matches!(part, "q=0" | "q=0.0" | "q=0.00" | "q=0.000");
            (parts.next() == Some(name)).then(|| !parts.any(is_zero))
        })
    };
    allows("gzip").or_else(|| allows("*")).unwrap_or(false)
}

/// Compresses a response body.
pub fn compress(body: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::with_capacity(body.len() / 4), Compression::fast());
    // Writing to a Vec cannot fail.
    encoder.write_all(body).and_then(|()| encoder.finish()).unwrap_or_default()
}

/// Decompresses a request body, stopping as soon as it exceeds `limit` bytes.
pub fn decompress(body: &[u8], limit: usize) -> Result<Vec<u8>, DecompressError> {
    let mut output = Vec::new();
    GzDecoder::new(body).take(limit as u64 + 1).read_to_end(&mut output)?;
    if output.len() > limit { Err(DecompressError::TooLarge) } else { Ok(output) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gzip_is_used_only_if_accepted() {
        let accepts = |header: &str| {
            is_accepted(&HeaderMap::from_iter([(ACCEPT_ENCODING, header.parse().expect("valid"))]))
        };
        for header in ["gzip", "deflate, GZIP;q=0.5", "*"] {
            assert!(accepts(header), "{header}");
        }
        for header in ["gzip;q=0", "gzip; q=0.0, identity", "*, gzip;q=0", "br", "identity"] {
            assert!(!accepts(header), "{header}");
        }
        assert!(!is_accepted(&HeaderMap::new()));
    }
}
