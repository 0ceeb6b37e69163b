//! The tar stream in which an agent sends files of several sandboxes, and the requests for it.
//!
//! The sandbox at position `N` of a request has its entries below `N/`, followed by its [`Report`] as `N.json`. A FIFO
//! stands for a file that is omitted, and withdraws a file of the same name just before it. The client does not trust the stream.

use std::io::{self, Read};
use std::mem::ManuallyDrop;

use serde::{Deserialize, Serialize};
use tar::{Builder, EntryType, Header};

use crate::tar_entries;

/// The agents' path for an [`AgentRequest`].
pub const PATH: &str = "/files/archive";
/// The maximum number of sandboxes in a request.
pub const SANDBOXES_MAX: usize = 256;
const PATHS_MAX: usize = 1024;
const BLOCK_BYTES: u64 = 512;
const REPORT_BYTES_MAX: u64 = 4 << 20;

/// The files that are wanted of each sandbox.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct Selection {
    /// Relative paths of files and directories. The empty path is the whole sandbox.
    pub paths: Vec<String>,
    /// Paths that are left out, unless `paths` names them.
    pub skipped: Vec<String>,
    /// A larger file is omitted.
    pub file_bytes_max: Option<u64>,
}

/// A client's request to a master, at the route of a task.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub struct MasterRequest {
    /// The ids of further tasks of the same framework on the same agent.
    pub more_tasks: Vec<String>,
    pub selection: Selection,
}

/// A request to an agent.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AgentRequest {
    pub sandboxes: Vec<Sandbox>,
    pub selection: Selection,
}

/// One sandbox of an [`AgentRequest`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Sandbox {
    /// Its virtual path.
    pub directory: String,
    /// What the header that confines a request to one task would say for it.
    pub confinement: Option<String>,
}

/// The result for one sandbox.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// The selected paths that do not exist.
    pub missing: Vec<String>,
    /// Why the entries are incomplete.
    pub error: Option<String>,
}

/// What a stream has about a sandbox.
#[expect(missing_debug_implementations, reason = "a reader has none")]
pub enum Item<'a> {
    File {
        path: &'a str,
        mode: u32,
        content: &'a mut dyn Read,
    },
    /// A file that is too large, or is neither a regular file nor a link to one that the client may read.
    Omitted(&'a str),
    End(Report),
}

/// The type of an entry.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    File { mode: u32, size: u64 },
    Directory,
    Omitted,
}

impl Selection {
    /// Returns why a request for this many sandboxes is invalid, if it is.
    pub fn check(&self, sandboxes: usize) -> Result<(), String> {
        if sandboxes > SANDBOXES_MAX || self.paths.len().max(self.skipped.len()) > PATHS_MAX {
            return Err(format!("expected at most {SANDBOXES_MAX} tasks and {PATHS_MAX} paths"));
        }
        match self.paths.iter().find(|path| !path.is_empty() && !is_relative(path)) {
            Some(path) => {
                Err(format!("'{path:.200}' is not a path relative to the sandbox, without '..'"))
            }
            None => Ok(()),
        }
    }
}

fn is_relative(path: &str) -> bool {
    path.len() <= libc::PATH_MAX as usize
        && path.split('/').all(|part| !matches!(part, "" | "." | ".."))
}

/// Appends the header of an entry. The caller appends the content of a file, and then calls [`pad`].
pub fn begin(output: &mut Vec<u8>, position: usize, path: &str, kind: Kind) -> io::Result<()> {
    append_header(output, &format!("{position}/{path}"), kind)
}

/// Ends a file of `size` bytes.
pub fn pad(output: &mut Vec<u8>, size: u64) {
    output.resize(output.len() + (size.next_multiple_of(BLOCK_BYTES) - size) as usize, 0);
}

/// Ends the entries of a sandbox.
pub fn end(output: &mut Vec<u8>, position: usize, report: &Report) -> io::Result<()> {
    let json = serde_json::to_vec(report)?;
    let size = json.len() as u64;
    append_header(output, &format!("{position}.json"), Kind::File { mode: 0o644, size })?;
    output.extend(json);
    pad(output, size);
    Ok(())
}

/// Appends the end marker.
pub fn finish(output: &mut Vec<u8>) -> io::Result<()> {
    Builder::new(output).finish()
}

fn append_header(output: &mut Vec<u8>, name: &str, kind: Kind) -> io::Result<()> {
    let (entry_type, mode, size) = match kind {
        Kind::File { mode, size } => (EntryType::Regular, mode & 0o777, size),
        Kind::Directory => (EntryType::Directory, 0o755, 0),
        Kind::Omitted => (EntryType::Fifo, 0, 0),
    };
    let mut header = Header::new_gnu();
    header.set_entry_type(entry_type);
    header.set_mode(mode);
    header.set_size(size);
    // Dropping it would add the end marker.
    ManuallyDrop::new(Builder::new(output)).append_data(&mut header, name, io::empty())
}

/// Calls `visit` with the items of a stream for `count` sandboxes, each with its sandbox's position. Their paths are
/// relative and have no `..`.
pub fn read(
    input: impl Read,
    count: usize,
    mut visit: impl FnMut(usize, Item<'_>),
) -> io::Result<()> {
    let (invalid, mut position) = (|| io::Error::other("the archive has an unexpected entry"), 0);
    tar_entries::each(input, |entry| -> io::Result<()> {
        let name = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        let rest = name
            .strip_prefix(&position.to_string())
            .filter(|_| position < count)
            .ok_or_else(invalid)?;
        if rest == ".json" {
            let mut json = Vec::new();
            entry.take(REPORT_BYTES_MAX).read_to_end(&mut json)?;
            visit(position, Item::End(serde_json::from_slice(&json)?));
            position += 1;
            return Ok(());
        }
        let path = rest.strip_prefix('/').filter(|path| is_relative(path)).ok_or_else(invalid)?;
        match entry.header().entry_type() {
            EntryType::Directory => {}
            EntryType::Regular => {
                let (mode, size) = (entry.header().mode()?, entry.size());
                visit(position, Item::File { path, mode, content: &mut Exact(entry.take(size)) });
            }
            _ => visit(position, Item::Omitted(path)),
        }
        Ok(())
    })?;
    if position < count { Err(truncated()) } else { Ok(()) }
}

fn truncated() -> io::Error {
    io::Error::other("the archive is truncated")
}

/// Fails if the stream ends inside a file.
struct Exact<R>(io::Take<R>);

impl<R: Read> Read for Exact<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.0.read(buffer)? {
            0 if self.0.limit() > 0 && !buffer.is_empty() => Err(truncated()),
            count => Ok(count),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn items(stream: &[u8], count: usize) -> (Vec<String>, bool) {
        let mut all = Vec::new();
        let read = read(stream, count, |position, item| {
            all.push(match item {
                Item::File { path, mode, content } => {
                    format!("{position} {path} {mode:o} {:?}", io::read_to_string(content).ok())
                }
                Item::Omitted(path) => format!("{position} omits {path}"),
                Item::End(report) => format!("{position} lacks {:?}", report.missing),
            });
        });
        (all, read.is_ok())
    }

    #[test]
    fn a_stream_is_complete_only_with_every_report() -> io::Result<()> {
        let (mut stream, long) = (Vec::new(), "d/".repeat(100) + "link");
        begin(&mut stream, 0, "a", Kind::File { mode: 0o4755, size: 3 })?;
        stream.extend(b"abc");
        pad(&mut stream, 3);
        end(&mut stream, 0, &Report::default())?;
        begin(&mut stream, 1, "d", Kind::Directory)?;
        begin(&mut stream, 1, &long, Kind::Omitted)?;
        end(&mut stream, 1, &Report { missing: vec!["a".into()], error: None })?;
        finish(&mut stream)?;
        let expected = [
            r#"0 a 755 Some("abc")"#,
            "0 lacks []",
            &format!("1 omits {long}"),
            r#"1 lacks ["a"]"#,
        ];
        assert_eq!(items(&stream, 2), (expected.map(str::to_owned).into(), true));
        assert!(!items(&stream, 1).1 && !items(&stream, 3).1);
        assert_eq!(items(&stream[..514], 2), (vec!["0 a 755 None".into()], false));
        Ok(())
    }

    #[test]
    fn paths_stay_in_the_sandbox() {
        for path in ["../a", "/a", "a/../../b"] {
            let (mut header, name) = (Header::new_gnu(), format!("0/{path}"));
            header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
            header.set_size(0);
            header.set_mode(0o644);
            header.set_cksum();
            assert_eq!(items(header.as_bytes(), 1), (Vec::new(), false), "{path}");
            Selection { paths: vec![path.into()], ..Selection::default() }
                .check(1)
                .expect_err(path);
        }
        let whole = Selection { paths: vec![String::new(), "a/b".into()], ..Selection::default() };
        assert!(whole.check(SANDBOXES_MAX).is_ok() && whole.check(SANDBOXES_MAX + 1).is_err());
    }
}
