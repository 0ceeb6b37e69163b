//! Runs an external CNI plugin.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::os::unix::fs::FileExt;
use std::process::Command;
use std::time::{Duration, Instant};

use rustix::fs::{MemfdFlags, memfd_create};
use serde_json::Value;

/// The timeout of one plugin call.
pub(super) const PLUGIN_TIMEOUT: Duration = Duration::from_secs(60);
/// The interval at which a running plugin is polled.
pub(super) const PAUSE: Duration = Duration::from_millis(2);
/// The CNI error code that requests a later retry.
const TRY_AGAIN_LATER: u64 = 11;
/// The amount of standard error output that is included in a message.
const STDERR_BYTES: usize = 1000;

/// A failed plugin call.
#[derive(Debug)]
pub(super) struct PluginError {
    pub(super) message: String,
    pub(super) is_transient: bool,
}

impl From<String> for PluginError {
    fn from(message: String) -> Self {
        Self { message, is_transient: false }
    }
}

impl From<io::Error> for PluginError {
    fn from(error: io::Error) -> Self {
        format!("failed: {error}").into()
    }
}

/// Runs a plugin to completion and returns its output.
///
/// Its streams are files, because a daemon that it starts could keep a pipe open. Its standard error is `lock`, so a
/// plugin that outlives the agent makes the next agent wait.
pub(super) fn run(
    mut command: Command,
    config: &Value,
    lock: &File,
) -> Result<Vec<u8>, PluginError> {
    let file =
        || memfd_create("plugin", MemfdFlags::CLOEXEC).map(File::from).map_err(io::Error::from);
    let (stdin, mut stdout) = (file()?, file()?);
    stdin.write_all_at(config.to_string().as_bytes(), 0)?;
    lock.set_len(0)?;
    let child = command.stdin(stdin).stdout(stdout.try_clone()?).stderr(lock.try_clone()?).spawn();
    let mut child = child.map_err(|error| format!("cannot be started: {error}"))?;
    let started = Instant::now();
    let status = loop {
        if let Some(status) = child.try_wait()? {
            break status;
        }
        if started.elapsed() > PLUGIN_TIMEOUT {
            let _ = child.kill();
            let _ = child.wait();
            return Err(format!("timed out after {} s", PLUGIN_TIMEOUT.as_secs()).into());
        }
        std::thread::sleep(PAUSE);
    };
    let mut output = Vec::new();
    stdout.rewind()?;
    stdout.read_to_end(&mut output)?;
    if status.success() {
        return Ok(output);
    }
    let error: Value = serde_json::from_slice(&output).unwrap_or_default();
    let mut stderr = [0; STDERR_BYTES];
    let length = lock.read_at(&mut stderr, 0)?;
    let stderr = String::from_utf8_lossy(&stderr[..length]);
    let parts = [error["msg"].as_str(), error["details"].as_str(), Some(stderr.trim())];
    let cause =
        parts.into_iter().flatten().filter(|it| !it.is_empty()).collect::<Vec<_>>().join("; ");
    let cause = if cause.is_empty() { "no error message" } else { &cause };
    Err(PluginError {
        message: format!("failed: {cause}"),
        is_transient: error["code"] == TRY_AGAIN_LATER,
    })
}
