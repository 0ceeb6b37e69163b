//! The fetcher: downloads a command's URIs into its sandbox.

mod archive;
mod cache;
mod content;
mod digest;
pub(crate) mod download;
mod ftp;
mod hadoop;
mod temp_file;

use std::fs::{File, Permissions};
use std::io::{self, Seek};
use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use agent_model::container_id;
use agent_sys::impersonate::Credentials;
use protocol::v1::command_info::Uri;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

pub(crate) use self::archive::ArchiveError;
use self::cache::Cache;
use self::content::Content;
pub(crate) use self::content::ContentError;
pub use self::content::Sources;
pub use self::hadoop::Hadoop;
use crate::download::redact;
use crate::storage::confined_path::ConfinedPath;
use crate::storage::sandbox;

/// Limits concurrent copies, digest checks and extractions. Waiting for a server does not hold a permit.
static WORK_PERMITS: Semaphore = Semaphore::const_new(64);

/// Why a URI could not be fetched into the sandbox.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    #[error("'{uri}' has no file name")]
    Name { uri: String },
    #[error("the output file '{output}' is not a path inside the sandbox")]
    Output { output: String },
    #[error("cannot fetch '{uri}'")]
    Content { uri: String, source: Arc<ContentError> },
    #[error("cannot extract '{uri}'")]
    Unpack { uri: String, source: ArchiveError },
    #[error("the fetch was cancelled")]
    Stopped,
}

/// Fetches the URIs of commands.
#[derive(Debug)]
pub struct Fetcher {
    sources: Sources,
    cache: Arc<Cache>,
    counts: Counts,
}

/// Totals since the agent started, for metrics.
#[derive(Debug, Default)]
struct Counts {
    succeeded: AtomicU64,
    failed: AtomicU64,
}

/// Fetch totals and cache usage.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Statistics {
    /// Containers whose URIs were fetched.
    pub succeeded: u64,
    pub failed: u64,
    pub cache_bytes: u64,
    pub cache_used_bytes: u64,
}

impl Fetcher {
    /// Creates a fetcher that caches files in `directory`, which it owns exclusively.
    pub fn new(sources: Sources, directory: &Path, cache_bytes: u64) -> io::Result<Self> {
        let cache = Arc::new(Cache::new(directory, cache_bytes)?);
        Ok(Self { sources, cache, counts: Counts::default() })
    }

    pub fn statistics(&self) -> Statistics {
        let load = |count: &AtomicU64| count.load(Ordering::Relaxed);
        let (cache_bytes, cache_used_bytes) = self.cache.bytes();
        let (succeeded, failed) = (load(&self.counts.succeeded), load(&self.counts.failed));
        Statistics { succeeded, failed, cache_bytes, cache_used_bytes }
    }

    /// Fetches the URIs into the sandbox in order, as files of `owner`. After a failure all fetched files are removed
    /// to free their space.
    pub(crate) async fn fetch_all(
        &self,
        uris: &[Uri],
        sandbox: &Path,
        owner: Option<&Credentials>,
        cancelled: &CancellationToken,
    ) -> Result<(), FetchError> {
        if uris.is_empty() {
            return Ok(());
        }
        let result = self.fetch_each(uris, sandbox, owner, cancelled).await;
        let count = if result.is_ok() { &self.counts.succeeded } else { &self.counts.failed };
        count.fetch_add(1, Ordering::Relaxed);
        if result.is_err() {
            let (destination, owner) = (sandbox.to_owned(), owner.cloned());
            let renewed = run_blocking(move || sandbox::renew(&destination, owner.as_ref())).await;
            if let Err(error) = renewed {
                tracing::warn!(sandbox = %sandbox.display(), %error, "cannot remove fetched file");
            }
        }
        result
    }

    /// Fetches the URIs without updating the metrics or cleaning up after a failure.
    pub(crate) async fn fetch_each(
        &self,
        uris: &[Uri],
        sandbox: &Path,
        owner: Option<&Credentials>,
        cancelled: &CancellationToken,
    ) -> Result<(), FetchError> {
        let trim = |uri: &Uri| Uri { value: uri.value.trim_start().to_owned(), ..uri.clone() };
        let uris: Vec<_> = uris.iter().map(trim).collect();
        let stopped = || FetchError::Stopped;
        let destinations =
            uris.iter().map(|uri| destination(uri, sandbox)).collect::<Result<Vec<_>, _>>()?;
        for (uri, destination) in uris.iter().zip(destinations) {
            let fetched = cancelled.run_until_cancelled(self.fetch(uri, &destination, owner)).await;
            let Some(archive) = fetched.ok_or_else(stopped)?? else { continue };
            let permit =
                cancelled.run_until_cancelled(WORK_PERMITS.acquire()).await.ok_or_else(stopped)?;
            let (name, sandbox, owner) = (destination.path, sandbox.to_owned(), owner.cloned());
            let cancelled = cancelled.child_token();
            let _cancel_on_drop = cancelled.clone().drop_guard();
            // Awaited even after cancellation, so that nothing is written later.
            let unpack = move || {
                let _permit = permit;
                Ok(archive::unpack(&name, archive, &sandbox, owner.as_ref(), &cancelled))
            };
            let unpacked = run_blocking(unpack).await.map_err(|_| stopped())?;
            unpacked.map_err(|source| FetchError::Unpack { uri: redact(&uri.value), source })?;
        }
        Ok(())
    }

    /// Fetches one URI. Returns the file if it is an archive to extract.
    async fn fetch(
        &self,
        uri: &Uri,
        destination: &ConfinedPath,
        owner: Option<&Credentials>,
    ) -> Result<Option<File>, FetchError> {
        let (_, digest) = digest::split(&uri.value);
        let failed = |source| FetchError::Content { uri: redact(&uri.value), source };
        let is_archive =
            uri.extract() && !uri.executable() && archive::has_archive_extension(&destination.path);
        let cached = if uri.cache() {
            self.cache.get(&uri.value, owner, &self.sources).await.map_err(failed)?
        } else {
            None
        };
        let file = match cached {
            // A cached archive is extracted without being copied to the sandbox.
            Some(cached) if is_archive => cached,
            cached => {
                let content = match cached {
                    Some(cached) => Ok(Content::File(cached)),
                    None => Content::open(&uri.value, owner, &self.sources).await,
                };
                let written = write_file(content, destination, uri.executable(), owner).await;
                written.map_err(|error| failed(error.into()))?
            }
        };
        let file = match digest {
            Some(digest) => verify_digest(uri, digest, file).await?,
            None => file,
        };
        Ok(is_archive.then_some(file))
    }
}

/// Verifies a file against the digest in its URI.
async fn verify_digest(uri: &Uri, digest: &str, mut file: File) -> Result<File, FetchError> {
    let read = run_limited(move || Ok((digest::of(&mut file)?, file))).await;
    let failed = |source: ContentError| FetchError::Content {
        uri: redact(&uri.value),
        source: source.into(),
    };
    let (found, file) = read.map_err(|error| failed(ContentError::Read(error)))?;
    if found == format!("sha256:{}", digest.to_lowercase()) {
        Ok(file)
    } else {
        Err(failed(ContentError::Digest(found)))
    }
}

/// Writes the content to a new file of `owner`, and returns it for reading.
async fn write_file(
    content: Result<Content, ContentError>,
    destination: &ConfinedPath,
    is_executable: bool,
    owner: Option<&Credentials>,
) -> Result<File, ContentError> {
    let content = content?;
    let (mut temp_file, mut file) =
        temp_file::create(destination, owner).map_err(ContentError::Write)?;
    content.write(file.try_clone().map_err(ContentError::Write)?).await?;
    temp_file.is_complete = true;
    if is_executable {
        file.set_permissions(Permissions::from_mode(0o755)).map_err(ContentError::Write)?;
    }
    file.rewind().map_err(ContentError::Write)?;
    Ok(file)
}

/// Runs disk-bound or CPU-bound work under the concurrency limit.
async fn run_limited<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let permit = WORK_PERMITS.acquire().await;
    let work = move || {
        let _permit = permit;
        work()
    };
    run_blocking(work).await
}

async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
}

fn destination(uri: &Uri, sandbox: &Path) -> Result<ConfinedPath, FetchError> {
    ConfinedPath::find(sandbox, &output_name(uri)?).map_err(|error| FetchError::Content {
        uri: redact(&uri.value),
        source: Arc::new(ContentError::Write(error)),
    })
}

/// Returns a URI's file name in the sandbox: its `output_file` or its last segment.
fn output_name(uri: &Uri) -> Result<PathBuf, FetchError> {
    if let Some(output) = &uri.output_file {
        let path: PathBuf =
            Path::new(output).components().filter(|it| *it != Component::CurDir).collect();
        let is_inside = path.file_name().is_some()
            && path.components().all(|part| matches!(part, Component::Normal(_)));
        return is_inside
            .then_some(path)
            .ok_or_else(|| FetchError::Output { output: output.clone() });
    }
    let path = uri.value.split(['?', '#']).next().unwrap_or_default();
    let path = path.split_once("://").map_or(path, |(_, rest)| rest);
    let name = path.trim_end_matches('/').rsplit_once('/').map_or("", |(_, name)| name);
    let error = || FetchError::Name { uri: redact(&uri.value) };
    container_id::is_name(name).then(|| PathBuf::from(name)).ok_or_else(error)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::net::TcpListener;
    use std::time::Duration;

    use agent_config::fetcher::FetcherFlags;
    use futures::FutureExt;
    use futures::future::select_all;

    use super::*;
    use crate::download::client::HttpClient;
    use crate::launcher::shim::ShimLauncher;
    use crate::storage::agent_directories::AgentDirectories;

    fn name(value: &str, output: Option<&str>) -> Option<PathBuf> {
        let output_file = output.map(str::to_owned);
        output_name(&Uri { value: value.to_owned(), output_file, ..Uri::default() }).ok()
    }

    #[test]
    fn files_are_named_by_their_uri() {
        assert_eq!(name("/a/b.txt", None), Some("b.txt".into()));
        assert_eq!(name("http://h/a/b.tar.gz?x=/y#z", None), Some("b.tar.gz".into()));
        assert_eq!(name("http://h/a", Some("d/e")), Some("d/e".into()));
        assert_eq!(name("http://h/a", Some("./d")), Some("d".into()));
    }

    #[test]
    fn names_outside_the_sandbox_are_rejected() {
        for (value, output) in [
            ("http://h", None),
            ("http://h/", None),
            ("http://h/..", None),
            ("/", None),
            ("/a", Some("../b")),
            ("/a", Some("/b")),
            ("/a", Some("")),
            ("/a", Some("b/../../c")),
        ] {
            assert_eq!(name(value, output), None, "{value} {output:?}");
        }
    }

    /// Returns an HTTP client and a Hadoop client that cannot run.
    pub(super) fn sources(directory: &Path) -> Sources {
        let web = HttpClient::new(None, Duration::from_secs(60)).expect("certificates");
        let launcher = ShimLauncher::new("/bin/true".into(), directory.join("run"), String::new());
        let flags = FetcherFlags {
            fetcher_stall_timeout: Duration::from_secs(60),
            fetcher_cache_dir: None,
            fetcher_cache_size: 0,
            hadoop_home: None,
        };
        let launcher = Arc::new(launcher.expect("a launcher"));
        let hadoop = Hadoop::new(launcher, directory, &flags);
        let work_dir = directory.join("hidden");
        Sources { web, hadoop, hidden: AgentDirectories { all: vec![work_dir.clone()], work_dir } }
    }

    fn fetcher(directory: &Path) -> Fetcher {
        Fetcher::new(sources(directory), &directory.join("cache"), 1 << 20).expect("a fetcher")
    }

    async fn fetch(fetcher: &Fetcher, uris: &[Uri], sandbox: &Path) -> Result<(), FetchError> {
        fetcher.fetch_all(uris, sandbox, None, &CancellationToken::new()).await
    }

    #[tokio::test]
    async fn the_digest_in_a_uri_is_verified() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let source = directory.path().join("wanted");
        fs::write(&source, "abc").expect("written");
        let fetcher = fetcher(directory.path());
        let known = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        for (digest, is_right) in [(known, true), (&known.to_uppercase(), true), ("ba78", false)] {
            let value = format!("{}#sha256={digest}", source.display());
            let sandbox = directory.path().join("sandbox");
            fs::create_dir_all(&sandbox).expect("created");
            let uris = [Uri { value, ..Uri::default() }];
            let result = fetch(&fetcher, &uris, &sandbox).await;
            assert_eq!(result.is_ok(), is_right, "{result:?}");
        }
    }

    #[tokio::test]
    async fn a_planted_link_is_replaced_and_not_followed() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let sandbox = directory.path().join("sandbox");
        let victim = directory.path().join("victim");
        let source = directory.path().join("wanted");
        fs::create_dir(&sandbox).expect("created");
        fs::write(&victim, "old").expect("written");
        fs::write(&source, "new").expect("written");
        std::os::unix::fs::symlink(&victim, sandbox.join("wanted")).expect("linked");
        let uri = Uri { value: source.display().to_string(), ..Uri::default() };
        let fetcher = fetcher(directory.path());
        fetch(&fetcher, &[uri], &sandbox).await.expect("fetched");
        assert_eq!(fs::read_to_string(victim).expect("read"), "old");
        assert_eq!(fs::read_to_string(sandbox.join("wanted")).expect("read"), "new");
    }

    #[tokio::test]
    async fn errors_name_the_uri() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let fetcher = fetcher(directory.path());
        for value in ["/no/such/file", "/tmp", "ftp://127.0.0.1:1/a", "http://127.0.0.1:1/a"] {
            let uri = Uri { value: value.to_owned(), ..Uri::default() };
            let error = fetch(&fetcher, &[uri], directory.path()).await.expect_err(value);
            assert!(error.to_string().contains(value), "{error}");
        }
        assert_eq!(fetcher.statistics().failed, 4);
    }

    #[tokio::test]
    async fn a_failed_fetch_leaves_no_files() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let (archive, sandbox) = (directory.path().join("a.tar"), directory.path().join("sandbox"));
        let mut builder = tar::Builder::new(File::create(&archive).expect("created"));
        for name in ["stdout/a/b", "c", "stdout"] {
            builder.append_path_with_name("/etc/hostname", name).expect("archived");
        }
        builder.finish().expect("archived");
        sandbox::create_with_output_files(&sandbox, None, None).expect("created");
        let uris = [Path::new("/etc/hostname"), &archive]
            .map(|path| Uri { value: path.display().to_string(), ..Uri::default() });
        let fetcher = fetcher(directory.path());
        let cancellation = CancellationToken::new();
        fetcher
            .fetch_all(&uris, &sandbox, None, &cancellation)
            .await
            .expect_err("a directory is there");
        cancellation.cancel();
        fetcher.fetch_all(&uris[..1], &sandbox, None, &cancellation).await.expect_err("cancelled");
        let left = fs::read_dir(&sandbox).expect("a directory").flatten();
        let sizes = left.map(|file| file.metadata().expect("known").len());
        assert_eq!(sizes.collect::<Vec<_>>(), [0, 0], "its output");
    }

    #[tokio::test]
    async fn a_slow_server_does_not_block_other_fetches() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let server = TcpListener::bind("127.0.0.1:0").expect("a port");
        let silent = format!("http://{}/file", server.local_addr().expect("an address"));
        let [silent, here] =
            [silent, "/etc/hostname".to_owned()].map(|value| [Uri { value, ..Uri::default() }]);
        let fetcher = fetcher(directory.path());
        let waiting = (0..100).map(|_| fetch(&fetcher, &silent, directory.path()).boxed());
        tokio::select! {
            biased;
            (ended, ..) = select_all(waiting) => panic!("{ended:?}"),
            result = fetch(&fetcher, &here, directory.path()) => result.expect("fetched"),
        }
    }

    #[tokio::test]
    async fn an_archive_is_extracted_from_the_cache() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let (archive, sandbox) = (directory.path().join("a.tar"), directory.path().join("sandbox"));
        fs::create_dir(&sandbox).expect("created");
        let mut builder = tar::Builder::new(File::create(&archive).expect("created"));
        builder.append_path_with_name("/etc/hostname", "inside").expect("archived");
        builder.finish().expect("archived");
        let value = archive.display().to_string();
        let uri =
            |extract| [Uri { value: value.clone(), cache: Some(true), extract, ..Uri::default() }];
        let fetcher = fetcher(directory.path());
        fetch(&fetcher, &uri(None), &sandbox).await.expect("fetched");
        assert!(sandbox.join("inside").exists() && !sandbox.join("a.tar").exists());
        fs::remove_file(archive).expect("removed");
        fetch(&fetcher, &uri(Some(false)), &sandbox).await.expect("it is kept");
        assert!(sandbox.join("a.tar").exists());
        assert_eq!(fetcher.statistics().succeeded, 2);
    }
}
