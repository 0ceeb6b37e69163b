//! Reads process identity, ancestry and usage from `/proc`, guarding against PID reuse.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::fd::OwnedFd;

use agent_model::launch::Process;

use crate::{kernel, kernel_files};

/// `PF_EXITING` and `PF_FORKNOEXEC` among the flags of a process (`proc_pid_stat(5)`).
const ENDS_AS_FORK: u64 = 0x04 | 0x40;

/// What `/proc/<pid>/stat` says of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stat {
    pub process: Process,
    pub state: char,
    pub parent: i32,
    pub session: i32,
    /// Whether it is ending or has ended as the fork that it was, without having run another program.
    pub ends_as_fork: bool,
    /// Time in user mode, with that of children that ended and were waited for.
    pub user_ticks: u64,
    /// Time in the kernel, with that of children that ended and were waited for.
    pub system_ticks: u64,
    pub threads: u32,
    pub resident_pages: u64,
}

/// Reads `/proc/<pid>/stat`; nothing when there is no such process.
pub fn stat(pid: i32) -> Option<Stat> {
    parse_stat(pid, &kernel_files::read(format!("/proc/{pid}/stat")).ok()?)
}

fn parse_stat(pid: i32, text: &str) -> Option<Stat> {
    // The command name stands in parentheses and may hold anything, parentheses and spaces too.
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

/// Every process there is, by pid: one pass over `/proc`.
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

/// The processes below `root`, without itself, parents before their children.
///
/// Reads only that tree (`/proc/<pid>/task/*/children`), so its cost does not grow with the
/// machine.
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
    /// The process that has this pid now, if any.
    fn find(pid: i32) -> Option<Self>;

    /// A descriptor that stands for it, and for no later process with the same pid.
    fn open(&self) -> io::Result<OwnedFd>;

    /// Whether it is gone for certain. A zombie is not, nor one that cannot be looked at.
    fn is_gone(&self) -> bool;

    /// Whether this very process still runs (a zombie does not).
    fn is_alive(&self) -> bool;
}

impl ProcessExt for Process {
    fn find(pid: i32) -> Option<Self> {
        stat(pid).map(|stat| stat.process)
    }

    fn open(&self) -> io::Result<OwnedFd> {
        let descriptor = kernel::open_process(self.pid)?;
        // Only now is it sure whose it is.
        if Self::find(self.pid) == Some(*self) {
            Ok(descriptor)
        } else {
            Err(io::Error::from_raw_os_error(libc::ESRCH))
        }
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
    fn a_fork_that_ends_is_told_from_a_program_that_does() {
        let check = |flags: u64, expected| {
            let text =
                format!("7 (a) Z 1 7 7 0 -1 {flags} 0 0 0 0 11 12 1 2 20 0 3 0 500 4096 9 0");
            assert_eq!(parse_stat(7, &text).map(|it| it.ends_as_fork), Some(expected), "{flags:x}");
        };
        check(0x0040_844c, true);
        check(0x0040_840c, false);
        // one that is just becoming another program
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
    fn a_name_that_is_no_text_hides_no_process() {
        let script = r"printf '\377' > /proc/$$/comm; echo; read never";
        let mut shell = Command::new("sh");
        shell.args(["-c", script]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut shell = shell.spawn().expect("sh");
        shell.stdout.take().expect("a pipe").read_exact(&mut [0]).expect("it has its name");
        assert!(Process::find(shell.id() as i32).is_some_and(|found| !found.is_gone()));
        shell.wait().expect("it ends with its input");
    }

    #[test]
    fn damaged_text_is_no_process() {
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
