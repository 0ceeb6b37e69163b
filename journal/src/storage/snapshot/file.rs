//! The snapshot file format: a header, hash-chained chunks and a trailer.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::header::{Header, invalid};
use crate::storage::identity::private;
use crate::types::chain::Hash;
use crate::types::machine::SnapshotSource;

/// Content bytes in one chunk, before compression.
const CHUNK_BYTES: usize = 1 << 20;
/// The maximum size of a compressed chunk. Incompressible data grows slightly.
const MAX_COMPRESSED_BYTES: usize = CHUNK_BYTES + (CHUNK_BYTES >> 8) + 64;
/// States are large and written often, and zstd's fastest level shrinks them to a fifth.
const LEVEL: i32 = 1;
/// Hash of the chain of chunk hashes before the first.
const NO_CHUNKS: Hash = Hash::START;

/// A handle on a complete snapshot, which stays readable after the file is deleted.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotFile {
    pub(crate) path: PathBuf,
    pub(crate) header: Header,
    file: Arc<File>,
}

impl SnapshotFile {
    /// Opens the snapshot at `path`; only its header is checked.
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        let header = Header::read(&mut BufReader::new(&file))?;
        Ok(Self { path: path.to_path_buf(), header, file: Arc::new(file) })
    }

    /// Returns the same open file under its new path.
    pub(crate) fn renamed(self, path: &Path) -> Self {
        Self { path: path.to_path_buf(), ..self }
    }

    /// Returns the file size.
    pub(crate) fn bytes(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    /// Returns a reader of the raw file, as it is sent to peers.
    pub(crate) fn raw(&self) -> RawReader {
        RawReader { file: self.file.clone(), at: 0 }
    }

    /// Returns a reader of the content, which verifies each chunk.
    pub(crate) fn content(&self) -> io::Result<SnapshotReader> {
        let mut from = BufReader::new(self.raw());
        let packed = Header::read(&mut from)?.packed;
        let (chunk, chain) = (Vec::new(), NO_CHUNKS);
        Ok(SnapshotReader { from, packed, chunk, at: 0, chain, ended: false })
    }

    /// Checks the hash of every chunk without decompressing it.
    pub(crate) fn verify_hashes(&self) -> io::Result<()> {
        let mut content = self.content()?;
        while !content.ended {
            content.next_stored_chunk()?;
        }
        Ok(())
    }

    /// Verifies and decompresses all chunks.
    pub(crate) fn verify(&self) -> io::Result<()> {
        io::copy(&mut self.content()?, &mut io::sink()).map(drop)
    }
}

/// Reads a shared file from its start, independently of other readers.
#[derive(Debug)]
pub(crate) struct RawReader {
    file: Arc<File>,
    at: u64,
}

impl Read for RawReader {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read_at(to, self.at)?;
        self.at += count as u64;
        Ok(count)
    }
}

/// Writes a snapshot to `path` and syncs it.
pub(crate) fn write(path: &Path, header: &Header, source: &dyn SnapshotSource) -> io::Result<()> {
    let mut to = BufWriter::new(private().truncate(true).open(path)?);
    to.write_all(&header.encode()?)?;
    let packed = header.packed;
    let mut chunks = ChunkWriter { to, packed, chunk: Vec::new(), chain: NO_CHUNKS };
    source.write(&mut chunks)?;
    chunks.finish()?.sync_all()
}

/// Writes chunks: length (u32), content, and BLAKE3 of the previous hash and the content. The trailer is length 0 and
/// the last hash again. Lengths and hashes are those of the stored bytes.
struct ChunkWriter {
    to: BufWriter<File>,
    packed: bool,
    chunk: Vec<u8>,
    chain: Hash,
}

impl ChunkWriter {
    fn write_chunk(&mut self) -> io::Result<()> {
        if self.packed {
            self.chunk = zstd::bulk::compress(&self.chunk, LEVEL)?;
        }
        let length = u32::try_from(self.chunk.len()).map_err(io::Error::other)?;
        self.chain = link(&self.chain, &self.chunk);
        self.to.write_all(&length.to_le_bytes())?;
        self.to.write_all(&self.chunk)?;
        self.to.write_all(&self.chain.0)?;
        self.chunk.clear();
        Ok(())
    }

    fn finish(mut self) -> io::Result<File> {
        if !self.chunk.is_empty() {
            self.write_chunk()?;
        }
        self.to.write_all(&0_u32.to_le_bytes())?;
        self.to.write_all(&self.chain.0)?;
        self.to.into_inner().map_err(io::IntoInnerError::into_error)
    }
}

impl Write for ChunkWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = bytes.len().min(CHUNK_BYTES - self.chunk.len());
        self.chunk.extend_from_slice(&bytes[..count]);
        if self.chunk.len() == CHUNK_BYTES {
            self.write_chunk()?;
        }
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads a snapshot's content. A corrupt or truncated file is an error, never an early end.
#[derive(Debug)]
pub struct SnapshotReader {
    from: BufReader<RawReader>,
    packed: bool,
    chunk: Vec<u8>,
    at: usize,
    chain: Hash,
    ended: bool,
}

impl SnapshotReader {
    fn next_stored_chunk(&mut self) -> io::Result<()> {
        let mut length = [0; 4];
        self.from.read_exact(&mut length)?;
        let length = u32::from_le_bytes(length) as usize;
        if length > if self.packed { MAX_COMPRESSED_BYTES } else { CHUNK_BYTES } {
            return Err(invalid("a chunk is too long"));
        }
        self.chunk.resize(length, 0);
        self.from.read_exact(&mut self.chunk)?;
        self.at = 0;
        let mut hash = [0; 32];
        self.from.read_exact(&mut hash)?;
        self.ended = length == 0;
        if !self.ended {
            self.chain = link(&self.chain, &self.chunk);
        }
        if hash != self.chain.0 {
            return Err(invalid("chunk checksum mismatch"));
        }
        Ok(())
    }

    fn next_chunk(&mut self) -> io::Result<()> {
        self.next_stored_chunk()?;
        if self.packed && !self.ended {
            self.chunk = zstd::bulk::decompress(&self.chunk, CHUNK_BYTES)?;
        }
        Ok(())
    }
}

impl Read for SnapshotReader {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        if self.at == self.chunk.len() && !self.ended {
            self.next_chunk()?;
        }
        let count = to.len().min(self.chunk.len() - self.at);
        to[..count].copy_from_slice(&self.chunk[self.at..self.at + count]);
        self.at += count;
        Ok(count)
    }
}

fn link(previous: &Hash, chunk: &[u8]) -> Hash {
    Hash(*blake3::Hasher::new().update(&previous.0).update(chunk).finalize().as_bytes())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::types::format::Mark;
    use crate::types::raft::StoredMembership;

    struct Bytes(Vec<u8>);

    impl SnapshotSource for Bytes {
        fn write(&self, to: &mut dyn Write) -> io::Result<()> {
            to.write_all(&self.0)
        }
    }

    fn write_snapshot(path: &Path, packed: bool, content: &[u8]) {
        let mark = Mark { index: 7, term: 2, hash: Hash([3; 32]) };
        let header = Header { mark, packed, membership: StoredMembership::default() };
        write(path, &header, &Bytes(content.to_vec())).expect("written");
    }

    fn check(content: &[u8]) {
        check_one(false, content);
        check_one(true, content);
    }

    fn check_one(packed: bool, content: &[u8]) {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("snapshot");
        write_snapshot(&path, packed, content);
        let snapshot = SnapshotFile::open(&path).expect("opened");
        assert_eq!(snapshot.header.mark.index, 7);
        fs::remove_file(&path).expect("removed");
        let mut read = Vec::new();
        snapshot.content().expect("still open").read_to_end(&mut read).expect("read");
        assert!(read == content, "{} bytes came back as {}", content.len(), read.len());
    }

    #[test]
    fn content_of_any_size_survives_a_round_trip() {
        check(b"");
        check(b"x");
        check(&vec![1; CHUNK_BYTES]);
        check(&vec![2; 2 * CHUNK_BYTES + 1]);
    }

    #[test]
    fn every_corrupt_or_missing_byte_is_detected() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("snapshot");
        write_snapshot(&path, true, b"state");
        let good = fs::read(&path).expect("read");
        let verify = |bytes: &[u8]| {
            fs::write(&path, bytes).expect("written");
            SnapshotFile::open(&path).and_then(|snapshot| snapshot.verify())
        };
        assert!(verify(&good).is_ok());
        for at in 0..good.len() {
            let mut bad = good.clone();
            bad[at] ^= 0x10;
            assert!(verify(&bad).is_err(), "byte {at} of {}", good.len());
            assert!(verify(&good[..at]).is_err(), "cut at {at}");
        }
    }
}
