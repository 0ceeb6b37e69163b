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

/// Bytes per read. Agents return at most 64 KiB, as in Mesos.
const CHUNK_BYTES: u64 = 64 << 10;

/// A task's output, and how much of it has been copied.
#[derive(Debug)]
pub(crate) struct Sandbox {
    files: Files,
    stdout: (CopyPosition, Stdout),
    stderr: (CopyPosition, Stderr),
}

/// The files of one sandbox.
#[derive(Debug)]
struct Files {
    agent: Address,
    directory: String,
}

/// The copy position in stdout or stderr.
#[derive(Debug, Default)]
struct CopyPosition {
    /// The agent's identifier of the file being copied.
    file: Option<String>,
    /// The bytes copied from that file.
    bytes: u64,
    /// Whether control characters are escaped.
    escapes: bool,
}

/// A chunk of a file.
struct Chunk {
    file: String,
    /// The size of the whole file.
    size: u64,
    data: Vec<u8>,
}

/// Why output could not be copied.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OutputError {
    /// The agent is unreachable; a later read may succeed.
    #[error(transparent)]
    Http(#[from] HttpError),
    #[error("cannot read {path}: agent {agent} returned status {status}: {text}")]
    Rejected { agent: Address, path: String, status: u16, text: String },
    #[error("cannot decode the response from agent {agent}")]
    Malformed { agent: Address, source: ProtobufError },
    /// This process's stdout or stderr is closed or full.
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

    /// Locates the sandbox of an executor's newest container. A command task's executor has the task's id.
    fn new(agent: Address, framework_id: &str, executor_id: &str) -> Self {
        let directory = format!("/framework/{framework_id}/executor/{executor_id}/latest");
        Self::at(agent, directory)
    }

    /// Locates the sandbox of a task's nested container.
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
            stdout: (CopyPosition::default(), tokio::io::stdout()),
            stderr: (CopyPosition::default(), tokio::io::stderr()),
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

    /// Returns whether [`Self::copy`] has anything to copy.
    pub(crate) async fn has_output(&self) -> Result<bool, OutputError> {
        for (name, copied) in [("stdout", &self.stdout.0), ("stderr", &self.stderr.0)] {
            let Some(chunk) = self.files.read(name, copied.bytes).await? else { continue };
            let was_rotated = copied.file.as_ref().is_some_and(|it| *it != chunk.file);
            if was_rotated || chunk.size != copied.bytes {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Copies new output. Cancel safe: the next call resumes at the same position.
    pub(crate) async fn copy(&mut self) -> Result<(), OutputError> {
        self.files.copy("stdout", &mut self.stdout).await?;
        self.files.copy("stderr", &mut self.stderr).await
    }
}

impl Files {
    /// Copies the new content of the file `name` and of the files rotated since the last call. Rotation only makes a
    /// file older, so a search from the newest to the oldest misses none.
    async fn copy(
        &self,
        name: &str,
        (copied, to): &mut (CopyPosition, impl AsyncWrite + Unpin),
    ) -> Result<(), OutputError> {
        // The rotation number being read, the next newer file, and whether the previous name did not exist.
        let (mut age, mut next, mut was_missing) = (0, None, false);
        loop {
            to.flush().await.map_err(OutputError::Write)?;
            let path = if age == 0 { name.to_owned() } else { format!("{name}.{age}") };
            match self.read(&path, copied.bytes).await? {
                Some(chunk) if copied.file.as_ref() != Some(&chunk.file) => {
                    (age, next, was_missing) = (age + 1, Some(chunk.file), false);
                }
                Some(Chunk { data, .. }) if !data.is_empty() && copied.escapes => {
                    let (text, consumed) = plain::log_chunk(&data);
                    to.write_all(text.as_bytes()).await.map_err(OutputError::Write)?;
                    copied.bytes += consumed as u64;
                }
                Some(Chunk { data, .. }) if !data.is_empty() => {
                    copied.bytes += to.write(&data).await.map_err(OutputError::Write)? as u64;
                }
                // The task truncated the file.
                Some(chunk) if chunk.size < copied.bytes => copied.bytes = 0,
                _ if age == 0 => return Ok(()),
                // During a rotation, one name briefly does not exist.
                None if !was_missing => (age, was_missing) = (age + 1, true),
                // The current file is completely copied or was deleted.
                _ => {
                    (copied.file, copied.bytes) = (next.take(), 0);
                    (age, was_missing) = (0, false);
                }
            }
        }
    }

    /// Reads backwards, through rotated files, to the start of the last `lines` lines.
    async fn seek_tail(
        &self,
        name: &str,
        mut lines: u64,
        copied: &mut CopyPosition,
    ) -> Result<(), OutputError> {
        let (mut path, mut age, mut is_last_byte) = (name.to_owned(), 0, true);
        while let Some(Chunk { file, size: mut end, .. }) = self.read(&path, 0).await? {
            while end > 0 {
                let start = end.saturating_sub(CHUNK_BYTES);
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

    /// Reads a chunk of a file, which is empty at its end. Returns `None` if the file does not exist.
    async fn read(&self, name: &str, offset: u64) -> Result<Option<Chunk>, OutputError> {
        let path = format!("{}/{name}", self.directory);
        let read_file = call::ReadFile { path: path.clone(), offset, length: Some(CHUNK_BYTES) };
        let request = Call {
            r#type: Some(call::Type::ReadFile.into()),
            read_file: Some(read_file),
            ..Call::default()
        };
        let media = "application/x-protobuf";
        let headers = [("content-type", media), ("accept", media)];
        let reply = wire::post(&self.agent, "/api/v1", &headers, pb::to_vec(&request)).await?;
        let status = reply.status();
        let file = reply.headers().get(FILE).and_then(|file| file.to_str().ok());
        let file = file.unwrap_or_default().to_owned();
        let body = wire::body(&self.agent, reply).await?;
        if status == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        let agent = self.agent.clone();
        if !status.is_success() {
            let text = String::from_utf8_lossy(&body).trim().to_owned();
            return Err(OutputError::Rejected { agent, path, status: status.as_u16(), text });
        }
        let response: Response =
            pb::from_slice(&body).map_err(|source| OutputError::Malformed { agent, source })?;
        Ok(response.read_file.map(|read| Chunk { file, size: read.size, data: read.data }))
    }
}
