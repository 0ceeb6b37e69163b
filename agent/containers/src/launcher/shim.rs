//! The launcher that runs one shim per container and communicates through its runtime directory.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::fd::OwnedFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use agent_model::exit::Exit;
use agent_model::launch::Process;
use agent_shim::channel::Report;
use agent_shim::container::spec::{ShimCommand, Spec};
use agent_shim::executable::Executable;
use agent_shim::fork_server::ForkServer;
use agent_shim::runtime_directory::RuntimeDirectory;
use agent_sys::kernel::{self, is_shortage};
use agent_sys::process::{self, ProcessExt};
use futures::FutureExt;
use futures::future::BoxFuture;
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, waitpid};
use nix::unistd::Pid;
use tokio::io::Interest;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::pool::{Channel, ShimPool};
use super::recycler::Recycler;
use super::{Launcher, LauncherError};

/// Maximum number of shims that start concurrently. More would only wait for CPU time.
const LAUNCHES: usize = 16;
/// How long a launch holds its permit, since it may be blocked on something else.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(2);

/// Number of attempts to fork a shim.
const TRIES: u32 = 3;
/// Poll interval for a container that a previous agent process was starting.
const START_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Delay before a retry after running out of file descriptors.
const SHORTAGE_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Starts each container under its own shim.
#[derive(Debug)]
pub struct ShimLauncher {
    fork_server: Arc<ForkServer>,
    runtime_dir: PathBuf,
    /// The agent's address.
    agent: String,
    launches: Arc<Semaphore>,
    pool: Arc<ShimPool>,
    recycler: Arc<Recycler>,
}

impl ShimLauncher {
    /// Starts the fork server. `executable` is this program, run as `<executable> shim`.
    pub fn new(executable: PathBuf, runtime_dir: PathBuf, agent: String) -> io::Result<Self> {
        let fork_server = Arc::new(ForkServer::start(Executable::new(executable))?);
        let launches = Arc::new(Semaphore::new(LAUNCHES));
        let (pool, recycler) = Default::default();
        Ok(Self { fork_server, runtime_dir, agent, launches, pool, recycler })
    }

    /// Keeps the runtime directories of terminated containers in `store` for later ones. It is emptied first.
    #[must_use]
    pub fn recycling_in(self, store: PathBuf) -> Self {
        Self { recycler: Arc::new(Recycler::new(store)), ..self }
    }
}

/// Waits in the queue of launches. A container that is killed meanwhile must not start: its replacement may already run.
async fn wait_for_permit(
    launches: Arc<Semaphore>,
    cancelled: &CancellationToken,
) -> Result<Option<OwnedSemaphorePermit>, LauncherError> {
    tokio::select! {
        biased;
        () = cancelled.cancelled() => Err(LauncherError::Cancelled),
        permit = launches.acquire_owned() => Ok(permit.ok()),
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
        cancelled: CancellationToken,
    ) -> BoxFuture<'static, Result<Process, LauncherError>> {
        let directory = self.directory(container_id);
        let spec = Spec { agent: self.agent.clone(), ..spec };
        let (fork_server, recycler) = (Arc::clone(&self.fork_server), Arc::clone(&self.recycler));
        let (launches, pool) = (Arc::clone(&self.launches), Arc::clone(&self.pool));
        let (is_reusable, keeps_shim) = (spec.leaves_shim_reusable(), spec.may_keep_shim());
        let container_id = container_id.to_owned();
        async move {
            // A parent container can see and stall the shim of a nested one, so those take no permit.
            let mut permit = match &spec {
                Spec { joined_parent: None, ends_with: None, .. } => {
                    wait_for_permit(launches, &cancelled).await?
                }
                _ => None,
            };
            let (mut tries, mut unwritten) = (TRIES, Some(spec));
            loop {
                let owner = owner.as_ref().map(OwnedFd::try_clone).transpose();
                let (owner, runtime_directory) =
                    (owner.map_err(LauncherError::Shim)?, directory.clone());
                let (fork_server, spec) = (Arc::clone(&fork_server), unwritten.take());
                let idle = (is_reusable && tries == TRIES).then(|| pool.take_idle()).flatten();
                let idle = idle.or_else(|| pool.take_from_slot(&container_id));
                let recycler = Arc::clone(&recycler);
                let channel = run_blocking(move || {
                    spec.map_or(Ok(()), |spec| recycler.create(&runtime_directory, &spec))?;
                    let assigned = idle.filter(|it| it.assign(&runtime_directory).is_ok());
                    assigned.map_or_else(|| start(&fork_server, &runtime_directory.0, owner), Ok)
                })
                .await?;
                let responded = timeout(PERMIT_TIMEOUT, channel.receive()).await;
                drop(permit.take());
                let report = match responded {
                    Ok(responded) => responded,
                    Err(_) => channel.receive().await,
                }
                .map_err(LauncherError::Shim)?;
                if let Ok(Some(process)) = directory.started() {
                    if keeps_shim {
                        pool.add_busy(container_id, channel);
                    }
                    return Ok(process);
                }
                if let Some(Report::Failed(failure)) = report {
                    // Not retried: a second shim's exit status could not be distinguished from this one's.
                    return Err(LauncherError::Program(failure));
                }
                tries -= 1;
                // Retries if the container is unclaimed, as when the fork server was killed.
                if tries == 0 || directory.has_claim() {
                    return outcome(&directory).await;
                }
            }
        }
        .boxed()
    }

    fn pass_shim(&self, predecessor: &str, container_id: &str) {
        if let Some(channel) = self.pool.take_from_slot(predecessor) {
            self.pool.add_to_slot(container_id.to_owned(), channel);
        }
    }

    fn wait_for_start(
        &self,
        container_id: &str,
    ) -> BoxFuture<'static, Result<Process, LauncherError>> {
        wait_for_start(self.directory(container_id)).boxed()
    }

    fn wait(&self, container_id: &str) -> BoxFuture<'static, Exit> {
        let directory = self.directory(container_id);
        let (pool, channel) = (Arc::clone(&self.pool), self.pool.take_busy(container_id));
        let (recycler, container_id) = (Arc::clone(&self.recycler), container_id.to_owned());
        async move {
            let is_released = if let Some(channel) = channel {
                match channel.receive().await {
                    Ok(Some(Report::Idle)) => {
                        pool.add_idle(channel);
                        recycler.release(&directory);
                        true
                    }
                    Ok(Some(Report::IdleInSlot)) => {
                        pool.add_to_slot(container_id, channel);
                        true
                    }
                    _ => false,
                }
            } else {
                recycler.exclude(&directory);
                wait_for_release(&directory).await
            };
            if !is_released && let Ok(Some(shim)) = retry_on_shortage(|| directory.claimant()).await
            {
                wait_for_exit(shim, &directory).await;
            }
            let exit = retry_on_shortage(|| directory.exit()).await;
            or_orphaned(exit, &directory)
        }
        .boxed()
    }

    fn order(&self, container_id: &str, order: ShimCommand) {
        let directory = self.directory(container_id);
        self.recycler.exclude(&directory);
        match send(&directory, &order) {
            Err(error) if is_shortage(&error) => {
                tokio::spawn(async move { retry_on_shortage(|| send(&directory, &order)).await });
            }
            // No reader: the shim has exited, which is about to be reported.
            Err(error) => tracing::debug!(container_id, %error, "cannot send command to shim"),
            Ok(()) => {}
        }
    }

    fn fork_server(&self) -> Arc<ForkServer> {
        Arc::clone(&self.fork_server)
    }

    fn processes(&self, container_id: &str) -> Vec<i32> {
        let Some(shim) = self.directory(container_id).live_shim() else { return Vec::new() };
        let mut processes = vec![shim.pid];
        processes.extend(process::descendants(shim.pid));
        processes
    }

    fn remove(&self, container_id: &str) -> io::Result<()> {
        self.pool.take_busy(container_id);
        self.pool.take_from_slot(container_id);
        // The directory may contain the container's writable layer.
        self.recycler.remove(&self.directory(container_id))
    }
}

async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, LauncherError> {
    let done = tokio::task::spawn_blocking(work).await.map_err(io::Error::other);
    done.and_then(|done| done).map_err(LauncherError::Shim)
}

/// Starts a shim, which reports on the returned channel once its container runs or has failed.
fn start(
    fork_server: &ForkServer,
    directory: &Path,
    owner: Option<OwnedFd>,
) -> io::Result<Channel> {
    let stdin = owner.map_or_else(|| File::open("/dev/null").map(OwnedFd::from), Ok)?;
    let (channel, stdout) = Channel::open()?;
    fork_server.fork(directory, &stdin, &stdout)?;
    Ok(channel)
}

/// Polls for the outcome of a launch whose channel belonged to a previous agent process.
async fn wait_for_start(directory: RuntimeDirectory) -> Result<Process, LauncherError> {
    let shim = retry_on_shortage(|| directory.claimant()).await.map_err(LauncherError::Shim)?;
    let is_starting = || {
        // The order matters: a shim writes its state before it exits.
        Ok(shim.as_ref().is_some_and(Process::is_alive)
            && directory.started()?.is_none()
            && directory.exit()?.is_none())
    };
    while retry_on_shortage(is_starting).await.map_err(LauncherError::Shim)? {
        sleep(START_POLL_INTERVAL).await;
    }
    outcome(&directory).await
}

async fn outcome(directory: &RuntimeDirectory) -> Result<Process, LauncherError> {
    let started = retry_on_shortage(|| directory.started()).await.map_err(LauncherError::Shim)?;
    if let Some(process) = started {
        return Ok(process);
    }
    let exit = retry_on_shortage(|| directory.exit()).await.map_err(LauncherError::Shim)?;
    let failure = exit.and_then(|exit| exit.failure);
    Err(LauncherError::Program(
        failure.unwrap_or_else(|| "the shim exited before the container started".to_owned()),
    ))
}

/// Waits until a reusable shim, which may outlive its container, has closed the control FIFO. Returns whether it has
/// recorded the exit; for other shims, `false` at once.
async fn wait_for_release(directory: &RuntimeDirectory) -> bool {
    let spec = retry_on_shortage(|| directory.read_spec()).await;
    if !spec.is_ok_and(|spec| spec.may_keep_shim()) {
        return false;
    }
    wait_for_closed_control(directory).await;
    matches!(retry_on_shortage(|| directory.exit()).await, Ok(Some(_)))
}

/// Waits until the control FIFO reports an error, because its only reader, the shim, has closed it.
async fn wait_for_closed_control(directory: &RuntimeDirectory) {
    let watch = || kernel::watch_readable(open_control(directory)?.into());
    if let Ok(control) = retry_on_shortage(watch).await {
        let _ = control.ready(Interest::ERROR).await;
    }
}

/// Waits for a process to exit, and reaps it if it is a child, as orphans are when the agent is PID 1.
async fn wait_for_exit(shim: Process, directory: &RuntimeDirectory) {
    let watch = || shim.open()?.map(kernel::watch_readable).transpose();
    match retry_on_shortage(watch).await {
        Err(_) => return,
        // Fails only when the runtime shuts down.
        Ok(Some(pidfd)) => drop(pidfd.readable().await),
        Ok(None) => wait_without_pidfd(shim, directory).await,
    }
    let _ = waitpid(Pid::from_raw(shim.pid), Some(WaitPidFlag::WNOHANG));
}

/// Waits for a shim on kernels before Linux 5.3.
async fn wait_without_pidfd(shim: Process, directory: &RuntimeDirectory) {
    wait_for_closed_control(directory).await;
    let mut delay = START_POLL_INTERVAL;
    // A process that cannot be inspected is neither gone nor a zombie.
    while !shim.is_gone() && process::stat(shim.pid).is_none_or(|it| it.state != 'Z') {
        sleep(delay).await;
        delay = (delay * 2).min(SHORTAGE_RETRY_DELAY);
    }
}

/// Retries while resources are exhausted: a container that cannot be inspected may still be running.
async fn retry_on_shortage<T>(mut work: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        match work() {
            Err(error) if is_shortage(&error) => sleep(SHORTAGE_RETRY_DELAY).await,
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
    kill_orphans(directory);
    Exit { failure: Some(failure), ..Exit::default() }
}

/// Kills the processes that a killed shim left: the container's cgroup, or else its session.
pub(crate) fn kill_orphans(directory: &RuntimeDirectory) {
    if let Ok(Spec { tree: Some(tree), .. }) = directory.read_spec() {
        tree.end();
        return;
    }
    let Ok(Some(first)) = directory.started() else { return };
    let Ok(processes) = process::all() else { return };
    // A PID is not reused while its session has members, so the session is gone.
    if processes.get(&first.pid).is_some_and(|now| now.process != first) {
        return;
    }
    for stat in processes.values() {
        // The session id is the init process's PID. Older processes belong to an earlier session with that id.
        let is_of_session =
            stat.session == first.pid && stat.process.start_time_ticks >= first.start_time_ticks;
        if is_of_session {
            let _ = kill(Pid::from_raw(stat.process.pid), Signal::SIGKILL);
        }
    }
}

fn open_control(directory: &RuntimeDirectory) -> io::Result<File> {
    // Without `O_NONBLOCK`, this would block forever if the shim has exited.
    let control =
        OpenOptions::new().write(true).custom_flags(libc::O_NONBLOCK).open(directory.control())?;
    // If the directory was recycled during that call, the reader is another container's shim.
    directory.0.metadata().map(|_| control)
}

fn send(directory: &RuntimeDirectory, order: &ShimCommand) -> io::Result<()> {
    let mut control = open_control(directory)?;
    let mut line = serde_json::to_vec(order)?;
    line.push(b'\n');
    control.write_all(&line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_kill_cancels_a_queued_launch_even_if_a_permit_is_free_by_then() {
        for freed in [0, 1] {
            let (launches, cancelled) = (Arc::new(Semaphore::new(0)), CancellationToken::new());
            let mut queued = wait_for_permit(Arc::clone(&launches), &cancelled).boxed();
            assert!((&mut queued).now_or_never().is_none());
            cancelled.cancel();
            launches.add_permits(freed);
            assert!(matches!(queued.now_or_never(), Some(Err(LauncherError::Cancelled))));
            assert_eq!(launches.available_permits(), freed);
        }
    }

    /// Checks the outcome of a launch that this process, acting as the shim, started for a previous agent.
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

    /// Checks the signal that kills a session leader whose PID belonged to a container that started `ticks_earlier`.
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
        kill_orphans(&directory);
        kill(Pid::from_raw(pid), Signal::SIGTERM).expect("not reaped");
        assert_eq!(leader.wait().expect("ended").signal(), Some(expected as i32));
    }

    #[test]
    fn a_later_session_with_the_same_number_is_no_orphan() {
        check_orphan(0, Signal::SIGKILL);
        check_orphan(1, Signal::SIGTERM);
    }

    #[tokio::test]
    async fn a_wait_without_a_channel_ends_although_the_shim_lives_on() {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let directory = RuntimeDirectory(temporary.path().to_owned());
        Recycler::default().create(&directory, &Spec::default()).expect("created");
        let control = OpenOptions::new().read(true).write(true).open(directory.control());
        let shim = Process::find(std::process::id() as i32).expect("this process");
        directory
            .claim(&shim, false)
            .and_then(|_| directory.record_started(&shim))
            .expect("written");
        let mut released = std::pin::pin!(wait_for_release(&directory));
        assert_eq!(timeout(START_POLL_INTERVAL, &mut released).await.ok(), None);
        directory.record_exit(&Exit::default()).expect("written");
        drop(control);
        assert!(released.await);
        assert!(wait_for_release(&directory).await, "a repeated wait");
    }

    #[tokio::test]
    async fn the_next_agent_learns_the_outcome_of_a_launch() {
        let first = Process { pid: 7, start_time_ticks: 7 };
        check(|directory| directory.record_started(&first).expect("written"), Ok(first)).await;
        let failed = Exit { failure: Some("no such program".to_owned()), ..Exit::default() };
        check(|it| it.record_exit(&failed).expect("written"), Err("no such program")).await;
    }
}
