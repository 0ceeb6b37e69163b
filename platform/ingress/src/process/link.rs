//! Starts, finds and stops the proxies of an agent. Each has a control socket in the agent's directory.

use std::ffi::OsString;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::net::TcpListener;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::io::Interest;
use tokio::net::UnixStream;
use tokio::time::timeout;

use super::VERB;
use super::control::{self, Channel, Hello, Identity, Instruction, TIMEOUT};
use crate::config::{self, Config};
use crate::proxy::Listeners;
use crate::report::Activity;

const SOCKET_PREFIX: &str = "ingress-proxy-";
/// Receives a proxy's fatal error.
const LOG_FILE: &str = "proxy.log";

/// The connection to one proxy.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) name: OsString,
    pub(super) hello: Hello,
    channel: Channel,
    sent: Arc<Config>,
}

/// Returns the time in microseconds, as a number that does not repeat.
pub(super) fn unique() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_micros() as u64
}

/// Lists the names of the control sockets.
pub(super) fn sockets(directory: &Path) -> Vec<OsString> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten().map(|it| it.file_name());
    entries.filter(|it| it.as_encoded_bytes().starts_with(SOCKET_PREFIX.as_bytes())).collect()
}

/// Returns a path that fits into a socket address, however long that of the directory is.
fn short_path(directory: &File, name: impl AsRef<Path>) -> PathBuf {
    Path::new(&format!("/proc/self/fd/{}", directory.as_raw_fd())).join(name)
}

/// Starts a proxy, and returns its process id.
pub(super) fn spawn(
    (executable, directory): (&Path, &Path),
    identity: &Identity,
    listeners: &Listeners,
) -> io::Result<Option<u32>> {
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    let open = File::open(directory)?;
    let path = short_path(&open, format!("{SOCKET_PREFIX}{}.sock", unique()));
    let control = std::os::unix::net::UnixListener::bind(&path)?;
    let file = File::options().read(true).custom_flags(nix::libc::O_PATH).open(&path)?;
    let (own, stdin) = std::os::unix::net::UnixStream::pair()?;
    let all = [control.as_fd(), file.as_fd()].into_iter().chain(control::descriptors(listeners));
    control::send_descriptors(&own, &all.collect::<Vec<_>>())?;
    // The runtime reaps a child that was dropped.
    let child = tokio::process::Command::new(executable)
        .args([VERB, &serde_json::to_string(identity)?])
        .env_clear()
        .current_dir(directory)
        .stdin(OwnedFd::from(stdin))
        .stdout(Stdio::null())
        .stderr(File::options().create(true).append(true).open(directory.join(LOG_FILE))?)
        .spawn()?;
    Ok(child.id())
}

impl Link {
    /// Connects to a proxy, and receives its listening sockets. Deletes the socket of one that is gone or hangs.
    pub(super) async fn open(
        directory: &Path,
        name: OsString,
    ) -> io::Result<(Self, Vec<TcpListener>)> {
        let path = directory.join(&name);
        let opening = async {
            let open = File::open(directory)?;
            let stream = UnixStream::connect(short_path(&open, &name)).await?;
            let receive = || control::receive_descriptors(&stream);
            let descriptors = stream.async_io(Interest::READABLE, receive).await?;
            let mut channel = Channel::new(stream);
            let link =
                Self { name, hello: channel.receive().await?, channel, sent: Arc::default() };
            Ok((link, descriptors.into_iter().map(TcpListener::from).collect()))
        };
        let result: io::Result<_> =
            timeout(TIMEOUT, opening).await.unwrap_or_else(|it| Err(it.into()));
        result.inspect_err(|error| {
            if matches!(error.kind(), io::ErrorKind::ConnectionRefused | io::ErrorKind::TimedOut) {
                let _ = fs::remove_file(path);
            }
        })
    }

    /// Brings the proxy up to date, and returns its activity. Kills a proxy that hangs.
    pub(super) async fn exchange(
        &mut self,
        config: &Arc<Config>,
        retires: bool,
    ) -> io::Result<Activity> {
        let is_same = Arc::ptr_eq(&self.sent, config);
        let changes = if is_same { Vec::new() } else { config::changes(&self.sent, config) };
        self.sent = config.clone();
        self.hello.is_retired |= retires;
        let exchange = async {
            self.channel.send(&Instruction { changes, retires }).await?;
            timeout(TIMEOUT, self.channel.receive()).await?
        };
        let result: io::Result<Activity> = exchange.await;
        if result.as_ref().is_err_and(|it| it.kind() == io::ErrorKind::TimedOut) {
            // Its socket is still open, so the id is still its own.
            let _ = kill(Pid::from_raw(self.hello.pid as i32), Signal::SIGKILL);
        }
        result
    }
}

/// Makes the proxies of a directory exit, and close all their connections.
pub fn stop(directory: &Path) {
    for name in sockets(directory) {
        // Another process may have deleted it.
        let _ = fs::remove_file(directory.join(name));
    }
}

/// Stops the proxies of all agents whose directory is below the canonical path `under`.
pub fn stop_below(under: &Path) {
    for process in fs::read_dir("/proc").into_iter().flatten().flatten().map(|it| it.path()) {
        let arguments = fs::read(process.join("cmdline")).unwrap_or_default();
        if arguments.split(|it| *it == 0).nth(1) == Some(VERB.as_bytes())
            && let Ok(directory) = fs::read_link(process.join("cwd"))
            && directory.starts_with(under)
            && directory.join(LOG_FILE).exists()
        {
            stop(&directory);
        }
    }
}
