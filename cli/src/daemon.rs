//! Runs a master or an agent until it receives a termination signal.

use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use cli_client::interrupt::Interrupts;
use nix::sys::prctl;
use nix::sys::signal::Signal;
use nix::unistd::{Pid, getppid};

use crate::heap;

/// Ties a process's lifetime to its parent's.
#[derive(Debug, Args)]
pub(crate) struct ParentWatch {
    /// Die as soon as this process dies, which must be the parent
    #[arg(long, hide = true, value_name = "PID")]
    parent_pid: Option<i32>,
}

/// How long an exiting daemon waits for blocking work. A disk may never respond.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// Periodic work visits the idle blocking threads in turn, so a longer time would keep those of a burst, with their heaps.
const THREAD_KEEP_ALIVE: Duration = Duration::from_secs(2);

/// Flag that makes a process die with its parent.
pub(crate) const PARENT_PID: &str = "--parent-pid";

impl ParentWatch {
    /// Installs the parent-death signal. Call it before anything else.
    fn install(&self) -> anyhow::Result<()> {
        let Some(parent) = self.parent_pid else {
            return Ok(());
        };
        prctl::set_pdeathsig(Signal::SIGKILL)?;
        // The parent may have died before the signal was installed.
        let is_parent = getppid() == Pid::from_raw(parent);
        anyhow::ensure!(is_parent, "process {parent} is not the parent of this process");
        Ok(())
    }
}

/// Runs `work`, passing it a future that completes on SIGTERM or SIGINT.
pub(crate) fn run<W, E>(
    parent_watch: &ParentWatch,
    work: impl FnOnce(std::pin::Pin<Box<dyn Future<Output = ()> + Send>>) -> W,
) -> anyhow::Result<ExitCode>
where
    W: Future<Output = Result<(), E>>,
    E: std::error::Error + Send + Sync + 'static,
{
    parent_watch.install()?;
    heap::disable_huge_pages();
    heap::trim();
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.on_thread_park(heap::trim);
    let runtime = builder.enable_all().thread_keep_alive(THREAD_KEEP_ALIVE).build()?;
    let ended = runtime.block_on(async {
        let mut interrupts = Interrupts::new()?;
        let shutdown = async move {
            interrupts.next().await;
        };
        work(Box::pin(shutdown)).await?;
        Ok(ExitCode::SUCCESS)
    });
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    ended
}
