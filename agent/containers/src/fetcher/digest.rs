//! Verifies the digest in a URI fragment: `https://example.com/a.tar.gz#sha256=<64 hex digits>`.

use std::fs::File;
use std::io::{self, Read, Seek};

use ring::digest::{Context, SHA256};

use crate::download::digest_text;

const MARK: &str = "#sha256=";
const PIECE_BYTES: usize = 64 << 10;

/// A URI, and the digest that it ends with, if any.
pub(super) fn split(uri: &str) -> (&str, Option<&str>) {
    uri.split_once(MARK).map_or((uri, None), |(uri, digest)| (uri, Some(digest)))
}

/// Reads a file from its beginning, and leaves it there. The digest as `sha256:<64 digits>`.
pub(super) fn of(file: &mut File) -> io::Result<String> {
    let (mut context, mut piece) = (Context::new(&SHA256), vec![0; PIECE_BYTES]);
    file.rewind()?;
    loop {
        let count = file.read(&mut piece)?;
        if count == 0 {
            break;
        }
        context.update(piece.get(..count).unwrap_or_default());
    }
    file.rewind()?;
    Ok(digest_text(&context.finish()))
}
