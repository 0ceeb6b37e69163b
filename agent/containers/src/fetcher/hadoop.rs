//! Fetches HDFS and other Hadoop URIs by running the Hadoop client.

use std::fs;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_config::fetcher::FetcherFlags;
use agent_model::error_text::error_chain;
use agent_model::sandbox_layout;
use agent_shim::container::spec::{ShimCommand, Spec};
use agent_sys::capabilities::Capabilities;
use agent_sys::disk_space;
use agent_sys::impersonate::Credentials;
use agent_sys::keyed_queues::Queues;
use agent_sys::remove::remove;
use caps::{CapSet, Capability};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::ContentError;
use super::content::open;
use super::download::{RateMonitor, SIZE_LIMIT_BYTES};
use crate::download::DownloadError;
use crate::launcher::Launcher;
use crate::storage::{access, sandbox};

/// The variable with Hadoop's installation directory.
const HOME: &str = "HADOOP_HOME";
/// Path of the client in that directory.
const PROGRAM: &str = "bin/hadoop";
/// Interval of progress checks. It is short because the disk reserve is small.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Length of the end of stderr that is reported, where the cause of a failure is.
const STDERR_TAIL_BYTES: i64 = 1000;
/// Maximum number of concurrent clients per user. They use much memory and may block for long.
const CLIENTS: usize = 16;
/// Agent variables that the client inherits, besides Hadoop and proxy settings.
const VARIABLES: [&str; 5] = ["HOME", "JAVA_HOME", "LANG", "PATH", "TZ"];
/// Prevents the user's other processes from loading code into the JVM.
const DISABLE_JVM_ATTACH: (&str, &str) = ("JAVA_TOOL_OPTIONS", "-XX:+DisableAttachMechanism");
/// The client gets the first of these capabilities that the agent has. It does not need them, but the kernel denies
/// ptrace access to a process with more capabilities, and the client runs outside its user's containers.
const PTRACE_GUARDS: [Capability; 2] =
    [Capability::CAP_WAKE_ALARM, Capability::CAP_NET_BIND_SERVICE];

/// The Hadoop client. It runs under a shim, so its descendants terminate with it even if the agent dies.
#[derive(Debug, Clone)]
pub struct Hadoop {
    launcher: Arc<dyn Launcher>,
    work_dir: PathBuf,
    /// Hadoop's installation directory. If unset, the client is searched in `PATH`.
    home: Option<PathBuf>,
    stall_timeout: Duration,
    clients: Arc<Queues<Option<u32>>>,
}

impl Hadoop {
    pub fn new(launcher: Arc<dyn Launcher>, work_dir: &Path, flags: &FetcherFlags) -> Self {
        let home = flags.hadoop_home.clone().or_else(|| std::env::var_os(HOME).map(PathBuf::from));
        let stall_timeout = flags.fetcher_stall_timeout;
        let clients = Arc::new(Queues::new(CLIENTS));
        Self { launcher, work_dir: work_dir.to_owned(), home, stall_timeout, clients }
    }

    /// Runs the client as `reader`, and returns the fetched file.
    pub(super) async fn fetch(
        &self,
        uri: &str,
        reader: Option<&Credentials>,
    ) -> Result<fs::File, ContentError> {
        let permit = self.clients.wait(reader.map(|reader| reader.user)).await;
        let (this, uri, reader) = (self.clone(), uri.to_owned(), reader.cloned());
        let cancelled = CancellationToken::new();
        let _cancel_on_drop = cancelled.clone().drop_guard();
        // A separate task cleans up even if the caller is cancelled.
        let fetched = tokio::spawn(async move {
            let _permit = permit;
            let id = Uuid::new_v4().to_string();
            let scratch = sandbox_layout::standalone(&this.work_dir, &id);
            let fetched = this.run(&id, &scratch, &uri, reader.as_ref(), &cancelled).await;
            this.launcher.order(&id, ShimCommand::Kill { grace_ms: 0 });
            // Frees space first: on a full disk the shim could not write the exit status.
            let _ = remove(&scratch);
            this.launcher.wait(&id).await;
            let removed = this.launcher.remove(&id).and_then(|()| remove(&scratch));
            if let Err(error) = removed {
                tracing::warn!(%error, "cannot remove the Hadoop client's temporary files");
            }
            fetched
        });
        fetched.await.map_err(|error| ContentError::Read(io::Error::other(error)))?
    }

    async fn run(
        &self,
        id: &str,
        scratch: &Path,
        uri: &str,
        reader: Option<&Credentials>,
        cancelled: &CancellationToken,
    ) -> Result<fs::File, ContentError> {
        let file = scratch.join("fetched");
        let spec = self.spec(scratch, uri, &file, reader);
        access::create_parent(&self.work_dir, scratch)
            .and_then(|()| sandbox::create_with_output_files(scratch, reader, reader))
            .and_then(|()| access::admit_to_sandbox(&self.work_dir, &spec))
            .map_err(ContentError::Write)?;
        let launched = self.launcher.launch(id, spec, None, CancellationToken::new()).await;
        launched.map_err(|error| {
            let why = format!("cannot be started (check --hadoop-home): {}", error_chain(&error));
            ContentError::Client(why)
        })?;
        let mut end = self.launcher.wait(id);
        let mut progress = Progress { rate: RateMonitor::begin(), bytes: 0 };
        let exit = loop {
            tokio::select! {
                exit = &mut end => break exit,
                () = cancelled.cancelled() => {
                    return Err(ContentError::Client("was cancelled".to_owned()));
                }
                () = sleep(POLL_INTERVAL) => progress.check(scratch, self.stall_timeout)?,
            }
        };
        if exit.status == Some(0) {
            return open(&file, reader).map_err(ContentError::Read);
        }
        let stderr_tail = stderr_tail(&scratch.join("stderr"), reader).unwrap_or_default();
        Err(ContentError::Client(format!("failed: {}", stderr_tail.trim())))
    }

    fn spec(&self, scratch: &Path, uri: &str, file: &Path, reader: Option<&Credentials>) -> Spec {
        let text = |path: &Path| path.to_string_lossy().into_owned();
        let program = self.home.as_ref().map_or("hadoop".to_owned(), |it| text(&it.join(PROGRAM)));
        let variables = std::env::vars_os().filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        });
        let home = self.home.iter().map(|home| (HOME.to_owned(), text(home)));
        let (name, value) = DISABLE_JVM_ATTACH;
        let own = home.chain([(name.to_owned(), value.to_owned())]);
        Spec {
            arguments: [&program, "fs", "-copyToLocal", uri, &text(file)].map(str::to_owned).into(),
            environment: variables.filter(|(name, _)| is_inherited(name)).chain(own).collect(),
            directory: scratch.to_owned(),
            user: reader.cloned(),
            capabilities: reader.filter(|reader| reader.user != 0).and_then(|_| ptrace_guard()),
            ..Spec::default()
        }
    }
}

fn is_inherited(name: &str) -> bool {
    let is_hadoops = name.starts_with("HADOOP_") && name != HOME;
    is_hadoops || name.to_lowercase().ends_with("_proxy") || VARIABLES.contains(&name)
}

fn ptrace_guard() -> Option<Capabilities> {
    let own = caps::read(None, CapSet::Permitted).ok()?;
    let ptrace_guard = PTRACE_GUARDS.into_iter().find(|ptrace_guard| own.contains(ptrace_guard))?;
    Some(Capabilities { effective: ptrace_guard.bitmask(), bounding: u64::MAX })
}

/// Progress of a download.
struct Progress {
    rate: RateMonitor,
    bytes: u64,
}

impl Progress {
    fn check(&mut self, scratch: &Path, stall_timeout: Duration) -> Result<(), ContentError> {
        let files = fs::read_dir(scratch).map_err(ContentError::Read)?.flatten();
        let bytes: u64 = files.filter_map(|file| Some(file.metadata().ok()?.len())).sum();
        if bytes > SIZE_LIMIT_BYTES {
            return Err(DownloadError::TooLarge(SIZE_LIMIT_BYTES).into());
        }
        let directory = fs::File::open(scratch).map_err(ContentError::Read)?;
        disk_space::check(0, directory).map_err(ContentError::Write)?;
        let more = bytes.saturating_sub(self.bytes) as usize;
        self.bytes = bytes;
        if !self.rate.is_fast_enough(more, Instant::now(), stall_timeout) {
            return Err(DownloadError::Slow(stall_timeout).into());
        }
        Ok(())
    }
}

fn stderr_tail(file: &Path, reader: Option<&Credentials>) -> io::Result<String> {
    let mut file = open(file, reader)?;
    let length = file.metadata()?.len() as i64;
    file.seek(SeekFrom::End(-length.min(STDERR_TAIL_BYTES)))?;
    let mut text = Vec::new();
    file.take(STDERR_TAIL_BYTES as u64).read_to_end(&mut text)?;
    Ok(String::from_utf8_lossy(&text).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_inherits_only_allowed_variables() {
        for name in ["PATH", "JAVA_HOME", "HADOOP_CONF_DIR", "https_proxy", "NO_PROXY"] {
            assert!(is_inherited(name), "{name}");
        }
        for name in ["MESOLITH_SECRET", "AWS_SECRET_ACCESS_KEY", "HADOOP_HOME", "LD_PRELOAD"] {
            assert!(!is_inherited(name), "{name}");
        }
    }
}
