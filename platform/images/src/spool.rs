//! A temporary file that several readers can open by its path.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::path::PathBuf;

use tempfile::{NamedTempFile, TempPath};

#[derive(Debug)]
pub(crate) struct Spool {
    pub(crate) file: File,
    /// `None` on Linux, which can reopen an unlinked file, so that a killed process leaves nothing behind.
    name: Option<TempPath>,
}

impl Spool {
    pub(crate) fn create() -> io::Result<Self> {
        let (file, name) = NamedTempFile::new()?.into_parts();
        Ok(Self { file, name: cfg!(not(target_os = "linux")).then_some(name) })
    }

    pub(crate) fn path(&self) -> PathBuf {
        match &self.name {
            Some(name) => name.to_path_buf(),
            None => format!("/proc/self/fd/{}", self.file.as_raw_fd()).into(),
        }
    }
}
