//! Serves the sandbox of an index from the [archive](output_archive) that has replaced it.

use std::fs::File;
use std::io::Write;
use std::path::{Component, Path, PathBuf};
use std::time::Duration;

use agent_shim::output_archive::{self, Header, OUTPUTS};
use nix::sys::memfd::{MFdFlags, memfd_create};
use protocol::files::{self, FileError};
use protocol::v1;

/// A path in a sandbox whose task has no directory.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Vacated {
    /// The missing directory.
    pub(super) task: PathBuf,
    archive: PathBuf,
    index: u32,
    /// The file's position among the outputs, or `None` for the sandbox itself.
    output: Option<usize>,
}

/// An archived sandbox, or one of its files.
pub(super) struct Archived {
    pub(super) header: Header,
    contents: [Vec<u8>; 2],
    output: Option<usize>,
}

impl Vacated {
    /// Returns `None` if the task has a directory, or no archive could have the path.
    pub(super) fn of(work_dir: &Path, path: &Path) -> Option<Self> {
        let parts = path.strip_prefix(work_dir).ok()?.components().map(|part| match part {
            Component::Normal(name) => name.to_str(),
            _ => None,
        });
        let parts = parts.collect::<Option<Vec<&str>>>()?;
        let (sandbox, rest) = parts.split_at_checked(8)?;
        let ["slaves", _, "frameworks", _, "executors", task, "runs", _] = *sandbox else {
            return None;
        };
        let output = match *rest {
            [] => None,
            [name] => Some(OUTPUTS.iter().position(|output| *output == name)?),
            _ => return None,
        };
        let executors = work_dir.join(sandbox[..5].join("/"));
        let (archive, index) = output_archive::locate(&executors, task)?;
        let task = executors.join(task);
        task.symlink_metadata().is_err().then_some(Self { task, archive, index, output })
    }

    pub(super) fn read(&self) -> Result<Archived, FileError> {
        let record = output_archive::read(&self.archive, self.index)?;
        let (header, contents) = record.ok_or(FileError::NotFound)?;
        Ok(Archived { header, contents, output: self.output })
    }
}

impl Archived {
    /// Lists the sandbox by name, with paths under `shown`.
    pub(super) fn list(
        &self,
        shown: &str,
        (user, group): &(String, String),
    ) -> Result<Vec<v1::FileInfo>, FileError> {
        if self.output.is_some() {
            return Err(FileError::NotFound);
        }
        let nanoseconds = Duration::from_secs(self.header.ended_at).as_nanos() as i64;
        let described = OUTPUTS.iter().zip(self.header.files).map(|(name, file)| v1::FileInfo {
            path: format!("{shown}/{name}"),
            nlink: Some(1),
            size: Some(file.size),
            mtime: Some(v1::TimeInfo { nanoseconds }),
            mode: Some(libc::S_IFREG | 0o644),
            uid: Some(user.clone()),
            gid: Some(group.clone()),
        });
        Ok(described.rev().collect())
    }

    /// Returns the names and contents of a sandbox's files. A file has none.
    pub(super) fn into_files(self) -> Option<impl Iterator<Item = (&'static str, Vec<u8>)>> {
        self.output.is_none().then(|| OUTPUTS.into_iter().zip(self.contents))
    }

    /// Returns a copy of the file, and the [identity](files::FILE) of the original.
    pub(super) fn open(&self) -> Result<(File, String), FileError> {
        let output = self.output.ok_or(FileError::Directory)?;
        let copy = memfd_create(OUTPUTS[output], MFdFlags::MFD_CLOEXEC);
        let mut copy = File::from(copy.map_err(std::io::Error::from)?);
        copy.write_all(&self.contents[output])?;
        let original = self.header.files[output];
        Ok((copy, files::identity_of(original.inode, Duration::from_nanos(original.created_at))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_outputs_of_a_missing_sandbox_are_archived() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let executors = work.path().join("slaves/a/frameworks/f/executors");
        std::fs::create_dir_all(executors.join("job~1.8")).expect("created");
        for (path, expected) in [
            ("job~1.7/runs/latest/", Some((7, None))),
            ("job~1.7/runs/c/stderr", Some((7, Some(1)))),
            ("job~1.7/runs/c/result", None),
            ("job~1.7/runs/../stdout", None),
            ("job~1.7/runs", None),
            ("job~1.8/runs/c/stdout", None),
            ("service/runs/c/stdout", None),
        ] {
            let found = Vacated::of(work.path(), &executors.join(path));
            assert_eq!(found.map(|it| (it.index, it.output)), expected, "{path}");
        }
    }
}
