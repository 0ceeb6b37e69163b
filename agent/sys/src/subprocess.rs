//! Runs an operator-supplied program with a timeout and an output limit.

use std::io;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::process::Command;
use tokio::time::timeout;

/// How long it may take.
const TIME_LIMIT: Duration = Duration::from_secs(60);
/// How much it may say.
const SIZE_LIMIT_BYTES: u64 = 1 << 20;
/// What is told of its complaints.
const COMPLAINT_LIMIT_BYTES: u64 = 1000;

/// Why a program gave no answer.
#[derive(Debug, thiserror::Error)]
pub enum SubprocessError {
    #[error("failed: {0}")]
    Io(#[from] io::Error),
    #[error("timed out after {} s", TIME_LIMIT.as_secs())]
    Late,
    #[error("failed with {status}: {}", if complaints.is_empty() { "no error message" } else { complaints })]
    Failed { status: ExitStatus, complaints: String },
}

/// Runs a program that reads `question` and prints its answer.
pub async fn ask(command: Command, question: &[u8]) -> Result<Vec<u8>, SubprocessError> {
    timeout(TIME_LIMIT, talk(command, question)).await.unwrap_or(Err(SubprocessError::Late))
}

async fn talk(mut command: Command, question: &[u8]) -> Result<Vec<u8>, SubprocessError> {
    let mut program = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let closed = || io::Error::other("cannot capture the program's output");
    let mut input = program.stdin.take().ok_or_else(closed)?;
    let output = program.stdout.take().ok_or_else(closed)?;
    let complaints = program.stderr.take().ok_or_else(closed)?;
    let tell = async {
        // One that does not read may know the answer all the same.
        let _ = input.write_all(question).await;
        drop(input);
        Ok(())
    };
    let complain = async {
        let (mut text, mut rest) = (Vec::new(), complaints.take(COMPLAINT_LIMIT_BYTES));
        rest.read_to_end(&mut text).await?;
        // It is not to wait for somebody who reads the rest.
        tokio::io::copy(&mut rest.into_inner(), &mut tokio::io::sink()).await?;
        Ok(String::from_utf8_lossy(&text).trim().to_owned())
    };
    let (answer, complaints, ()) = tokio::try_join!(read(output), complain, tell)?;
    let status = program.wait().await?;
    if status.success() { Ok(answer) } else { Err(SubprocessError::Failed { status, complaints }) }
}

/// All that there is, unless it is too much.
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

    async fn check(script: &str, question: &[u8], expected: Result<&str, &str>) {
        let mut shell = Command::new("sh");
        shell.args(["-c", script]);
        let answer = ask(shell, question).await.map_err(|error| error.to_string());
        let answer = answer.map(|it| String::from_utf8_lossy(&it).into_owned());
        assert_eq!(answer.as_deref().map_err(String::as_str), expected, "{script}");
    }

    #[tokio::test]
    async fn programs_read_and_answer() {
        check("tr a-z A-Z", b"ab", Ok("AB")).await;
        check("echo no >&2; exit 3", b"", Err("failed with exit status: 3: no")).await;
        let much = vec![b'x'; SIZE_LIMIT_BYTES as usize + 1];
        check("cat", &much, Err("failed: the content exceeds 1048576 bytes")).await;
        check("exec < /dev/null; echo well", &much, Ok("well\n")).await;
    }
}
