//! Runs a node's daemons as children of this process, and restarts them as their systemd units would.

use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context, bail};
use cli_client::say::say;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::daemons::Daemon;
use super::host::Host;
use crate::daemon::PARENT_PID;
use crate::heap;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The delay of a restart after a first crash, and after a crash within [`CRASH_WINDOW`] of the previous one.
const FIRST_DELAY: Duration = Duration::from_millis(500);
const REPEATED_DELAY: Duration = Duration::from_secs(5);
const CRASH_WINDOW: Duration = Duration::from_secs(60);
/// How long a daemon may take to exit after SIGTERM.
const GRACE_PERIOD: Duration = Duration::from_secs(10);

/// The daemons. They die with this process; their tasks keep running.
#[derive(Debug)]
pub(super) struct Children {
    host: Host,
    running: Vec<(Daemon, Child, Restart)>,
}

/// When a daemon is restarted.
#[derive(Debug, Default)]
struct Restart {
    crashed_at: Option<Instant>,
    /// Set while the daemon is down.
    due_at: Option<Instant>,
}

impl Restart {
    /// Schedules the restart after a crash, and returns its delay.
    fn schedule(&mut self, now: Instant) -> Duration {
        let is_repeated = self.crashed_at.replace(now).is_some_and(|it| now < it + CRASH_WINDOW);
        let delay = if is_repeated { REPEATED_DELAY } else { FIRST_DELAY };
        self.due_at = Some(now + delay);
        delay
    }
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
        let running =
            Daemon::of(host).map(|daemon| Ok((daemon, spawn(host, daemon)?, Restart::default())));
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
                match restart.due_at {
                    None => {
                        let delay = restart.schedule(Instant::now());
                        // Masters that hang must not delay the agent, or its leases would end.
                        if *daemon == Daemon::Agent {
                            timeout(delay, self.host.check_membership()).await.unwrap_or(Ok(()))?;
                        }
                        say(&format!(
                            "the {} has exited with {status}; restarting it in {delay:?}",
                            daemon.name()
                        ));
                    }
                    Some(at) if at <= Instant::now() => {
                        (*child, restart.due_at) =
                            (spawn(&Host::open(&self.host.work_dir)?, *daemon)?, None);
                    }
                    Some(_) => {}
                }
            }
            if is_done {
                return Ok(());
            }
            if let Some(due_at) = self.running.iter().filter_map(|(.., it)| it.due_at).min() {
                let _ = timeout_at(due_at, exits.recv()).await;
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

#[cfg(test)]
mod tests {
    use std::fs;
    use std::time::SystemTime;

    use super::*;

    /// The seconds since the previous crash, and the delay of the restart.
    const CRASHES: [(u64, Duration); 5] = [
        (0, FIRST_DELAY),
        (1, REPEATED_DELAY),
        (30, REPEATED_DELAY),
        (130, FIRST_DELAY),
        (6, REPEATED_DELAY),
    ];

    #[test]
    fn only_repeated_crashes_back_off() {
        let (mut restart, mut now) = (Restart::default(), Instant::now());
        for (seconds, delay) in CRASHES {
            now += Duration::from_secs(seconds);
            assert_eq!((restart.schedule(now), restart.due_at), (delay, Some(now + delay)));
        }
    }

    #[test]
    fn the_units_have_the_same_delays() {
        for unit in [
            include_str!("units/master.service"),
            include_str!("units/agent.service"),
            include_str!("../../package/mesos-master.service"),
            include_str!("../../package/mesos-slave.service"),
        ] {
            assert!(unit.contains(&format!("\nRestartSec={FIRST_DELAY:?}\n")), "{unit}");
            assert!(unit.contains("\nStartLimitIntervalSec=0\n"), "{unit}");
            let line = unit.lines().find(|it| it.starts_with("ExecStopPost=")).expect("a command");
            let script = line.split('\'').nth(1).expect("a script").replace("$$", "$");
            let directory = tempfile::tempdir().expect("a temporary directory");
            let marker = directory.path().join("crashed");
            let slept = |result: &str| {
                let mut shell = std::process::Command::new("sh");
                shell.args(["-c", &script.replace("sleep", "printf")]).arg(&marker);
                let output = shell.env("SERVICE_RESULT", result).output().expect("a shell");
                let seconds = String::from_utf8_lossy(&output.stdout).parse().unwrap_or(0.0);
                Duration::from_secs_f64(seconds)
            };
            for (seconds, delay) in CRASHES {
                if let Ok(file) = fs::File::open(&marker) {
                    let crashed_at = SystemTime::now() - Duration::from_secs(seconds);
                    file.set_modified(crashed_at).expect("set");
                }
                assert_eq!(slept("success"), Duration::ZERO);
                assert_eq!(FIRST_DELAY + slept("signal"), delay, "after {seconds} s");
            }
        }
    }
}
