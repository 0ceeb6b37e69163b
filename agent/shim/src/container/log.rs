//! Rotates container output: a full `stdout` becomes `stdout.1`, older files shift, and the oldest is deleted.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::OwnedFd;
use std::path::Path;

use agent_sys::file;
use agent_sys::impersonate::{Credentials, as_user_on_this_thread};
use nix::fcntl::{AtFlags, OFlag, openat, renameat};
use nix::sys::stat::{Mode, fstatat};
use nix::unistd::{UnlinkatFlags, unlinkat};
use serde::{Deserialize, Serialize};
use task_logs::sandbox::{DROP_MARKER, truncation_marker};
use task_logs::write::Recorder;

use super::failure::context;
use super::log_driver::Forwarder;

/// The maximum size of a log file, and the number of rotated files to keep.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rotation {
    /// 0 discards the output.
    pub size_bytes: u64,
    pub kept: u32,
}

/// The rotation of a container's two output files. `None` is unlimited.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Rotations {
    pub stdout: Option<Rotation>,
    pub stderr: Option<Rotation>,
}

impl Rotations {
    pub fn are_any(&self) -> bool {
        self.stdout.or(self.stderr).is_some()
    }
}

/// An output file in a sandbox. No symlink is followed, because the task controls the sandbox.
#[derive(Debug)]
pub struct Log {
    sandbox: OwnedFd,
    name: &'static str,
    owner: Option<Credentials>,
    rotation: Option<Rotation>,
    file: File,
    size_bytes: u64,
    has_dropped_output: bool,
    forwarder: Option<Forwarder>,
    recorder: Option<Recorder>,
}

impl Log {
    /// Opens the file for appending.
    pub fn open(
        sandbox: &Path,
        name: &'static str,
        owner: Option<Credentials>,
        rotation: Option<Rotation>,
    ) -> Result<Self, String> {
        let sandbox = file::open(sandbox)?;
        let file = open(&sandbox, name, owner.as_ref(), OFlag::empty())?;
        let size_bytes = file.metadata().map_or(0, |metadata| metadata.len());
        Ok(Self {
            sandbox,
            name,
            owner,
            rotation,
            file,
            size_bytes,
            has_dropped_output: false,
            forwarder: None,
            recorder: None,
        })
    }

    /// Also sends the output to a log driver.
    #[must_use]
    pub fn forwarded(self, forwarder: Option<Forwarder>) -> Self {
        Self { forwarder, ..self }
    }

    /// Also adds the output to the log of its workload.
    pub(crate) fn recorded(self, recorder: Option<Recorder>) -> Self {
        Self { recorder, ..self }
    }

    /// Appends data. Output that does not fit on a full disk is dropped, so that the program keeps running.
    pub fn write(&mut self, data: &[u8]) {
        if let Some(recorder) = &mut self.recorder {
            recorder.write(data);
        }
        if let Some(forwarder) = &mut self.forwarder {
            forwarder.write(data);
        }
        let Some(rotation) = self.rotation else {
            self.append(data);
            return;
        };
        if rotation.size_bytes == 0 {
            return;
        }
        for chunk in data.chunks(rotation.size_bytes as usize) {
            if self.size_bytes + chunk.len() as u64 > rotation.size_bytes {
                self.rotate(rotation.kept);
            }
            self.append(chunk);
            self.size_bytes += chunk.len() as u64;
        }
    }

    /// Returns whether a write to the file has failed.
    pub(crate) fn has_dropped_output(&self) -> bool {
        self.has_dropped_output
    }

    fn append(&mut self, data: &[u8]) {
        if self.file.write_all(data).is_err() {
            self.has_dropped_output = true;
            // An empty file needs no block.
            let _ = open(&self.sandbox, DROP_MARKER, self.owner.as_ref(), OFlag::O_EXCL);
        }
    }

    fn rotate(&mut self, kept: u32) {
        let older = |number: u32| format!("{}.{number}", self.name);
        if kept == 0 || fstatat(&self.sandbox, &*older(kept), AtFlags::AT_SYMLINK_NOFOLLOW).is_ok()
        {
            let _ = open(
                &self.sandbox,
                &truncation_marker(self.name),
                self.owner.as_ref(),
                OFlag::O_EXCL,
            );
        }
        for number in (1..kept).rev() {
            // The file may not exist yet, or the task may have moved it.
            let _ = renameat(&self.sandbox, &*older(number), &self.sandbox, &*older(number + 1));
        }
        let is_kept =
            kept > 0 && renameat(&self.sandbox, self.name, &self.sandbox, &*older(1)).is_ok();
        if !is_kept {
            let _ = unlinkat(&self.sandbox, self.name, UnlinkatFlags::NoRemoveDir);
        }
        match open(&self.sandbox, self.name, self.owner.as_ref(), OFlag::O_EXCL) {
            Ok(file) => self.file = file,
            // The task has put something else there. Truncating keeps the size bounded.
            Err(_) => drop(self.file.set_len(0)),
        }
        self.size_bytes = 0;
    }
}

/// Opens both output files, for a program that writes to them directly.
pub fn open_both(sandbox: &Path, owner: Option<&Credentials>) -> Result<[File; 2], String> {
    let sandbox = file::open(sandbox)?;
    let open = |name| open(&sandbox, name, None, OFlag::empty());
    let both = || Ok(open("stdout").and_then(|stdout| Ok([stdout, open("stderr")?])));
    as_user_on_this_thread(owner, both)
        .map_err(context("cannot open the sandbox's output files"))?
}

/// Opens a sandbox file for appending with its owner's permissions, without following symlinks or blocking on a FIFO.
fn open(
    sandbox: &OwnedFd,
    name: &str,
    owner: Option<&Credentials>,
    flags: OFlag,
) -> Result<File, String> {
    let flags = flags | OFlag::O_WRONLY | OFlag::O_APPEND | OFlag::O_CREAT | OFlag::O_NOFOLLOW;
    let flags = flags | OFlag::O_NONBLOCK | OFlag::O_CLOEXEC;
    let open = || Ok(openat(sandbox, name, flags, Mode::from_bits_truncate(0o644))?.into());
    let file: io::Result<File> = as_user_on_this_thread(owner, open);
    let file = file.map_err(context(&format!("cannot open the sandbox file {name}")))?;
    match file.metadata() {
        Ok(metadata) if metadata.is_file() => Ok(file),
        _ => Err(format!("{name} in the sandbox is not a regular file")),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// Writes these words to a log of ten bytes, and checks its files.
    fn check(kept: u32, words: &[&str], expected: &[(&str, &str)]) {
        let sandbox = tempfile::tempdir().expect("a temporary directory");
        let path = sandbox.path().canonicalize().expect("a path");
        let rotation = Some(Rotation { size_bytes: 10, kept });
        let mut log = Log::open(&path, "stdout", None, rotation).expect("opened");
        for word in words {
            log.write(word.as_bytes());
        }
        let mut found: Vec<_> = fs::read_dir(&path)
            .expect("a directory")
            .map(|entry| entry.expect("an entry"))
            .map(|entry| {
                let content = fs::read_to_string(entry.path()).expect("text");
                (entry.file_name().to_string_lossy().into_owned(), content)
            })
            .collect();
        found.sort();
        let found: Vec<_> = found.iter().map(|(name, text)| (&**name, &**text)).collect();
        assert_eq!(found, expected);
    }

    #[test]
    fn rotation_deletes_the_oldest_file() {
        check(2, &["12345", "67890"], &[("stdout", "1234567890")]);
        check(2, &["12345678", "abc"], &[("stdout", "abc"), ("stdout.1", "12345678")]);
        let words = ["aaaaaaaaaa", "bbbbbbbbbb", "cccccccccc", "dddddddddd"];
        let (marker, last) = ((".stdout-truncated", ""), ("stdout", "dddddddddd"));
        check(2, &words, &[marker, last, ("stdout.1", "cccccccccc"), ("stdout.2", "bbbbbbbbbb")]);
        check(0, &words, &[marker, last]);
        check(1, &[&"e".repeat(25)], &[marker, ("stdout", "eeeee"), ("stdout.1", "eeeeeeeeee")]);
    }

    #[test]
    fn a_failed_write_leaves_a_marker() {
        let sandbox = tempfile::tempdir().expect("a temporary directory");
        let path = sandbox.path().canonicalize().expect("a path");
        let mut log = Log::open(&path, "stdout", None, None).expect("opened");
        log.write(b"kept");
        assert!(!path.join(DROP_MARKER).exists() && !log.has_dropped_output());
        log.file = File::options().write(true).open("/dev/full").expect("opened");
        log.write(b"dropped");
        assert!(path.join(DROP_MARKER).exists() && log.has_dropped_output());
    }

    #[test]
    fn rotation_does_not_follow_planted_symlinks() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let path = work.path().canonicalize().expect("a path");
        fs::write(path.join("victim"), "untouched").expect("written");
        let sandbox = path.join("sandbox");
        fs::create_dir(&sandbox).expect("created");
        let rotation = Some(Rotation { size_bytes: 10, kept: 1 });
        let mut log = Log::open(&sandbox, "stdout", None, rotation).expect("opened");
        log.write(b"1234567890");
        fs::rename(sandbox.join("stdout"), sandbox.join("mine")).expect("moved");
        std::os::unix::fs::symlink("../victim", sandbox.join("stdout")).expect("a link");
        log.write(b"abc");
        assert!(sandbox.join("stdout.1").is_symlink());
        assert_eq!(fs::read_to_string(sandbox.join("stdout")).expect("text"), "abc");
        fs::remove_file(sandbox.join("stdout")).expect("removed");
        fs::create_dir_all(sandbox.join("stdout/x")).expect("created");
        fs::remove_file(sandbox.join("stdout.1")).expect("removed");
        fs::write(sandbox.join("stdout.1"), "").expect("written");
        for _ in 0..10 {
            log.write(b"1234567890");
            assert!(log.file.metadata().expect("metadata").len() <= 10);
        }
        assert_eq!(fs::read_to_string(path.join("victim")).expect("text"), "untouched");
    }
}
