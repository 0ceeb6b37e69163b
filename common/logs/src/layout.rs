//! The files of logs: `<framework>/<workload>.<kind>/<position>`.
//!
//! A log is one sequence of bytes, in segments that are named after the position of their first byte. A position
//! therefore stays valid across rotations, and shows how much a reader has missed.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use task_usage::names::is_framework;

use crate::api::Stream;

/// Stands for the framework in the paths of the ingress's logs.
const INGRESS: &str = "ingress";
/// Stands for the framework in the paths of the logs of namespaces' frameworks, which outlast a framework's id.
const FRAMEWORKS: &str = "frameworks";
/// An empty file in a log, with the modification time of the newest segment that retention has deleted.
pub(crate) const DELETION_MARK: &str = "deleted";
/// A segment of this size receives no further block.
pub(crate) const SEGMENT_BYTES: u64 = 1 << 20;

/// The log of one workload's output, requests or failed requests.
#[derive(Clone, Debug)]
pub struct Log {
    pub directory: PathBuf,
    /// The last part of the directory.
    pub name: String,
    pub workload: String,
    /// `Stdout` stands for both outputs.
    pub(crate) kind: Stream,
}

impl Log {
    /// Locates the log that has a stream of a workload. Only the output of a service or job depends on the `framework`.
    pub fn of(root: &Path, framework: &str, workload: &str, stream: Stream) -> Self {
        let kind = kind_of(stream);
        let name = format!("{}.{}", workload.replace('/', "~"), extension(kind));
        let owner = match kind {
            Stream::Stdout if is_framework(workload) => FRAMEWORKS,
            Stream::Stdout => framework,
            _ => INGRESS,
        };
        Self { directory: root.join(owner).join(&name), name, workload: workload.to_owned(), kind }
    }

    /// Lists the logs of a framework's workloads, and those of the ingress and of namespaces' frameworks.
    pub fn list(root: &Path, framework: &str) -> io::Result<Vec<Self>> {
        let mut all = Self::all(root)?;
        all.retain(|log| log.belongs_to(framework));
        Ok(all)
    }

    /// Returns the directories in which the logs of [`Self::list`] are created.
    pub fn parents(root: &Path, framework: &str) -> [PathBuf; 3] {
        [framework, INGRESS, FRAMEWORKS].map(|owner| root.join(owner))
    }

    /// Lists the logs of all frameworks.
    pub fn all(root: &Path) -> io::Result<Vec<Self>> {
        let mut all = Vec::new();
        for owner in names(root)? {
            all.extend(names(&root.join(&owner))?.iter().filter_map(|name| {
                let (workload, kind) = name.rsplit_once('.')?;
                let stream = Stream::ALL.into_iter().find(|stream| extension(*stream) == kind)?;
                Some(Self::of(root, &owner, &workload.replace('~', "/"), stream))
            }));
        }
        Ok(all)
    }

    /// Returns whether it is a log of this framework, of the ingress or of a namespace's framework.
    pub fn belongs_to(&self, framework: &str) -> bool {
        let owner = self.directory.iter().nth_back(1);
        self.kind != Stream::Stdout
            || owner.is_some_and(|owner| owner == framework || owner == FRAMEWORKS)
    }
}

pub(crate) fn kind_of(stream: Stream) -> Stream {
    if stream == Stream::Stderr { Stream::Stdout } else { stream }
}

fn extension(stream: Stream) -> &'static str {
    if kind_of(stream) == Stream::Stdout { "output" } else { stream.name() }
}

/// Returns the namespace that a service such as `/shop/web`, or a job such as `shop.report`, would belong to.
pub fn namespace_of(workload: &str) -> Option<&str> {
    let split = match workload.strip_prefix('/') {
        Some(path) => path.split_once('/'),
        None => workload.split_once('.'),
    };
    split.map(|(namespace, _)| namespace)
}

/// Lists the positions of a log's segments, oldest first.
pub(crate) fn segments(directory: &Path) -> io::Result<Vec<u64>> {
    let mut all: Vec<u64> = names(directory)?.iter().filter_map(|name| name.parse().ok()).collect();
    all.sort_unstable();
    Ok(all)
}

pub(crate) fn segment(directory: &Path, position: u64) -> PathBuf {
    directory.join(position.to_string())
}

/// Lists a directory, which need not exist.
fn names(directory: &Path) -> io::Result<Vec<String>> {
    use io::ErrorKind::{NotADirectory, NotFound};
    match fs::read_dir(directory) {
        Err(error) if matches!(error.kind(), NotFound | NotADirectory) => Ok(Vec::new()),
        entries => {
            entries?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
        }
    }
}
