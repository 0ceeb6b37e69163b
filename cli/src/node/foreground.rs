//! Runs a node's daemons as children of this process, and restarts them as their systemd units would.

use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context, bail};
use cli_client::say::say;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep, timeout};

use super::daemons::Daemon;
use super::host::Host;
use crate::daemon::PARENT_PID;
use crate::heap;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const RESTART_DELAY: Duration = Duration::from_secs(5);
/// How long a daemon may take to exit after SIGTERM.
const GRACE_PERIOD: Duration = Duration::from_secs(10);

/// The daemons. They die with this process; their tasks keep running.
#[derive(Debug)]
pub(super) struct Children {
    host: Host,
    /// Each daemon, with the time of its restart if it has exited.
    running: Vec<(Daemon, Child, Option<Instant>)>,
}

fn spawn(host: &Host, daemon: Daemon) -> anyhow::Result<Child> {
    let mut command = Command::from(daemon.command(host)?);
    // Only the join commands go to stdout. Ctrl-C reaches only this process, which then stops the daemons.
    command
        .args([PARENT_PID, &std::process::id().to_string()])
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .process_group(0);
    command.spawn().with_context(|| format!("cannot start the {}", daemon.name()))
}

impl Children {
    pub(super) fn start(host: &Host) -> anyhow::Result<Self> {
        let running = Daemon::of(host).map(|daemon| Ok((daemon, spawn(host, daemon)?, None)));
        Ok(Self { host: host.clone(), running: running.collect::<anyhow::Result<_>>()? })
    }

    /// Fails as soon as a daemon exits.
    pub(super) async fn first_exit(&mut self) -> anyhow::Result<()> {
        loop {
            for (daemon, child, _) in &mut self.running {
                if let Some(status) = child.try_wait()? {
                    bail!("the {} has exited with {status}; its log is above", daemon.name());
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Restarts each daemon that fails. Returns when all have exited successfully.
    pub(super) async fn supervise(&mut self) -> anyhow::Result<()> {
        let mut exits = signal(SignalKind::child())?;
        loop {
            let mut is_done = true;
            for (daemon, child, restart) in &mut self.running {
                let status: Option<ExitStatus> = child.try_wait()?;
                is_done &= status.is_some_and(|it| it.success());
                let Some(status) = status.filter(|it| !it.success()) else { continue };
                match *restart {
                    None => {
                        *restart = Some(Instant::now() + RESTART_DELAY);
                        // Masters that hang must not delay the agent, or its leases would end.
                        if *daemon == Daemon::Agent {
                            timeout(RESTART_DELAY, self.host.check_membership())
                                .await
                                .unwrap_or(Ok(()))?;
                        }
                        say(&format!(
                            "the {} has exited with {status}; restarting it in {RESTART_DELAY:?}",
                            daemon.name()
                        ));
                    }
                    Some(at) if at <= Instant::now() => {
                        (*child, *restart) =
                            (spawn(&Host::open(&self.host.work_dir)?, *daemon)?, None);
                    }
                    Some(_) => {}
                }
            }
            if is_done {
                return Ok(());
            }
            if self.running.iter().any(|(.., restart)| restart.is_some()) {
                sleep(POLL_INTERVAL).await;
            } else {
                heap::trim();
                exits.recv().await;
            }
        }
    }

    /// Stops the daemons, the agent first.
    pub(super) async fn stop(self) {
        for (_, mut child, _) in self.running.into_iter().rev() {
            let Some(pid) = child.id() else { continue };
            // It may have exited already, and it dies with this process in any case.
            let _ = kill(Pid::from_raw(pid as i32), Signal::SIGTERM);
            let _ = timeout(GRACE_PERIOD, child.wait()).await;
        }
    }
}
