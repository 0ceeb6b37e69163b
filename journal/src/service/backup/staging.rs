//! Fills a directory so that an interrupted attempt cannot be mistaken for a journal or a backup.

use std::fs::{self, DirBuilder, File};
use std::io::{self, BufReader, Read};
use std::os::unix::fs::{DirBuilderExt, FileExt};
use std::path::{Path, PathBuf};

use durable_file::{Durability, sync_parent};

use super::BackupError;
use crate::storage::identity::{self, private};
use crate::types::error::OpenError;

const BLOCK_BYTES: usize = 4096;

/// A subdirectory of the destination, which may be a mount point. It is deleted on drop.
pub(super) struct StagingDir(PathBuf);

impl StagingDir {
    pub(super) fn create(destination: &Path) -> Result<Self, BackupError> {
        let failed = || OpenError::io(destination);
        DirBuilder::new().mode(0o700).recursive(true).create(destination).map_err(failed())?;
        for file in fs::read_dir(destination).map_err(failed())? {
            if file.map_err(failed())?.file_name() != "lost+found" {
                return Err(BackupError::NotEmpty(destination.to_path_buf()));
            }
        }
        let path = std::path::absolute(destination).map_err(failed())?.join("incomplete");
        DirBuilder::new().mode(0o700).create(&path).map_err(failed())?;
        Ok(Self(path))
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }

    /// Writes and syncs one file. `name` may come from the network and must be a plain file name.
    pub(super) fn add(&self, name: &Path, content: &mut dyn Read) -> io::Result<()> {
        if name.file_name() != Some(name.as_os_str()) {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "invalid file name"));
        }
        let file = private().create_new(true).open(self.0.join(name))?;
        copy_sparse(content, &file)?;
        file.sync_all()
    }

    /// Moves the files into the destination. The identity comes last, because no member starts without it.
    pub(super) fn commit(self) -> Result<(), OpenError> {
        let publish = || {
            let files = fs::read_dir(&self.0)?.collect::<io::Result<Vec<_>>>()?;
            for file in files.iter().filter(|file| file.file_name() != identity::FILE) {
                durable_file::publish(
                    &file.path(),
                    &self.0.with_file_name(file.file_name()),
                    Durability::Consistent,
                )?;
            }
            sync_parent(&self.0)?;
            durable_file::rename(
                &self.0.join(identity::FILE),
                &self.0.with_file_name(identity::FILE),
            )?;
            self.0.parent().map_or(Ok(()), sync_parent)
        };
        publish().map_err(OpenError::io(&self.0))
    }
}

impl Drop for StagingDir {
    fn drop(&mut self) {
        // A leftover is reported as a non-empty destination by the next attempt.
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Fills an empty file, leaving a hole for each block of zeros. Segments are about half holes, so a dense copy may not fit
/// on the disk that held the original.
fn copy_sparse(content: &mut dyn Read, file: &File) -> io::Result<()> {
    let mut content = BufReader::with_capacity(64 * BLOCK_BYTES, content);
    let (mut block, mut offset) = (Vec::with_capacity(BLOCK_BYTES), 0);
    while content.by_ref().take(BLOCK_BYTES as u64).read_to_end(&mut block)? > 0 {
        if block != [0; BLOCK_BYTES] {
            file.write_all_at(&block, offset)?;
        }
        offset += block.len() as u64;
        block.clear();
    }
    file.set_len(offset)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::space::allocated_bytes;

    #[test]
    fn zeros_are_restored_without_taking_disk_space() {
        for length in [4 << 20, (4 << 20) + 7] {
            let dir = tempfile::tempdir().expect("a temporary directory");
            let staging = StagingDir::create(dir.path()).expect("created");
            let mut content = vec![0; length];
            content[100_000..110_000].fill(1);
            staging.add(Path::new("file"), &mut content.as_slice()).expect("written");
            let path = staging.path().join("file");
            assert!(fs::read(&path).expect("read") == content);
            assert!(allocated_bytes(&path) < 1 << 20);
        }
    }
}
