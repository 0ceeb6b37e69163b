//! Copies a task's stdout and stderr from its sandbox, including rotated files (`stdout.1`,
//! `stdout.2`), oldest first.

use std::io::{self, IsTerminal};

use http::StatusCode;
use protocol::files::FILE;
use protocol::pb::{self, ProtobufError};
use protocol::v1::ContainerId;
use protocol::v1::agent::{Call, Response, call};
use tokio::io::{AsyncWrite, AsyncWriteExt, Stderr, Stdout};

use super::address::Address;
use super::http::{self as wire, HttpError};
use crate::plain;

/// Bytes asked for at a time; agents give 64 KiB at most (semantics 285).
const PIECE_BYTES: u64 = 64 << 10;

/// A task's output, and how much of it has been copied.
#[derive(Debug)]
pub(crate) struct Sandbox {
    files: Files,
    stdout: (Copied, Stdout),
    stderr: (Copied, Stderr),
}

/// The files of one sandbox.
#[derive(Debug)]
struct Files {
    agent: Address,
    directory: String,
}

/// How far one of the two has been copied.
#[derive(Debug, Default)]
struct Copied {
    /// The file that was copied last, as the agent tells it from others.
    file: Option<String>,
    /// How much of it.
    bytes: u64,
    /// Whether control characters are escaped.
    escapes: bool,
}

/// A piece of a file.
struct Piece {
    file: String,
    /// Of all of it.
    size: u64,
    data: Vec<u8>,
}

/// Why output could not be copied.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OutputError {
    /// The agent cannot be reached; its files may be read later.
    #[error(transparent)]
    Http(#[from] HttpError),
    /// The agent refuses.
    #[error("cannot read {path}: agent {agent} returned status {status}: {text}")]
    Refused { agent: Address, path: String, status: u16, text: String },
    /// The answer is not what the API says.
    #[error("cannot decode the response from agent {agent}")]
    Malformed { agent: Address, source: ProtobufError },
    /// Our own stdout or stderr is closed or full.
    #[error("cannot write the task's output")]
    Write(#[source] io::Error),
}

impl Sandbox {
    /// Locates a task's output: its executor's, unless the task has a nested container.
    pub(crate) fn of_task(
        agent: Address,
        ids: (&str, &str),
        container: Option<&ContainerId>,
    ) -> Self {
        match container.and_then(|own| Some((own.parent.as_ref()?, own))) {
            Some((parent, own)) => Self::nested(agent, ids, (&parent.value, &own.value)),
            None => Self::new(agent, ids.0, ids.1),
        }
    }

    /// The sandbox of the newest container of an executor; a command task's executor has the task's id.
    fn new(agent: Address, framework_id: &str, executor_id: &str) -> Self {
        let directory = format!("/framework/{framework_id}/executor/{executor_id}/latest");
        Self::at(agent, directory)
    }

    /// The sandbox of a task's container in that of its executor.
    fn nested(
        agent: Address,
        (framework_id, executor_id): (&str, &str),
        (parent, own): (&str, &str),
    ) -> Self {
        let executor = format!("/framework/{framework_id}/executor/{executor_id}");
        let directory = format!("{executor}/{parent}/containers/{own}");
        Self::at(agent, directory)
    }

    fn at(agent: Address, directory: String) -> Self {
        let files = Files { agent, directory };
        Self {
            files,
            stdout: (Copied::default(), tokio::io::stdout()),
            stderr: (Copied::default(), tokio::io::stderr()),
        }
    }

    /// Escapes control characters on streams that are terminals. `copy` is then not cancel safe.
    pub(crate) fn protect_terminal(&mut self) {
        self.stdout.0.escapes = io::stdout().is_terminal();
        self.stderr.0.escapes = io::stderr().is_terminal();
    }

    /// Skips all but the last `lines` lines of each stream.
    pub(crate) async fn seek_tail(&mut self, lines: u64) -> Result<(), OutputError> {
        self.files.seek_tail("stdout", lines, &mut self.stdout.0).await?;
        self.files.seek_tail("stderr", lines, &mut self.stderr.0).await
    }

    /// Copies what is new. It may be given up at any point: the next call goes on from there.
    pub(crate) async fn copy(&mut self) -> Result<(), OutputError> {
        self.files.copy("stdout", &mut self.stdout).await?;
        self.files.copy("stderr", &mut self.stderr).await
    }
}

impl Files {
    /// Copies what is new of the file `name`, and of those that had this name since it was looked at last. Whatever gets
    /// another name meanwhile gets that of an older one: on the way from the newest to the oldest none is missed.
    async fn copy(
        &self,
        name: &str,
        (copied, to): &mut (Copied, impl AsyncWrite + Unpin),
    ) -> Result<(), OutputError> {
        // how many files are newer; the last one of them on the way here; whether the name before this was free
        let (mut age, mut next, mut was_free) = (0, None, false);
        loop {
            to.flush().await.map_err(OutputError::Write)?;
            let path = if age == 0 { name.to_owned() } else { format!("{name}.{age}") };
            match self.read(&path, copied.bytes).await? {
                Some(piece) if copied.file.as_ref() != Some(&piece.file) => {
                    (age, next, was_free) = (age + 1, Some(piece.file), false);
                }
                Some(Piece { data, .. }) if !data.is_empty() && copied.escapes => {
                    let (text, consumed) = plain::log_chunk(&data);
                    to.write_all(text.as_bytes()).await.map_err(OutputError::Write)?;
                    copied.bytes += consumed as u64;
                }
                Some(Piece { data, .. }) if !data.is_empty() => {
                    copied.bytes += to.write(&data).await.map_err(OutputError::Write)? as u64;
                }
                // the task itself has emptied it
                Some(piece) if piece.size < copied.bytes => copied.bytes = 0,
                _ if age == 0 => return Ok(()),
                // while files get new names, one of them is free for a moment
                None if !was_free => (age, was_free) = (age + 1, true),
                // the last file is copied or gone
                _ => {
                    (copied.file, copied.bytes) = (next.take(), 0);
                    (age, was_free) = (0, false);
                }
            }
        }
    }

    /// Reads backwards, through rotated files, to the start of the last `lines` lines.
    async fn seek_tail(
        &self,
        name: &str,
        mut lines: u64,
        copied: &mut Copied,
    ) -> Result<(), OutputError> {
        let (mut path, mut age, mut is_last_byte) = (name.to_owned(), 0, true);
        while let Some(Piece { file, size: mut end, .. }) = self.read(&path, 0).await? {
            while end > 0 {
                let start = end.saturating_sub(PIECE_BYTES);
                let data = self.read(&path, start).await?.map(|it| it.data).unwrap_or_default();
                for (index, byte) in data.iter().take((end - start) as usize).enumerate().rev() {
                    // The last byte ends a line even without a newline.
                    if std::mem::take(&mut is_last_byte) || *byte == b'\n' {
                        if lines == 0 {
                            (copied.file, copied.bytes) = (Some(file), start + index as u64 + 1);
                            return Ok(());
                        }
                        lines -= 1;
                    }
                }
                end = start;
            }
            age += 1;
            path = format!("{name}.{age}");
        }
        Ok(())
    }

    /// A piece of one file, empty at its end; none while there is no such file.
    async fn read(&self, name: &str, offset: u64) -> Result<Option<Piece>, OutputError> {
        let path = format!("{}/{name}", self.directory);
        let read_file = call::ReadFile { path: path.clone(), offset, length: Some(PIECE_BYTES) };
        let request = Call {
            r#type: Some(call::Type::ReadFile.into()),
            read_file: Some(read_file),
            ..Call::default()
        };
        let media = "application/x-protobuf";
        let headers = [("content-type", media), ("accept", media)];
        let answer = wire::post(&self.agent, "/api/v1", &headers, pb::to_vec(&request)).await?;
        let status = answer.status();
        let file = answer.headers().get(FILE).and_then(|file| file.to_str().ok());
        let file = file.unwrap_or_default().to_owned();
        let body = wire::body(&self.agent, answer).await?;
        if status == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        let agent = self.agent.clone();
        if !status.is_success() {
            let text = String::from_utf8_lossy(&body).trim().to_owned();
            return Err(OutputError::Refused { agent, path, status: status.as_u16(), text });
        }
        let response: Response =
            pb::from_slice(&body).map_err(|source| OutputError::Malformed { agent, source })?;
        Ok(response.read_file.map(|read| Piece { file, size: read.size, data: read.data }))
    }
}
