//! Verifies the digest in a URI fragment: `https://example.com/a.tar.gz#sha256=<64 hex digits>`.

use std::fs::File;
use std::io::{self, Read, Seek};

use ring::digest::{Context, SHA256};

use crate::download::digest_text;

const FRAGMENT_PREFIX: &str = "#sha256=";
const CHUNK_BYTES: usize = 64 << 10;

/// Splits a URI from its digest fragment, if it has one.
pub(super) fn split(uri: &str) -> (&str, Option<&str>) {
    uri.split_once(FRAGMENT_PREFIX).map_or((uri, None), |(uri, digest)| (uri, Some(digest)))
}

/// Returns a file's digest as `sha256:<hex>`, and rewinds the file.
pub(super) fn of(file: &mut File) -> io::Result<String> {
    let (mut context, mut chunk) = (Context::new(&SHA256), vec![0; CHUNK_BYTES]);
    file.rewind()?;
    loop {
        let count = file.read(&mut chunk)?;
        if count == 0 {
            break;
        }
        context.update(chunk.get(..count).unwrap_or_default());
    }
    file.rewind()?;
    Ok(digest_text(&context.finish()))
}
