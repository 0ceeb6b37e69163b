//! The launcher that runs one shim per container and communicates through its runtime directory.

use std::ffi::OsString;
use std::fs::{DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use agent_model::exit::Exit;
use agent_model::launch::Process;
use agent_shim::container::spec::{ShimCommand, Spec};
use agent_shim::entry::ANSWER;
use agent_shim::executable::Executable;
use agent_shim::fork_server::ForkServer;
use agent_shim::runtime_directory::RuntimeDirectory;
use agent_sys::kernel::{self, is_shortage};
use agent_sys::process::{self, ProcessExt};
use agent_sys::remove::remove;
use futures::FutureExt;
use futures::future::BoxFuture;
use nix::sys::signal::{Signal, kill};
use nix::sys::stat::Mode;
use nix::sys::wait::{WaitPidFlag, waitpid};
use nix::unistd::{Pid, mkfifo};
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe::Receiver;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::{Launcher, LauncherError};

/// Shims that are started at the same time. More would only wait for the processors.
const LAUNCHES: usize = 16;
/// How long one counts among them: it may wait for something else.
const LAUNCH_SHARE: Duration = Duration::from_secs(2);

/// Most that is read of what a shim says.
const ANSWER_BYTES_MAX: usize = 512;
/// How often a shim is asked for that does not come.
const TRIES: u32 = 3;
/// Pause between two looks at a container that another agent process was starting.
const START_PAUSE: Duration = Duration::from_millis(5);
/// Pause before something is tried again for which there were too few files.
const PAUSE: Duration = Duration::from_secs(1);

/// Starts each container under a shim of its own.
#[derive(Debug)]
pub struct ShimLauncher {
    executable: Arc<Executable>,
    nursery: Arc<ForkServer>,
    runtime_dir: PathBuf,
    /// Where the agent is reached.
    agent: String,
    launches: Arc<Semaphore>,
}

impl ShimLauncher {
    /// `executable` is this program, run as `<executable> shim`.
    pub fn new(executable: PathBuf, runtime_dir: PathBuf, agent: String) -> io::Result<Self> {
        let executable = Arc::new(Executable::new(executable));
        let nursery = Arc::new(ForkServer::start(executable.clone())?);
        let launches = Arc::new(Semaphore::new(LAUNCHES));
        Ok(Self { executable, nursery, runtime_dir, agent, launches })
    }
}

impl Launcher for ShimLauncher {
    fn directory(&self, container_id: &str) -> RuntimeDirectory {
        RuntimeDirectory(self.runtime_dir.join(container_id))
    }

    fn launch(
        &self,
        container_id: &str,
        spec: Spec,
        owner: Option<OwnedFd>,
    ) -> BoxFuture<'static, Result<Process, LauncherError>> {
        let directory = self.directory(container_id);
        let spec = Spec { agent: self.agent.clone(), ..spec };
        let nursery = Arc::clone(&self.nursery);
        let launches = Arc::clone(&self.launches);
        async move {
            // Whom another container sees that one can hold up.
            let mut permit = match &spec {
                Spec { host: None, ends_with: None, .. } => launches.acquire_owned().await.ok(),
                _ => None,
            };
            let (mut tries, mut unwritten) = (TRIES, Some(spec));
            loop {
                let owner = owner.as_ref().map(OwnedFd::try_clone).transpose();
                let (owner, place) = (owner.map_err(LauncherError::Shim)?, directory.clone());
                let (nursery, spec) = (Arc::clone(&nursery), unwritten.take());
                let answer = run_blocking(move || {
                    spec.map_or(Ok(()), |spec| prepare(&place, &spec))?;
                    start(&nursery, &place.0, owner)
                })
                .await?;
                let mut answer = pin!(wait_for_answer(answer));
                let answered = timeout(LAUNCH_SHARE, &mut answer).await;
                drop(permit.take());
                let failure = match answered {
                    Ok(answered) => answered,
                    Err(_) => answer.await,
                }
                .map_err(LauncherError::Shim)?;
                if let Ok(Some(process)) = directory.started() {
                    return Ok(process);
                }
                if let Some(failure) = failure {
                    // No other is asked for, whose exit could not be told from what this one has written.
                    return Err(LauncherError::Program(failure));
                }
                tries -= 1;
                // The nursery may have been killed, and then nobody has the container.
                if tries == 0 || directory.has_claim() {
                    return outcome(&directory).await;
                }
            }
        }
        .boxed()
    }

    fn wait_for_start(
        &self,
        container_id: &str,
    ) -> BoxFuture<'static, Result<Process, LauncherError>> {
        wait_for_start(self.directory(container_id)).boxed()
    }

    fn wait(&self, container_id: &str) -> BoxFuture<'static, Exit> {
        let directory = self.directory(container_id);
        async move {
            let claimant = patiently(|| directory.claimant()).await.ok().flatten();
            if let Some(shim) = claimant {
                wait_for_end(shim).await;
            }
            let exit = patiently(|| directory.exit()).await;
            or_orphaned(exit, &directory)
        }
        .boxed()
    }

    fn order(&self, container_id: &str, order: ShimCommand) {
        let directory = self.directory(container_id);
        match send(&directory, order) {
            Err(error) if is_shortage(&error) => {
                tokio::spawn(async move { patiently(|| send(&directory, order)).await });
            }
            // No reader: the shim has ended, and its end is about to be told.
            Err(error) => tracing::debug!(container_id, %error, "cannot send command to shim"),
            Ok(()) => {}
        }
    }

    fn beside(&self, container_id: &str) -> Vec<OsString> {
        let directory = self.directory(container_id).0;
        vec![self.executable.path().into(), "shim".into(), directory.into()]
    }

    fn processes(&self, container_id: &str) -> Vec<i32> {
        let Some(shim) = self.directory(container_id).living_shim() else { return Vec::new() };
        let mut processes = vec![shim.pid];
        processes.extend(process::descendants(shim.pid));
        processes
    }

    fn remove(&self, container_id: &str) -> io::Result<()> {
        // The changes of a container to its image may be in there.
        remove(&self.directory(container_id).0)
    }
}

async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, LauncherError> {
    let done = tokio::task::spawn_blocking(work).await.map_err(io::Error::other);
    done.and_then(|done| done).map_err(LauncherError::Shim)
}

fn prepare(directory: &RuntimeDirectory, spec: &Spec) -> io::Result<()> {
    // Closed to everybody else: the environment may hold secrets, and orders kill.
    DirBuilder::new().recursive(true).mode(0o700).create(&directory.0)?;
    match mkfifo(&directory.control(), Mode::S_IRUSR | Mode::S_IWUSR) {
        Ok(()) | Err(nix::Error::EEXIST) => {}
        Err(error) => return Err(error.into()),
    }
    directory.open_claim()?;
    directory.write_spec(spec)
}

/// Starts a shim; it answers on the returned pipe once its container runs or has failed to.
fn start(nursery: &ForkServer, directory: &Path, owner: Option<OwnedFd>) -> io::Result<OwnedFd> {
    let stdin = owner.map_or_else(|| File::open("/dev/null").map(OwnedFd::from), Ok)?;
    let (answer, stdout) = io::pipe()?;
    nursery.fork(directory, &stdin, &stdout.into())?;
    Ok(answer.into())
}

/// Tells why the shim has failed, if it says so. Whether the container runs, or the shim has died, its directory says.
async fn wait_for_answer(answer: OwnedFd) -> io::Result<Option<String>> {
    let mut text = [0; ANSWER_BYTES_MAX];
    let length = Receiver::from_owned_fd(answer)?.read(&mut text).await?;
    let text = String::from_utf8_lossy(&text[..length]);
    Ok((!text.is_empty() && !text.starts_with(ANSWER)).then(|| text.into_owned()))
}

/// What comes of a start whose answer goes to another agent process, or to none.
async fn wait_for_start(directory: RuntimeDirectory) -> Result<Process, LauncherError> {
    let shim = patiently(|| directory.claimant()).await.map_err(LauncherError::Shim)?;
    let is_starting = || {
        // In this order: what a shim says it says before it ends.
        Ok(shim.as_ref().is_some_and(Process::is_alive)
            && directory.started()?.is_none()
            && directory.exit()?.is_none())
    };
    while patiently(is_starting).await.map_err(LauncherError::Shim)? {
        sleep(START_PAUSE).await;
    }
    outcome(&directory).await
}

async fn outcome(directory: &RuntimeDirectory) -> Result<Process, LauncherError> {
    let started = patiently(|| directory.started()).await.map_err(LauncherError::Shim)?;
    if let Some(process) = started {
        return Ok(process);
    }
    let exit = patiently(|| directory.exit()).await.map_err(LauncherError::Shim)?;
    let failure = exit.and_then(|exit| exit.failure);
    Err(LauncherError::Program(
        failure.unwrap_or_else(|| "the shim exited before the container started".to_owned()),
    ))
}

/// Waits for the end of a process, and reaps it if it is a child of ours: those that nobody else has are those of the first
/// process of a machine.
async fn wait_for_end(process: Process) {
    let Ok(end) = patiently(|| kernel::watch_process(process.pid)).await else { return };
    // Only now is it sure that the descriptor is not of a later process with the same pid.
    if process.is_gone() {
        return;
    }
    // It fails only when the runtime goes down, and the agent with it.
    let _ = end.readable().await;
    let _ = waitpid(Pid::from_raw(process.pid), Some(WaitPidFlag::WNOHANG));
}

/// Tries again for as long as there is only too little of something: what cannot be looked at now may still run.
async fn patiently<T>(mut work: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        match work() {
            Err(error) if is_shortage(&error) => sleep(PAUSE).await,
            result => return result,
        }
    }
}

fn or_orphaned(exit: io::Result<Option<Exit>>, directory: &RuntimeDirectory) -> Exit {
    let failure = match exit {
        Ok(Some(exit)) => return exit,
        Ok(None) => {
            "the container's shim exited unexpectedly; the container's exit status is unknown"
                .to_owned()
        }
        Err(error) => format!("cannot read the container's exit status: {error}"),
    };
    end_orphans(directory);
    Exit { failure: Some(failure), ..Exit::default() }
}

/// Kills what a shim that was itself killed has left: its container's cgroup, or else its session.
pub(crate) fn end_orphans(directory: &RuntimeDirectory) {
    if let Ok(Spec { tree: Some(tree), .. }) = directory.read_spec() {
        tree.end();
        return;
    }
    let Ok(Some(first)) = directory.started() else { return };
    let Ok(processes) = process::all() else { return };
    // No process gets the pid of a session that has any: this is a later one.
    if processes.get(&first.pid).is_some_and(|now| now.process != first) {
        return;
    }
    for stat in processes.values() {
        // The session has the first process's pid; what started before that process is of another
        // session that had the number earlier.
        let is_of_session =
            stat.session == first.pid && stat.process.start_time_ticks >= first.start_time_ticks;
        if is_of_session {
            let _ = kill(Pid::from_raw(stat.process.pid), Signal::SIGKILL);
        }
    }
}

fn send(directory: &RuntimeDirectory, order: ShimCommand) -> io::Result<()> {
    // Without O_NONBLOCK this would wait for ever for a shim that has ended.
    let mut control =
        OpenOptions::new().write(true).custom_flags(libc::O_NONBLOCK).open(directory.control())?;
    let mut line = serde_json::to_vec(&order)?;
    line.push(b'\n');
    control.write_all(&line)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What an agent hears of a container whose shim, this process, was starting it for another one.
    async fn check(then: impl FnOnce(&RuntimeDirectory), expected: Result<Process, &str>) {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let directory = RuntimeDirectory(temporary.path().to_owned());
        let shim = Process::find(std::process::id() as i32).expect("this process");
        assert!(directory.claim(&shim, false).expect("claimed"));
        let started = tokio::spawn(wait_for_start(directory.clone()));
        then(&directory);
        let started = started.await.expect("no panic");
        assert_eq!(started.map_err(|error| error.to_string()), expected.map_err(str::to_owned));
    }

    /// Whether the leader of a session is killed as an orphan of a container that began so much earlier with the same pid.
    fn check_orphan(ticks_earlier: u64, expected: Signal) {
        use std::os::unix::process::ExitStatusExt;
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let directory = RuntimeDirectory(temporary.path().to_owned());
        let mut command = std::process::Command::new("setsid");
        let mut leader = command.args(["sleep", "1000"]).spawn().expect("started");
        let pid = leader.id() as i32;
        while process::stat(pid).expect("a child").session != pid {
            std::thread::yield_now();
        }
        let mut first = Process::find(pid).expect("a child");
        first.start_time_ticks -= ticks_earlier;
        directory
            .claim(&first, false)
            .and_then(|_| directory.record_started(&first))
            .expect("written");
        end_orphans(&directory);
        kill(Pid::from_raw(pid), Signal::SIGTERM).expect("not reaped");
        assert_eq!(leader.wait().expect("ended").signal(), Some(expected as i32));
    }

    #[test]
    fn a_later_session_with_the_same_number_is_no_orphan() {
        check_orphan(0, Signal::SIGKILL);
        check_orphan(1, Signal::SIGTERM);
    }

    #[tokio::test]
    async fn a_start_is_heard_of_by_the_next_agent() {
        let first = Process { pid: 7, start_time_ticks: 7 };
        check(|directory| directory.record_started(&first).expect("written"), Ok(first)).await;
        let failed = Exit { failure: Some("no such program".to_owned()), ..Exit::default() };
        check(|it| it.record_exit(&failed).expect("written"), Err("no such program")).await;
    }
}
