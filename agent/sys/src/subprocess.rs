//! Runs an operator-supplied program with a timeout and an output limit.

use std::io;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::process::Command;
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum size of the output.
const SIZE_LIMIT_BYTES: u64 = 1 << 20;
/// Maximum length of the reported standard error.
const STDERR_BYTES_MAX: u64 = 1000;

/// Why a program returned no output.
#[derive(Debug, thiserror::Error)]
pub enum SubprocessError {
    #[error("failed: {0}")]
    Io(#[from] io::Error),
    #[error("timed out after {} s", TIMEOUT.as_secs())]
    TimedOut,
    #[error("failed with {status}: {}", if errors.is_empty() { "no error message" } else { errors })]
    Failed { status: ExitStatus, errors: String },
}

/// Runs a program with `request` on its standard input, and returns its output.
pub async fn ask(command: Command, request: &[u8]) -> Result<Vec<u8>, SubprocessError> {
    timeout(TIMEOUT, communicate(command, request)).await.unwrap_or(Err(SubprocessError::TimedOut))
}

async fn communicate(mut command: Command, request: &[u8]) -> Result<Vec<u8>, SubprocessError> {
    let mut program = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let closed = || io::Error::other("cannot capture the program's output");
    let mut input = program.stdin.take().ok_or_else(closed)?;
    let output = program.stdout.take().ok_or_else(closed)?;
    let errors = program.stderr.take().ok_or_else(closed)?;
    let write_request = async {
        // A program may succeed without reading its input.
        let _ = input.write_all(request).await;
        drop(input);
        Ok(())
    };
    let read_errors = async {
        let (mut text, mut rest) = (Vec::new(), errors.take(STDERR_BYTES_MAX));
        rest.read_to_end(&mut text).await?;
        // Drains the rest, so that the program does not block.
        tokio::io::copy(&mut rest.into_inner(), &mut tokio::io::sink()).await?;
        Ok(String::from_utf8_lossy(&text).trim().to_owned())
    };
    let (response, errors, ()) = tokio::try_join!(read(output), read_errors, write_request)?;
    let status = program.wait().await?;
    if status.success() { Ok(response) } else { Err(SubprocessError::Failed { status, errors }) }
}

/// Reads to the end, and fails if the size limit is exceeded.
pub async fn read(from: impl AsyncRead + Unpin) -> io::Result<Vec<u8>> {
    let mut all = Vec::new();
    from.take(SIZE_LIMIT_BYTES + 1).read_to_end(&mut all).await?;
    if all.len() as u64 > SIZE_LIMIT_BYTES {
        return Err(io::Error::other(format!("the content exceeds {SIZE_LIMIT_BYTES} bytes")));
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn check(script: &str, request: &[u8], expected: Result<&str, &str>) {
        let mut shell = Command::new("sh");
        shell.args(["-c", script]);
        let response = ask(shell, request).await.map_err(|error| error.to_string());
        let response = response.map(|it| String::from_utf8_lossy(&it).into_owned());
        assert_eq!(response.as_deref().map_err(String::as_str), expected, "{script}");
    }

    #[tokio::test]
    async fn programs_read_input_and_return_output() {
        check("tr a-z A-Z", b"ab", Ok("AB")).await;
        check("echo no >&2; exit 3", b"", Err("failed with exit status: 3: no")).await;
        let oversized = vec![b'x'; SIZE_LIMIT_BYTES as usize + 1];
        check("cat", &oversized, Err("failed: the content exceeds 1048576 bytes")).await;
        check("exec < /dev/null; echo well", &oversized, Ok("well\n")).await;
    }
}
