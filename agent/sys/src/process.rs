//! Reads process identity, ancestry and usage from `/proc`, guarding against PID reuse.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::fd::OwnedFd;

use agent_model::launch::Process;

use crate::{kernel, kernel_files};

/// `PF_EXITING` and `PF_FORKNOEXEC` among the flags of a process (`proc_pid_stat(5)`).
const ENDS_AS_FORK: u64 = 0x04 | 0x40;

/// The fields of `/proc/<pid>/stat` that the agent uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stat {
    pub process: Process,
    pub state: char,
    pub parent: i32,
    pub session: i32,
    /// Whether it is exiting or has exited without ever calling `exec`.
    pub ends_as_fork: bool,
    /// User CPU time, including reaped children.
    pub user_ticks: u64,
    /// System CPU time, including reaped children.
    pub system_ticks: u64,
    pub threads: u32,
    pub resident_pages: u64,
}

/// Reads `/proc/<pid>/stat`, or returns `None` if the process does not exist.
pub fn stat(pid: i32) -> Option<Stat> {
    parse_stat(pid, &kernel_files::read(format!("/proc/{pid}/stat")).ok()?)
}

fn parse_stat(pid: i32, text: &str) -> Option<Stat> {
    // The command name is in parentheses, and may itself contain parentheses and spaces.
    let (_, rest) = text.rsplit_once(')')?;
    let fields: Vec<&str> = rest.split_ascii_whitespace().collect();
    let number = |index: usize| fields.get(index).and_then(|field| field.parse::<u64>().ok());
    let signed = |index: usize| fields.get(index).and_then(|field| field.parse::<i32>().ok());
    Some(Stat {
        process: Process { pid, start_time_ticks: number(19)? },
        state: fields.first()?.chars().next()?,
        parent: signed(1)?,
        session: signed(3)?,
        ends_as_fork: number(6)? & ENDS_AS_FORK == ENDS_AS_FORK,
        user_ticks: number(11)? + number(13)?,
        system_ticks: number(12)? + number(14)?,
        threads: number(17)? as u32,
        resident_pages: number(21)?,
    })
}

/// Returns all processes by PID, in one pass over `/proc`.
pub fn all() -> io::Result<BTreeMap<i32, Stat>> {
    let mut processes = BTreeMap::new();
    for entry in fs::read_dir("/proc")? {
        let name = entry?.file_name();
        let pid = name.to_str().and_then(|name| name.parse().ok());
        if let Some(stat) = pid.and_then(stat) {
            processes.insert(stat.process.pid, stat);
        }
    }
    Ok(processes)
}

/// Returns the descendants of `root`, parents before their children.
///
/// It reads only that tree (`/proc/<pid>/task/*/children`), so its cost does not depend on the host's other processes.
pub fn descendants(root: i32) -> Vec<i32> {
    let mut found = Vec::new();
    let mut next = 0;
    let mut parent = root;
    loop {
        found.extend(children(parent));
        let Some(pid) = found.get(next) else { return found };
        parent = *pid;
        next += 1;
    }
}

fn children(pid: i32) -> Vec<i32> {
    let Ok(threads) = fs::read_dir(format!("/proc/{pid}/task")) else { return Vec::new() };
    let mut found = Vec::new();
    for thread in threads.flatten() {
        if let Ok(text) = fs::read_to_string(thread.path().join("children")) {
            found.extend(text.split_ascii_whitespace().filter_map(|pid| pid.parse::<i32>().ok()));
        }
    }
    found
}

/// Looks up a process in `/proc`.
pub trait ProcessExt: Sized {
    /// Returns the process that currently has this PID.
    fn find(pid: i32) -> Option<Self>;

    /// Opens a pidfd for this process, never for a later one with the same PID. Returns `None` before Linux 5.3.
    fn open(&self) -> io::Result<Option<OwnedFd>>;

    /// Returns whether it is certainly gone. A zombie is not, nor is a process that cannot be inspected.
    fn is_gone(&self) -> bool;

    /// Returns whether this process is still running. A zombie is not.
    fn is_alive(&self) -> bool;
}

impl ProcessExt for Process {
    fn find(pid: i32) -> Option<Self> {
        stat(pid).map(|stat| stat.process)
    }

    fn open(&self) -> io::Result<Option<OwnedFd>> {
        let descriptor = match kernel::open_process(self.pid) {
            Err(error) if kernel::is_unimplemented(&error) => None,
            opened => Some(opened?),
        };
        // Checked after opening, in case the PID was reused.
        if self.is_gone() { Err(io::Error::from_raw_os_error(libc::ESRCH)) } else { Ok(descriptor) }
    }

    fn is_gone(&self) -> bool {
        match kernel_files::read(format!("/proc/{}/stat", self.pid)) {
            Ok(text) => parse_stat(self.pid, &text).is_none_or(|stat| stat.process != *self),
            Err(error) => !kernel::is_shortage(&error),
        }
    }

    fn is_alive(&self) -> bool {
        stat(self.pid).is_some_and(|stat| stat.process == *self && !matches!(stat.state, 'Z' | 'X'))
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn this_process_is_alive_and_another_start_time_is_not() {
        let pid = std::process::id() as i32;
        let process = Process::find(pid).expect("this process");
        assert!(process.is_alive());
        assert!(!Process { start_time_ticks: process.start_time_ticks + 1, ..process }.is_alive());
    }

    #[test]
    fn an_exit_without_exec_is_detected() {
        let check = |flags: u64, expected| {
            let text =
                format!("7 (a) Z 1 7 7 0 -1 {flags} 0 0 0 0 11 12 1 2 20 0 3 0 500 4096 9 0");
            assert_eq!(parse_stat(7, &text).map(|it| it.ends_as_fork), Some(expected), "{flags:x}");
        };
        check(0x0040_844c, true);
        check(0x0040_840c, false);
        // A process that is about to call `exec`.
        check(0x0040_0040, false);
    }

    #[test]
    fn command_names_may_hold_parentheses_and_spaces() {
        let text = "7 (a) b (c) S 1 7 7 0 -1 0 0 0 0 0 11 12 1 2 20 0 3 0 500 4096 9 0";
        let stat = parse_stat(7, text).expect("parsed");
        assert_eq!((stat.parent, stat.session, stat.threads), (1, 7, 3));
        assert_eq!((stat.user_ticks, stat.system_ticks, stat.resident_pages), (12, 14, 9));
        assert_eq!(stat.process.start_time_ticks, 500);
    }

    #[test]
    fn a_non_utf8_name_does_not_hide_a_process() {
        let script = r"printf '\377' > /proc/$$/comm; echo; read never";
        let mut shell = Command::new("sh");
        shell.args(["-c", script]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut shell = shell.spawn().expect("sh");
        shell.stdout.take().expect("a pipe").read_exact(&mut [0]).expect("it has its name");
        assert!(Process::find(shell.id() as i32).is_some_and(|found| !found.is_gone()));
        shell.wait().expect("it ends with its input");
    }

    #[test]
    fn malformed_stat_lines_are_rejected() {
        for text in ["", "7", "7 (a", "7 (a) S", "7 (a) S x y"] {
            assert_eq!(parse_stat(7, text), None);
        }
    }

    #[test]
    fn a_child_is_a_descendant() {
        let mut child = Command::new("sleep").arg("30").spawn().expect("sleep");
        assert!(descendants(std::process::id() as i32).contains(&(child.id() as i32)));
        child.kill().expect("kill");
        child.wait().expect("wait");
    }
}
