//! Runs the programs that copy data. Everything here blocks.

use std::fs::File;
use std::io::{self, IsTerminal, Read, Seek, Write};
use std::os::unix::fs::FileExt;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

const POLL_MAX: Duration = Duration::from_millis(20);
const OUTPUT_BYTES_MAX: u64 = 1 << 20;
/// The number of lines of its standard error that a failure quotes.
const LINES_QUOTED: usize = 3;
/// How much slower a timeout runs while its program computes, or waits for a CPU.
const RUNNABLE_FACTOR: u32 = 20;
/// The scripts of a [`ProcessGroup`]. Its input has a line if it is dropped, and ends without one if this process dies.
const KILL: &str = "read line; kill -s KILL 0";
const INTERRUPT_FIRST: &str =
    "trap '' INT; read line || { kill -s INT 0; sleep 10; }; kill -s KILL 0";

/// Called while a program runs. An error kills the program.
pub type Watch<'a> = &'a mut dyn FnMut() -> io::Result<()>;

/// The leader of a process group, which kills the group when it is dropped or this process dies.
#[derive(Debug)]
struct ProcessGroup(Child);

impl ProcessGroup {
    /// Creates the group in which `command` will run.
    fn create(command: &mut Command, script: &str) -> io::Result<Self> {
        let leader = Command::new("/bin/sh")
            .args(["-c", script])
            .stdin(Stdio::piped())
            .process_group(0)
            .spawn()?;
        let group = Self(leader);
        command.process_group(i32::try_from(group.0.id()).map_err(io::Error::other)?);
        Ok(group)
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        let _ = self.0.stdin.take().map(|mut input| input.write_all(b"\n"));
        let _ = self.0.wait();
    }
}

/// A program that is killed with its children when it is dropped or this process dies. A survivor would write into the
/// target of the next attempt.
#[derive(Debug)]
pub struct Running {
    pub child: Child,
    name: &'static str,
    errors: File,
    _group: Option<ProcessGroup>,
}

impl Running {
    /// Starts a program that messages call `name`.
    pub fn start(name: &'static str, command: &mut Command) -> io::Result<Self> {
        Self::start_in_group(name, command, KILL)
    }

    /// Like [`Self::start`], but if this process dies, the program receives SIGINT and has ten seconds to clean up.
    pub(crate) fn start_with_cleanup(
        name: &'static str,
        command: &mut Command,
    ) -> io::Result<Self> {
        Self::start_in_group(name, command, INTERRUPT_FIRST)
    }

    fn start_in_group(name: &'static str, command: &mut Command, script: &str) -> io::Result<Self> {
        let errors = tempfile::tempfile()?;
        let failed = |error: io::Error| io::Error::other(format!("cannot run {name}: {error}"));
        // restic's ssh can prompt only from the terminal's process group.
        let may_prompt = name == "restic" && io::stdin().is_terminal();
        let group = (!may_prompt)
            .then(|| ProcessGroup::create(command, script))
            .transpose()
            .map_err(failed)?;
        match command.stderr(errors.try_clone()?).spawn() {
            Ok(child) => {
                reset_oom_score(child.id());
                Ok(Self { child, name, errors, _group: group })
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Err(io::Error::new(
                error.kind(),
                format!("{name} is not installed; install the package of that name"),
            )),
            Err(error) => Err(failed(error)),
        }
    }

    /// Waits for the exit, and fails with the program's message unless its code is 0 or `tolerated`.
    pub fn finish(mut self, tolerated: &[i32], watch: Watch<'_>) -> io::Result<()> {
        let mut pause = Duration::from_millis(1);
        let status = loop {
            if let Some(status) = self.child.try_wait()? {
                break status;
            }
            watch().map_err(|error| self.quote(error.kind(), &error.to_string()))?;
            std::thread::sleep(pause);
            pause = (pause + pause / 4).min(POLL_MAX);
        };
        if status.success() || status.code().is_some_and(|it| tolerated.contains(&it)) {
            return Ok(());
        }
        let signal =
            if status.code().is_none() { format!(" with {status}") } else { String::new() };
        Err(self.quote(io::ErrorKind::Other, &format!("{} failed{signal}", self.name)))
    }

    /// Fails with `cause` and [`io::ErrorKind::TimedOut`] if the program is blocked for `timeout` in total. Deriving a key can
    /// take longer on a busy host.
    pub(crate) fn finish_within(self, timeout: Duration, cause: &str) -> io::Result<()> {
        let (pid, mut polled_at, mut spent) = (self.child.id(), Instant::now(), Duration::ZERO);
        self.finish(&[], &mut || {
            let elapsed = std::mem::replace(&mut polled_at, Instant::now()).elapsed();
            spent += if is_runnable(pid) { elapsed / RUNNABLE_FACTOR } else { elapsed };
            if spent > timeout {
                Err(io::Error::new(io::ErrorKind::TimedOut, cause))
            } else {
                Ok(())
            }
        })
    }

    /// Kills the program once its standard error has a message. Fails if it exits without that.
    pub(crate) fn wait_for_message(
        mut self,
        is_wanted: fn(&str) -> bool,
        watch: Watch<'_>,
    ) -> io::Result<()> {
        // The program shares the file's offset, which a read must not move.
        let mut errors = vec![0; OUTPUT_BYTES_MAX as usize];
        loop {
            let has_exited = self.child.try_wait()?.is_some();
            let length = self.errors.read_at(&mut errors, 0)?;
            if is_wanted(&String::from_utf8_lossy(&errors[..length])) {
                return Ok(());
            } else if has_exited {
                return Err(self.quote(io::ErrorKind::Other, &format!("{} has exited", self.name)));
            }
            watch().map_err(|error| self.quote(error.kind(), &error.to_string()))?;
            std::thread::sleep(POLL_MAX);
        }
    }

    fn quote(&mut self, kind: io::ErrorKind, cause: &str) -> io::Error {
        let text = read(&mut self.errors).unwrap_or_default();
        let lines: Vec<_> =
            text.lines().map(str::trim).filter(|it| !it.is_empty()).take(LINES_QUOTED).collect();
        io::Error::new(
            kind,
            if lines.is_empty() {
                cause.to_owned()
            } else {
                format!("{cause}: {}", lines.join("; "))
            },
        )
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // It has usually exited.
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }
}

/// Takes the daemons' protection from the OOM killer away from a new child. A prune or a copy can exhaust the memory, and
/// is repeated if it is killed.
pub fn reset_oom_score(child: u32) {
    // It may have exited.
    let _ = std::fs::write(format!("/proc/{child}/oom_score_adj"), "0");
}

/// Runs `check` and `work` at the same time. The watch of `work` fails once the check has failed, whose error takes precedence.
pub fn concurrently<T>(
    check: impl FnOnce() -> io::Result<()> + Send,
    work: impl FnOnce(Watch<'_>) -> io::Result<T>,
) -> io::Result<T> {
    let failure = OnceLock::<io::Error>::new();
    let result = std::thread::scope(|scope| {
        std::thread::Builder::new().spawn_scoped(scope, || {
            if let Err(error) = check() {
                failure.get_or_init(|| error);
            }
        })?;
        work(&mut || failure.get().map_or(Ok(()), |error| Err(error.kind().into())))
    });
    failure.into_inner().map_or(result, Err)
}

/// Returns whether any thread of a process runs, or waits for a CPU.
fn is_runnable(pid: u32) -> bool {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    let mut lines = threads.filter_map(|it| std::fs::read_to_string(it.path().join("stat")).ok());
    lines.any(|it| it.rsplit_once(") ").is_some_and(|(_, fields)| fields.starts_with('R')))
}

/// Reads what a program has written to a temporary file.
pub(crate) fn read(file: &mut File) -> io::Result<String> {
    let mut bytes = Vec::new();
    file.rewind()?;
    file.take(OUTPUT_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_blocked_program_times_out_and_a_computing_one_does_not() {
        let run = |script| {
            let running = Running::start("bash", Command::new("bash").args(["-c", script]))?;
            running.finish_within(Duration::from_secs(1), "late")
        };
        let error = run("sleep 60").expect_err("a timeout");
        assert_eq!((error.kind(), error.to_string()), (io::ErrorKind::TimedOut, "late".to_owned()));
        run("while ((SECONDS < 3)); do :; done").expect("no timeout");
    }

    #[test]
    fn a_failed_check_ends_concurrent_work_and_overrides_its_success() {
        let denied = || Err(io::Error::other("denied"));
        let endless = concurrently(denied, |watch| {
            Running::start("sleep", Command::new("sleep").arg("1000"))?.finish(&[], watch)
        });
        assert_eq!(endless.expect_err("ended").to_string(), "denied");

        let (sender, receiver) = std::sync::mpsc::channel();
        let late = move || receiver.recv().map_err(io::Error::other).and_then(|()| denied());
        let finished = concurrently(late, |_| sender.send(()).map_err(io::Error::other));
        assert_eq!(finished.expect_err("overridden").to_string(), "denied");
        assert_eq!(concurrently(|| Ok(()), |watch| watch().map(|()| 7)).expect("passed"), 7);
    }

    #[test]
    fn a_program_does_not_inherit_the_oom_score() {
        const SCORE: &str = "/proc/self/oom_score_adj";
        // A negative score needs CAP_SYS_RESOURCE. Without that, a score above 0 may be the minimum.
        if std::fs::write(SCORE, "0").is_err() {
            return;
        }
        std::fs::write(SCORE, "1").expect("raised");
        let running = Running::start("sleep", Command::new("sleep").arg("60")).expect("started");
        let score = std::fs::read_to_string(format!("/proc/{}/oom_score_adj", running.child.id()));
        std::fs::write(SCORE, "0").expect("restored");
        assert_eq!(score.expect("read"), "0\n");
    }

    #[test]
    fn a_cancelled_program_leaves_no_child() {
        let mut command = Command::new("sh");
        command.args(["-c", "(echo; sleep 60; echo survived) & wait"]).stdout(Stdio::piped());
        let mut running = Running::start("sh", &mut command).expect("started");
        let mut output = running.child.stdout.take().expect("piped");
        output.read_exact(&mut [0]).expect("the child runs");
        running.finish(&[], &mut || Err(io::Error::other("cancelled"))).expect_err("cancelled");
        assert_eq!(io::read_to_string(output).expect("read"), "");
    }
}
