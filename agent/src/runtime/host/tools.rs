//! Finds the programs that an agent uses, and reads their versions.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use rustix::fs::{MemfdFlags, memfd_create};

/// Each program, with the argument that prints its version.
const PROGRAMS: [(&str, &str); 6] = [
    ("iptables", "--version"),
    ("nft", "--version"),
    ("restic", "version"),
    ("rsync", "--version"),
    ("wg", "--version"),
    ("wireguard-go", "--version"),
];
const VERSION_TIMEOUT: Duration = Duration::from_secs(5);
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// A program that has printed no version runs again after this long.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
const OUTPUT_BYTES_MAX: usize = 200;

/// The path, the inode, the size and the time of the last change of an executable.
type Identity = (PathBuf, u64, u64, i64);

#[derive(Debug)]
struct Tool {
    identity: Identity,
    version: Option<String>,
    read_at: Instant,
}

/// The programs that were last found.
#[derive(Debug, Default)]
pub(super) struct Tools(BTreeMap<&'static str, Tool>);

impl Tools {
    /// Runs the programs that are new or have been replaced. Returns whether anything may have changed.
    pub(super) fn refresh(&mut self) -> bool {
        let mut has_changed = false;
        for (name, argument) in PROGRAMS {
            let Some(identity) = network::kernel::find_tool(name).and_then(identify) else {
                has_changed |= self.0.remove(name).is_some();
                continue;
            };
            let is_current = |tool: &Tool| {
                tool.identity == identity
                    && (tool.version.is_some() || tool.read_at.elapsed() < RETRY_INTERVAL)
            };
            if !self.0.get(name).is_some_and(is_current) {
                let version = output(&identity.0, argument).as_deref().and_then(version);
                self.0.insert(name, Tool { identity, version, read_at: Instant::now() });
                has_changed = true;
            }
        }
        has_changed
    }

    pub(super) fn versions(&self) -> BTreeMap<String, String> {
        let all = self.0.iter();
        all.map(|(name, tool)| ((*name).to_owned(), tool.version.clone().unwrap_or_default()))
            .collect()
    }
}

fn identify(path: PathBuf) -> Option<Identity> {
    let file = path.metadata().ok()?;
    Some((path, file.ino(), file.size(), file.ctime()))
}

/// Returns the start of a program's output. It goes to a file in memory, because a child of the program could keep a pipe open.
fn output(program: &Path, argument: &str) -> Option<String> {
    let file = File::from(memfd_create("version", MemfdFlags::CLOEXEC).ok()?);
    let mut command = Command::new(program);
    command.arg(argument).stdin(Stdio::null()).stdout(file.try_clone().ok()?).stderr(Stdio::null());
    let (mut child, began) = (command.spawn().ok()?, Instant::now());
    while child.try_wait().ok()?.is_none() {
        if began.elapsed() > VERSION_TIMEOUT {
            let _ = child.kill();
        }
        std::thread::sleep(EXIT_POLL_INTERVAL);
    }
    let mut start = [0; OUTPUT_BYTES_MAX];
    let length = file.read_at(&mut start, 0).ok()?;
    Some(String::from_utf8_lossy(&start[..length]).into_owned())
}

/// Returns the first word of the first line that is a version.
fn version(output: &str) -> Option<String> {
    let words = output.lines().next()?.split_whitespace();
    let mut words = words.map(|word| word.strip_prefix('v').unwrap_or(word));
    words.find(|word| word.starts_with(|it: char| it.is_ascii_digit())).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_read_from_the_first_line() {
        for (output, expected) in [
            ("restic 0.18.0 compiled with go1.24.4 on linux/amd64\n", Some("0.18.0")),
            ("rsync  version 3.4.1  protocol version 32\n", Some("3.4.1")),
            ("iptables v1.8.11 (nf_tables)\n", Some("1.8.11")),
            ("usage: wg\n1.0\n", None),
            ("", None),
        ] {
            assert_eq!(version(output).as_deref(), expected, "{output}");
        }
        assert_eq!(output(Path::new("/bin/echo"), "v1.2").as_deref(), Some("v1.2\n"));
    }
}
