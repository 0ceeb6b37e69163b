//! Opens the content of a URI: a local file or a download.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use agent_sys::disk_queue::reach;
use agent_sys::disk_space::SpaceCheckedWriter;
use agent_sys::file::proc_fd_path;
use agent_sys::impersonate::{Credentials, as_user};
use agent_sys::resolve;
use nix::fcntl::{AT_FDCWD, OFlag, ResolveFlag};
use nix::sys::statfs::{PROC_SUPER_MAGIC, fstatfs};

use super::download::Download;
use super::{Hadoop, digest, run_blocking, run_limited};
use crate::download::DownloadError;
use crate::download::client::HttpClient;
use crate::storage::agent_directories::AgentDirectories;

/// Files up to this size are copied without waiting for a permit.
const SMALL_BYTES: u64 = 1 << 20;

pub(super) enum Content {
    File(File),
    Download(Download),
}

/// The clients for remote URIs.
#[derive(Debug, Clone)]
pub struct Sources {
    pub web: HttpClient,
    pub hadoop: Hadoop,
    /// Directories that are private to the agent.
    pub hidden: AgentDirectories,
}

/// Why the content of a URI is unavailable.
#[derive(Debug, thiserror::Error)]
pub enum ContentError {
    #[error("expected an absolute path or a URI with a supported scheme")]
    Scheme,
    #[error("cannot read the source")]
    Read(#[source] io::Error),
    #[error("cannot write the destination")]
    Write(#[source] io::Error),
    #[error("SHA-256 digest mismatch: got {0}")]
    Digest(String),
    #[error("the Hadoop client {0}")]
    Client(String),
    #[error(transparent)]
    Download(#[from] DownloadError),
}

impl Content {
    /// Opens a URI with the permissions of `reader`, never with the agent's.
    pub(super) async fn open(
        uri: &str,
        reader: Option<&Credentials>,
        sources: &Sources,
    ) -> Result<Self, ContentError> {
        let (uri, _) = digest::split(uri);
        match source(uri).ok_or(ContentError::Scheme)? {
            Source::Server(address) => {
                Ok(Self::Download(Download::open(address, &sources.web).await?))
            }
            Source::Other(uri) => sources.hadoop.fetch(uri, reader).await.map(Self::File),
            Source::File(path) => {
                let user = reader.map_or(0, |reader| reader.user).to_string();
                reach(&user, path.clone()).await;
                let (reader, hidden) = (reader.cloned(), sources.hidden.clone());
                let open = move || {
                    let file = open(&path, reader.as_ref())?;
                    let real = proc_fd_path(&file).read_link()?;
                    if hidden.mount_points()?.iter().any(|hidden| real.starts_with(hidden)) {
                        return Err(io::Error::other(
                            "the file is in a private directory of the agent",
                        ));
                    }
                    Ok(file)
                };
                let opened = run_blocking(open).await;
                opened.map(Self::File).map_err(ContentError::Read)
            }
        }
    }

    /// Returns the size, if it is known in advance.
    pub(super) fn size_bytes(&self) -> Option<u64> {
        match self {
            Self::File(file) => file.metadata().ok().map(|metadata| metadata.len()),
            Self::Download(download) => download.size_bytes,
        }
    }

    /// Writes the content to `to`. A local file keeps its mode.
    pub(super) async fn write(self, to: File) -> Result<(), ContentError> {
        match self {
            Self::Download(download) => download.write(to).await,
            Self::File(mut from) => {
                let size = from.metadata().map_or(u64::MAX, |metadata| metadata.len());
                let copy = move || {
                    io::copy(&mut from, &mut SpaceCheckedWriter(&to))?;
                    let mode = from.metadata()?.permissions().mode() & 0o777;
                    to.set_permissions(fs::Permissions::from_mode(mode))
                };
                let copied = if size <= SMALL_BYTES {
                    run_blocking(copy).await
                } else {
                    run_limited(copy).await
                };
                copied.map_err(ContentError::Write)
            }
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Source<'a> {
    File(PathBuf),
    Server(&'a str),
    /// A URI for the Hadoop client.
    Other(&'a str),
}

fn source(uri: &str) -> Option<Source<'_>> {
    if let Some(rest) = uri.strip_prefix("file://") {
        // `file://localhost/path` and `file:///path` are the same file.
        let path = rest.strip_prefix("localhost").unwrap_or(rest);
        return Some(Source::File(Path::new("/").join(path)));
    }
    if uri.starts_with('/') {
        return Some(Source::File(PathBuf::from(uri)));
    }
    let (scheme, _) = uri.split_once("://")?;
    // Excludes values that the client would parse as a flag.
    let is_scheme = scheme.starts_with(|first: char| first.is_ascii_alphabetic());
    match scheme {
        "http" | "https" | "ftp" => Some(Source::Server(uri)),
        "ftps" => None,
        _ => is_scheme.then_some(Source::Other(uri)),
    }
}

pub(super) fn open(path: &Path, reader: Option<&Credentials>) -> io::Result<File> {
    // Does not block on a FIFO, and does not expose the agent's descriptors or state through `/proc`.
    let flags = OFlag::O_RDONLY | OFlag::O_NONBLOCK | OFlag::O_NOCTTY | OFlag::O_CLOEXEC;
    let rules = ResolveFlag::RESOLVE_NO_MAGICLINKS;
    let file = as_user(reader, || Ok(File::from(resolve::open(AT_FDCWD, path, flags, rules)?)))?;
    if !file.metadata()?.is_file() || fstatfs(&file)?.filesystem_type() == PROC_SUPER_MAGIC {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "not a regular file"));
    }
    Ok(file)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::chown;

    use super::*;

    #[test]
    fn only_known_schemes_are_fetched() {
        assert_eq!(source("file:///a"), Some(Source::File("/a".into())));
        assert_eq!(source("/a"), Some(Source::File("/a".into())));
        assert_eq!(source("file://a"), Some(Source::File("/a".into())));
        for uri in ["http://h/a", "https://h/a", "ftp://h/a"] {
            assert_eq!(source(uri), Some(Source::Server(uri)));
        }
        for uri in ["hdfs://h/a", "s3a://b/a"] {
            assert_eq!(source(uri), Some(Source::Other(uri)));
        }
        for uri in ["ftps://h/a", "-D://a", "://a", "a", ""] {
            assert_eq!(source(uri), None, "{uri}");
        }
    }

    /// Skipped unless run as root.
    #[test]
    fn users_fetch_only_what_they_may_read() {
        if !agent_sys::testing::is_root() {
            return;
        }
        let directory = tempfile::tempdir().expect("a temporary directory");
        let file = directory.path().join("file");
        let kept = File::create(&file).expect("created");
        chown(directory.path(), None, Some(1001)).expect("changed");
        chown(&file, None, Some(1001)).expect("changed");
        let permit = |path: &Path, mode| {
            fs::set_permissions(path, fs::Permissions::from_mode(mode)).expect("changed");
        };
        let may_open = |path: &Path, groups: &[u32]| {
            let reader = Credentials { user: 1000, group: 1000, groups: groups.to_vec() };
            open(path, Some(&reader)).is_ok()
        };
        for (parent_mode, mode, by_other, by_member) in [
            (0o755, 0o600, false, false),
            (0o755, 0o640, false, true),
            (0o755, 0o604, true, false),
            (0o755, 0o644, true, true),
            (0o710, 0o644, false, true),
            (0o700, 0o644, false, false),
        ] {
            permit(directory.path(), parent_mode);
            permit(&file, mode);
            assert_eq!(may_open(&file, &[]), by_other, "{parent_mode:o} {mode:o}");
            assert_eq!(may_open(&file, &[1001]), by_member, "{parent_mode:o} {mode:o}");
        }
        // This process's open descriptors do not give other users access.
        for path in [&proc_fd_path(&kept), Path::new("/proc/self/maps")] {
            assert!(!may_open(path, &[]), "{}", path.display());
        }
    }
}
