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
use super::download::{Pace, SIZE_LIMIT_BYTES};
use crate::download::DownloadError;
use crate::launcher::Launcher;
use crate::storage::sandbox;

/// The variable that says where Hadoop is installed.
const HOME: &str = "HADOOP_HOME";
/// Where the client is in there.
const PROGRAM: &str = "bin/hadoop";
/// How often it is looked at what has come: not much fits into what stays free of the disk.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// What is told of its complaints, the last of which say why it has ended.
const COMPLAINT_BYTES: i64 = 1000;
/// Clients of each user that run at the same time: they take memory, and may wait for long.
const CLIENTS: usize = 16;
/// What the client gets of the agent's environment, beside what is Hadoop's or names a proxy.
const VARIABLES: [&str; 5] = ["HOME", "JAVA_HOME", "LANG", "PATH", "TZ"];
/// Java lets its user's other programs load code into it, unless it is told not to.
const CLOSED_JAVA: (&str, &str) = ("JAVA_TOOL_OPTIONS", "-XX:+DisableAttachMechanism");
/// The client gets the first of these that the agent has. They are of no use to it, but the kernel lets nobody read or
/// change a process that may do more than he: the client runs outside of its user's containers.
const SHIELDS: [Capability; 2] = [Capability::CAP_WAKE_ALARM, Capability::CAP_NET_BIND_SERVICE];

/// The client, which runs under a shim as containers do: so all that it starts ends with it, whoever dies.
#[derive(Debug, Clone)]
pub struct Hadoop {
    launcher: Arc<dyn Launcher>,
    work_dir: PathBuf,
    /// Where Hadoop is installed; its client is looked for in `PATH` when unset.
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

    /// Has the client run as `reader`, and gives back what it brought.
    pub(super) async fn fetch(
        &self,
        uri: &str,
        reader: Option<&Credentials>,
    ) -> Result<fs::File, ContentError> {
        let turn = self.clients.wait(reader.map(|reader| reader.user)).await;
        let (this, uri, reader) = (self.clone(), uri.to_owned(), reader.cloned());
        let unwanted = CancellationToken::new();
        let _wanted = unwanted.clone().drop_guard();
        // It sees to what is left even if nobody waits for it any more.
        let fetched = tokio::spawn(async move {
            let _turn = turn;
            let id = Uuid::new_v4().to_string();
            let place = sandbox_layout::standalone(&this.work_dir, &id);
            let fetched = this.run(&id, &place, &uri, reader.as_ref(), &unwanted).await;
            this.launcher.order(&id, ShimCommand::Kill { grace_ms: 0 });
            // On a disk that the client has filled its shim could not write how it ended.
            let _ = remove(&place);
            this.launcher.wait(&id).await;
            let removed = this.launcher.remove(&id).and_then(|()| remove(&place));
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
        place: &Path,
        uri: &str,
        reader: Option<&Credentials>,
        unwanted: &CancellationToken,
    ) -> Result<fs::File, ContentError> {
        sandbox::make_files(place, reader, reader).map_err(ContentError::Write)?;
        let file = place.join("fetched");
        let launched = self.launcher.launch(id, self.spec(place, uri, &file, reader), None).await;
        launched.map_err(|error| {
            let why = format!("cannot be started (check --hadoop-home): {}", error_chain(&error));
            ContentError::Client(why)
        })?;
        let mut end = self.launcher.wait(id);
        let mut progress = Progress { pace: Pace::begin(), bytes: 0 };
        let exit = loop {
            tokio::select! {
                exit = &mut end => break exit,
                () = unwanted.cancelled() => {
                    return Err(ContentError::Client("was cancelled".to_owned()));
                }
                () = sleep(LOOK_EVERY) => progress.check(place, self.stall_timeout)?,
            }
        };
        if exit.status == Some(0) {
            return open(&file, reader).map_err(ContentError::Read);
        }
        let complaint = complaint(&place.join("stderr"), reader).unwrap_or_default();
        Err(ContentError::Client(format!("failed: {}", complaint.trim())))
    }

    fn spec(&self, place: &Path, uri: &str, file: &Path, reader: Option<&Credentials>) -> Spec {
        let text = |path: &Path| path.to_string_lossy().into_owned();
        let program = self.home.as_ref().map_or("hadoop".to_owned(), |it| text(&it.join(PROGRAM)));
        let variables = std::env::vars_os().filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        });
        let home = self.home.iter().map(|home| (HOME.to_owned(), text(home)));
        let (name, value) = CLOSED_JAVA;
        let own = home.chain([(name.to_owned(), value.to_owned())]);
        Spec {
            arguments: [&program, "fs", "-copyToLocal", uri, &text(file)].map(str::to_owned).into(),
            environment: variables.filter(|(name, _)| is_given(name)).chain(own).collect(),
            directory: place.to_owned(),
            user: reader.cloned(),
            capabilities: reader.filter(|reader| reader.user != 0).and_then(|_| shield()),
            ..Spec::default()
        }
    }
}

fn is_given(name: &str) -> bool {
    let is_hadoops = name.starts_with("HADOOP_") && name != HOME;
    is_hadoops || name.to_lowercase().ends_with("_proxy") || VARIABLES.contains(&name)
}

fn shield() -> Option<Capabilities> {
    let own = caps::read(None, CapSet::Permitted).ok()?;
    let shield = SHIELDS.into_iter().find(|shield| own.contains(shield))?;
    Some(Capabilities { effective: shield.bitmask(), bounding: u64::MAX })
}

/// What has come until now.
struct Progress {
    pace: Pace,
    bytes: u64,
}

impl Progress {
    fn check(&mut self, place: &Path, stall_timeout: Duration) -> Result<(), ContentError> {
        let files = fs::read_dir(place).map_err(ContentError::Read)?.flatten();
        let bytes: u64 = files.filter_map(|file| Some(file.metadata().ok()?.len())).sum();
        if bytes > SIZE_LIMIT_BYTES {
            return Err(DownloadError::TooLarge(SIZE_LIMIT_BYTES).into());
        }
        let directory = fs::File::open(place).map_err(ContentError::Read)?;
        disk_space::take(0, directory).map_err(ContentError::Write)?;
        let more = bytes.saturating_sub(self.bytes) as usize;
        self.bytes = bytes;
        if !self.pace.keeps_up(more, Instant::now(), stall_timeout) {
            return Err(DownloadError::Slow(stall_timeout).into());
        }
        Ok(())
    }
}

fn complaint(file: &Path, reader: Option<&Credentials>) -> io::Result<String> {
    let mut file = open(file, reader)?;
    let length = file.metadata()?.len() as i64;
    file.seek(SeekFrom::End(-length.min(COMPLAINT_BYTES)))?;
    let mut text = Vec::new();
    file.take(COMPLAINT_BYTES as u64).read_to_end(&mut text)?;
    Ok(String::from_utf8_lossy(&text).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_gets_little_of_the_agents_environment() {
        for name in ["PATH", "JAVA_HOME", "HADOOP_CONF_DIR", "https_proxy", "NO_PROXY"] {
            assert!(is_given(name), "{name}");
        }
        for name in ["MESOLITH_SECRET", "AWS_SECRET_ACCESS_KEY", "HADOOP_HOME", "LD_PRELOAD"] {
            assert!(!is_given(name), "{name}");
        }
    }
}
