//! Replaces a file's content atomically.

use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use crate::steps::{Durability, draft_of};

/// The settings of a write. By default the umask decides the mode, and the draft is the file's name with `.tmp` appended.
#[derive(Debug, Clone, Copy)]
#[must_use]
pub struct Writer<'a> {
    durability: Durability,
    mode: u32,
    draft: DraftName<'a>,
}

#[derive(Debug, Clone, Copy)]
enum DraftName<'a> {
    Suffix,
    Random,
    Path(&'a Path),
}

impl<'a> Writer<'a> {
    pub fn new(durability: Durability) -> Self {
        Self { durability, mode: 0o666, draft: DraftName::Suffix }
    }

    pub fn durable() -> Self {
        Self::new(Durability::Durable)
    }

    pub fn volatile() -> Self {
        Self::new(Durability::Volatile)
    }

    /// Gives the file the mode 0600 from its creation on.
    pub fn private(self) -> Self {
        Self { mode: 0o600, ..self }
    }

    /// Allows concurrent writes of one file. Each draft has a random name, so no later write removes one that a crash leaves.
    pub fn concurrent(self) -> Self {
        Self { draft: DraftName::Random, ..self }
    }

    /// Sets the draft's path, which must be on the file's filesystem.
    pub fn draft(self, path: &'a Path) -> Self {
        Self { draft: DraftName::Path(path), ..self }
    }

    /// Creates or replaces a file. A symlink at its path or at the draft's is replaced and not followed. A failure leaves no draft.
    pub fn replace(self, path: &Path, content: &[u8]) -> io::Result<()> {
        let draft = self.write_draft(path, content)?;
        fs::rename(&draft, path).inspect_err(|_| drop(fs::remove_file(&draft)))?;
        self.durability.sync_name(path)
    }

    pub(crate) fn write_draft(self, path: &Path, content: &[u8]) -> io::Result<PathBuf> {
        let draft = match self.draft {
            DraftName::Suffix => draft_of(path),
            DraftName::Random => {
                let random = RandomState::new().hash_one(std::process::id());
                path.with_file_name(format!(".{random:016x}.tmp"))
            }
            DraftName::Path(draft) => draft.to_owned(),
        };
        let create = || File::options().write(true).create_new(true).mode(self.mode).open(&draft);
        let mut file = match create() {
            // A leftover is not reused, because it has its own mode and may be a link.
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                fs::remove_file(&draft).and_then(|()| create())
            }
            created => created,
        }?;
        let written = file.write_all(content).and_then(|()| self.durability.sync_content(&file));
        written.inspect_err(|_| drop(fs::remove_file(&draft)))?;
        Ok(draft)
    }
}
