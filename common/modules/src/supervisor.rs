//! Starts a module's process, connects to it, and restarts it when it exits or stops responding.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hyper_util::rt::TokioIo;
use nix::sys::prctl;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use tempfile::TempDir;
use tokio::net::UnixStream;
use tokio::process::{Child, Command};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tonic::Request;
use tonic::transport::{Channel, Endpoint};

use crate::api::{Empty, Lifecycle};
use crate::client::{Connection, Module};
use crate::manifest::Declaration;

const API_VERSION: u32 = 1;
const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.binpb"));
const SOCKET: &str = "socket";
const START_TIMEOUT: Duration = Duration::from_secs(30);
const CONNECT_INTERVAL: Duration = Duration::from_millis(10);
const BACKOFF_MIN: Duration = Duration::from_millis(100);
/// A process that runs for this long also resets the backoff.
const BACKOFF_MAX: Duration = Duration::from_secs(10);
/// Time between SIGTERM and SIGKILL at shutdown.
const GRACE_PERIOD: Duration = Duration::from_secs(2);

/// Keeps the process running until the sender of `stop` is dropped.
pub(crate) async fn supervise(
    module: Arc<Module>,
    declaration: Declaration,
    mut stop: watch::Receiver<()>,
) {
    let mut backoff = BACKOFF_MIN;
    loop {
        let started = Instant::now();
        let Err(cause) = run(&module, &declaration, &mut stop).await else { return };
        if started.elapsed() >= BACKOFF_MAX {
            backoff = BACKOFF_MIN;
        }
        tracing::warn!(
            module = module.name(),
            cause,
            "module stopped; restarting it in {backoff:?}"
        );
        module.process.send_modify(|process| {
            process.is_running = false;
            process.connection = None;
            process.restarts += 1;
            process.last_failure = Some(cause);
        });
        if timeout(backoff, stop.changed()).await.is_ok() {
            return;
        }
        backoff = BACKOFF_MAX.min(backoff * 2);
    }
}

/// Runs the process once. Returns `Ok` only at shutdown.
async fn run(
    module: &Module,
    declaration: &Declaration,
    stop: &mut watch::Receiver<()>,
) -> Result<(), String> {
    let executable = declaration.executable.display();
    let (mut child, directory) =
        spawn(declaration).map_err(|error| format!("cannot run {executable}: {error}"))?;
    let (pid, _stdin) = (child.id(), child.stdin.take());
    let signal_group = |signal| _ = pid.map(|pid| killpg(Pid::from_raw(pid as i32), signal));
    tracing::info!(module = module.name(), pid, "module started");
    module.process.send_modify(|process| process.is_running = true);
    let result = tokio::select! {
        status = child.wait() => Err(match status {
            Ok(status) => format!("{executable} terminated with {status}; its output is on stderr"),
            Err(error) => format!("cannot wait for {executable}: {error}"),
        }),
        cause = serve(module, directory) => Err(cause),
        _ = stop.changed() => Ok(()),
    };
    if result.is_ok() {
        signal_group(Signal::SIGTERM);
        let _ = timeout(GRACE_PERIOD, child.wait()).await;
    }
    signal_group(Signal::SIGKILL);
    let _ = timeout(GRACE_PERIOD, child.kill()).await;
    result
}

#[expect(unsafe_code, reason = "the parent-death signal must be set between fork and exec")]
fn spawn(declaration: &Declaration) -> io::Result<(Child, TempDir)> {
    let directory = tempfile::Builder::new()
        .prefix("mesolith-module-")
        .permissions(Permissions::from_mode(0o700))
        .tempdir()?;
    let descriptors = directory.path().join("descriptors.binpb");
    fs::write(&descriptors, DESCRIPTORS)?;
    let mut command = Command::new(&declaration.executable);
    command
        .env("MESOLITH_MODULE_NAME", &declaration.name)
        .env("MESOLITH_MODULE_PARAMETERS", serde_json::to_string(&declaration.parameters)?)
        .env("MESOLITH_MODULE_SOCKET", directory.path().join(SOCKET))
        .env("MESOLITH_MODULE_DESCRIPTORS", descriptors)
        .stdin(Stdio::piped())
        .stdout(io::stderr())
        .process_group(0);
    // SAFETY: the closure makes one async-signal-safe system call and does not allocate.
    unsafe { command.pre_exec(|| Ok(prctl::set_pdeathsig(Signal::SIGKILL)?)) };
    Ok((command.spawn()?, directory))
}

/// Connects once a flag selects the module. Returns the reason why the process must be restarted.
async fn serve(module: &Module, directory: TempDir) -> String {
    let _ = module.process.subscribe().wait_for(|process| process.is_selected).await;
    let (channel, methods) =
        match timeout(START_TIMEOUT, connect(&directory.path().join(SOCKET))).await {
            Ok(Ok(connected)) => connected,
            Ok(Err(cause)) => return cause,
            Err(_) => {
                return format!("no handshake on MESOLITH_MODULE_SOCKET within {START_TIMEOUT:?}");
            }
        };
    // Deleted now, so that no other process can connect and a crash of the daemon leaves no files.
    drop(directory);
    let connection = Arc::new(Connection::new(channel));
    module.process.send_modify(|process| {
        process.connection = Some(Arc::clone(&connection));
        process.methods = methods.into_iter().collect();
    });
    connection.unresponsive.notified().await;
    "the process does not respond".to_owned()
}

async fn connect(socket: &Path) -> Result<(Channel, Vec<String>), String> {
    let mut stream = loop {
        match UnixStream::connect(socket).await {
            Ok(stream) => break Some(TokioIo::new(stream)),
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                return Err(format!(
                    "cannot use {}: {error}; set a shorter TMPDIR",
                    socket.display()
                ));
            }
            Err(_) => sleep(CONNECT_INTERVAL).await,
        }
    };
    // The channel must not reconnect: another user could create the deleted path again.
    let connector = tower::service_fn(move |_: http::Uri| {
        std::future::ready(
            stream.take().ok_or_else(|| io::Error::other("the module closed its connection")),
        )
    });
    let channel = Endpoint::from_static("http://localhost").connect_with_connector_lazy(connector);
    let response = Lifecycle::HANDSHAKE.send(channel.clone(), Request::new(Empty {})).await;
    let response =
        response.map_err(|status| format!("the handshake failed: {:?}", status.message()))?;
    match response.api_version {
        API_VERSION => Ok((channel, response.methods)),
        other => Err(format!("it uses API version {other}, and only {API_VERSION} is supported")),
    }
}
