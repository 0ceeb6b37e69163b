//! Spawns, reaps and kills the processes of a local cluster.
//!
//! Tasks outlive their agent, so this process becomes a child subreaper in order to find them at
//! shutdown.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::process::{Command, Stdio};
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::prctl;
use nix::sys::signal::{Signal as SignalNumber, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::{Instant, sleep, timeout_at};

use super::plan::Member;
use crate::daemon::PARENT_PID;

/// How long members may take to exit after SIGTERM.
const GRACE_PERIOD: Duration = Duration::from_secs(5);
/// How long killed processes may take to disappear.
const KILL_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval between rounds of SIGKILL.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// The child processes, by pid.
#[derive(Debug)]
pub(super) struct Children {
    members: BTreeMap<Pid, String>,
    sigchld: Signal,
}

/// A member that has exited.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ChildExit {
    pub(super) name: String,
    pub(super) pid: Pid,
    /// Such as `exit status 1` or `SIGKILL`.
    pub(super) how: String,
}

impl Children {
    pub(super) fn new() -> io::Result<Self> {
        prctl::set_child_subreaper(true)?;
        Ok(Self { members: BTreeMap::new(), sigchld: signal(SignalKind::child())? })
    }

    /// Spawns this executable as a member, with stdout and stderr redirected to its log.
    pub(super) fn start(&mut self, member: &Member) -> io::Result<Pid> {
        let log = File::options().create(true).append(true).open(&member.log)?;
        // The host's Mesos configuration must not connect this cluster to a real one.
        let variables = std::env::vars_os().filter(|(name, _)| {
            let name = name.to_string_lossy();
            let is_flag = name.starts_with("MESOS_") && !name.starts_with("MESOS_NATIVE_");
            !is_flag && !name.starts_with("LIBPROCESS_ADVERTISE_")
        });
        let child = Command::new(std::env::current_exe()?)
            .env_clear()
            .envs(variables)
            .args(&member.arguments)
            .args([PARENT_PID, &std::process::id().to_string()])
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        let pid = Pid::from_raw(child.id() as i32);
        self.members.insert(pid, member.name.clone());
        Ok(pid)
    }

    /// Waits for the next member to exit. Cancel safe. Await it continuously, because it also reaps orphans.
    pub(super) async fn next_exit(&mut self) -> ChildExit {
        loop {
            if let Some(exit) = self.reap() {
                return exit;
            }
            self.sigchld.recv().await;
        }
    }

    /// Stops the members, then kills all remaining descendants.
    pub(super) async fn end(mut self) {
        for pid in self.members.keys() {
            // It may have exited already.
            let _ = kill(*pid, SignalNumber::SIGTERM);
        }
        let deadline = Instant::now() + GRACE_PERIOD;
        while !self.members.is_empty() {
            if timeout_at(deadline, self.next_exit()).await.is_err() {
                break;
            }
        }
        let deadline = Instant::now() + KILL_TIMEOUT;
        while kill_descendants() && Instant::now() < deadline {
            while self.reap().is_some() {}
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Reaps exited children until one of them is a member.
    fn reap(&mut self) -> Option<ChildExit> {
        loop {
            let status = match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
                Err(Errno::EINTR) => continue,
                Err(_) | Ok(WaitStatus::StillAlive) => return None,
                Ok(status) => status,
            };
            let Some((pid, how)) = describe_exit(status) else {
                continue;
            };
            if let Some(name) = self.members.remove(&pid) {
                return Some(ChildExit { name, pid, how });
            }
        }
    }
}

fn describe_exit(status: WaitStatus) -> Option<(Pid, String)> {
    match status {
        WaitStatus::Exited(pid, code) => Some((pid, format!("exit status {code}"))),
        WaitStatus::Signaled(pid, signal, _) => Some((pid, signal.as_str().to_owned())),
        _ => None,
    }
}

/// Kills all descendants and returns whether there were any.
fn kill_descendants() -> bool {
    let found = descendants(Pid::this());
    for pid in &found {
        // It may have exited already.
        let _ = kill(*pid, SignalNumber::SIGKILL);
    }
    !found.is_empty()
}

/// Returns all descendants of a process.
fn descendants(root: Pid) -> BTreeSet<Pid> {
    let mut children: BTreeMap<Pid, Vec<Pid>> = BTreeMap::new();
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let numbers = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    for pid in numbers.map(Pid::from_raw) {
        if let Some(parent) = parent(pid) {
            children.entry(parent).or_default().push(pid);
        }
    }
    let mut found = BTreeSet::new();
    let mut open = vec![root];
    while let Some(pid) = open.pop() {
        let new = children.remove(&pid).unwrap_or_default();
        open.extend(&new);
        found.extend(new);
    }
    found
}

/// Reads the parent pid from `/proc/<pid>/stat`, or returns `None` if the process has exited.
fn parent(pid: Pid) -> Option<Pid> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The name in parentheses may contain any character. The state and the parent pid follow it.
    let (_, rest) = stat.rsplit_once(')')?;
    let parent = rest.split_whitespace().nth(1)?.parse().ok()?;
    Some(Pid::from_raw(parent))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grandchildren_are_descendants() {
        let mut shell = Command::new("/bin/sh")
            .args(["-c", "sleep 60 & echo $!; wait"])
            .stdout(Stdio::piped())
            .spawn()
            .expect("a shell");
        let mut line = String::new();
        let stdout = shell.stdout.take().expect("a pipe");
        io::BufRead::read_line(&mut io::BufReader::new(stdout), &mut line).expect("a line");
        let grandchild = Pid::from_raw(line.trim().parse().expect("a number"));
        let child = Pid::from_raw(shell.id() as i32);
        let found = descendants(Pid::this());
        assert!(found.contains(&child) && found.contains(&grandchild), "{found:?}");
        assert_eq!(descendants(child), BTreeSet::from([grandchild]));
        kill(grandchild, SignalNumber::SIGKILL).expect("the grandchild lives");
        shell.wait().expect("our child");
        assert_eq!(parent(child), None);
    }
}
