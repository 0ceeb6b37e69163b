//! Reads a sandbox's output file as it grows, across rotation and truncation.

use std::fs::File;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::PathBuf;

use agent_sys::file;
use agent_sys::impersonate::{Credentials, as_user_on_this_thread};
use nix::fcntl::{OFlag, openat};
use nix::sys::stat::Mode;
use serde::{Deserialize, Serialize};

const CHUNK_BYTES: u64 = 256 << 10;
/// The maximum of `rotate N`.
const ROTATED_MAX: u32 = 1000;

/// The position after the last read.
#[derive(Debug, Default, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Position {
    inode: u64,
    offset: u64,
    /// Bytes read from all files.
    pub(super) total: u64,
}

#[derive(Debug)]
pub(super) struct Tail {
    sandbox: PathBuf,
    name: &'static str,
    owner: Option<Credentials>,
    /// Kept open, so that its inode number is not reused.
    file: Option<File>,
    pub(super) position: Position,
}

impl Tail {
    pub(super) fn new(
        sandbox: PathBuf,
        name: &'static str,
        owner: Option<Credentials>,
        position: Position,
    ) -> Self {
        Self { sandbox, name, owner, file: None, position }
    }

    /// Returns the next bytes, or none if the end is reached.
    pub(super) fn read(&mut self) -> Vec<u8> {
        // The successor is found first: once it exists, the current file is complete.
        let mut successor = None;
        for generation in 0..=ROTATED_MAX {
            let Some((file, inode)) = self.open(generation) else { break };
            if inode == self.position.inode {
                self.file = Some(file);
                break;
            }
            successor = Some((file, inode));
        }
        let data = self.read_current();
        match successor {
            Some((file, inode)) if data.is_empty() => {
                self.file = Some(file);
                self.position = Position { inode, offset: 0, ..self.position };
                self.read_current()
            }
            _ => data,
        }
    }

    fn read_current(&mut self) -> Vec<u8> {
        let Some(file) = &self.file else { return Vec::new() };
        let size = file.metadata().map_or(self.position.offset, |it| it.len());
        if size < self.position.offset {
            self.position.offset = 0;
        }
        let mut data = vec![0; (size - self.position.offset).min(CHUNK_BYTES) as usize];
        let count = file.read_at(&mut data, self.position.offset).unwrap_or_default();
        data.truncate(count);
        self.position.offset += count as u64;
        self.position.total += count as u64;
        data
    }

    /// Opens a regular file as the container's user and follows no symlink, because the task controls the sandbox.
    fn open(&self, generation: u32) -> Option<(File, u64)> {
        let name = if generation == 0 {
            self.name.to_owned()
        } else {
            format!("{}.{generation}", self.name)
        };
        let sandbox = file::open(&self.sandbox).ok()?;
        let flags = OFlag::O_RDONLY
            | OFlag::O_NOFOLLOW
            | OFlag::O_NONBLOCK
            | OFlag::O_NOCTTY
            | OFlag::O_CLOEXEC;
        let open = || Ok(File::from(openat(&sandbox, name.as_str(), flags, Mode::empty())?));
        let file = as_user_on_this_thread(self.owner.as_ref(), open).ok()?;
        let metadata = file.metadata().ok()?;
        metadata.is_file().then(|| (file, metadata.ino()))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn rotated_files_are_read_in_order_after_a_restart_and_symlinks_are_not() {
        let sandbox = tempfile::tempdir().expect("a directory");
        let path = |name| sandbox.path().join(name);
        let new = |name, position| Tail::new(sandbox.path().to_owned(), name, None, position);
        let mut tail = new("stdout", Position::default());
        fs::write(path("stdout"), "a").expect("written");
        assert_eq!(tail.read(), b"a");
        fs::rename(path("stdout"), path("stdout.2")).expect("renamed");
        for (name, text) in [("stdout.2", "ab"), ("stdout.1", "c"), ("stdout", "d")] {
            fs::write(path(name), text).expect("written");
        }
        let mut tail = new("stdout", tail.position);
        assert_eq!([(); 5].map(|()| tail.read()).concat(), b"bcd");
        assert_eq!(tail.position.total, 4);
        std::os::unix::fs::symlink("stdout", path("stderr")).expect("linked");
        assert_eq!(new("stderr", Position::default()).read(), b"");
    }
}
