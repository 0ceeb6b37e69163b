//! Runs the programs that copy data. Everything here blocks.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::process::{Child, Command};
use std::time::Duration;

const POLL_MAX: Duration = Duration::from_millis(20);
const OUTPUT_BYTES_MAX: u64 = 1 << 20;
/// The number of lines of its standard error that a failure quotes.
const LINES_QUOTED: usize = 3;

/// Called while a program runs. An error kills the program.
pub type Watch<'a> = &'a mut dyn FnMut() -> io::Result<()>;

/// A program that is killed when it is dropped.
#[derive(Debug)]
pub struct Running {
    pub child: Child,
    name: &'static str,
    errors: File,
}

impl Running {
    /// Starts a program that messages call `name`.
    pub fn start(name: &'static str, command: &mut Command) -> io::Result<Self> {
        let errors = tempfile::tempfile()?;
        match command.stderr(errors.try_clone()?).spawn() {
            Ok(child) => Ok(Self { child, name, errors }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Err(io::Error::new(
                error.kind(),
                format!("{name} is not installed; install the package of that name"),
            )),
            Err(error) => Err(io::Error::other(format!("cannot run {name}: {error}"))),
        }
    }

    /// Waits for the exit, and fails with the program's message unless its code is 0 or `tolerated`.
    pub fn finish(mut self, tolerated: &[i32], watch: Watch<'_>) -> io::Result<()> {
        let mut pause = Duration::from_millis(1);
        let status = loop {
            if let Some(status) = self.child.try_wait()? {
                break status;
            }
            watch().map_err(|error| self.quote(&error.to_string()))?;
            std::thread::sleep(pause);
            pause = (pause + pause / 4).min(POLL_MAX);
        };
        if status.success() || status.code().is_some_and(|it| tolerated.contains(&it)) {
            return Ok(());
        }
        Err(self.quote(&format!("{} failed", self.name)))
    }

    fn quote(&mut self, cause: &str) -> io::Error {
        let text = read(&mut self.errors).unwrap_or_default();
        let lines: Vec<_> =
            text.lines().map(str::trim).filter(|it| !it.is_empty()).take(LINES_QUOTED).collect();
        io::Error::other(if lines.is_empty() {
            cause.to_owned()
        } else {
            format!("{cause}: {}", lines.join("; "))
        })
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // It has usually exited.
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }
}

/// Reads what a program has written to a temporary file.
pub(crate) fn read(file: &mut File) -> io::Result<String> {
    let mut bytes = Vec::new();
    file.rewind()?;
    file.take(OUTPUT_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
