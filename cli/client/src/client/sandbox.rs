//! Copies a task's stdout and stderr from its sandbox, including rotated files (`stdout.1`,
//! `stdout.2`), oldest first.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal};

use protocol::v1::ContainerId;
use task_logs::sandbox::{DROP_MARKER, UNSTORED_MARKER, truncation_marker};
use task_logs::write::LINE_BYTES_MAX;
use tokio::io::{AsyncWrite, AsyncWriteExt, Stderr, Stdout};

use super::download::outputs::{self, Outputs};
use super::leader::Leader;
use super::relay::{AgentRoute, AgentTarget, RouteError};
use super::sandbox_location::{Location, OutputError, read_file};
use crate::plain;
use crate::say::say;

/// Bytes per read. Agents return at most 64 KiB, as in Mesos.
const CHUNK_BYTES: u64 = 64 << 10;

/// A task's output, and how much of it has been copied.
#[derive(Debug)]
pub(crate) struct Sandbox {
    target: AgentTarget,
    location: Location,
    /// Set once the agent was reached.
    route: Option<AgentRoute>,
    /// Set once the directory is found.
    directory: Option<String>,
    /// Stands for the files of a task that has ended.
    loaded: Option<Outputs>,
    is_required: bool,
    stdout: (CopyPosition, Stdout),
    stderr: (CopyPosition, Stderr),
}

/// The files of one sandbox.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "a command has few of them at a time")]
enum Files {
    Remote { agent: AgentRoute, directory: String },
    Loaded(Outputs),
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
    /// Whether rotation has deleted a file before it was copied.
    has_gap: bool,
    /// The start of a line that waits for its end, if only whole lines are copied.
    held: Option<Vec<u8>>,
}

impl CopyPosition {
    /// Returns the part of `data`, after the held bytes, that can be written now.
    fn release(&mut self, mut data: Vec<u8>) -> Vec<u8> {
        let Some(held) = &mut self.held else { return data };
        held.append(&mut data);
        let end = held.iter().rposition(|byte| *byte == b'\n').map_or(0, |newline| newline + 1);
        let rest = held.split_off(if held.len() - end > LINE_BYTES_MAX { held.len() } else { end });
        std::mem::replace(held, rest)
    }

    /// Writes an unterminated last line.
    async fn flush(&mut self, to: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        to.write_all(&self.held.take().unwrap_or_default()).await?;
        to.flush().await
    }
}

/// A chunk of a file.
struct Chunk {
    file: String,
    /// The size of the whole file.
    size: u64,
    data: Vec<u8>,
}

impl Sandbox {
    /// Refers to a task's output: its executor's, unless the task has a nested container. A command task's executor has
    /// the task's id.
    pub(crate) fn of_task(
        target: AgentTarget,
        ids: (&str, &str),
        container: Option<&ContainerId>,
    ) -> Self {
        Self {
            target,
            location: Location::new(ids, container),
            route: None,
            directory: None,
            loaded: None,
            is_required: false,
            stdout: (CopyPosition::default(), tokio::io::stdout()),
            stderr: (CopyPosition::default(), tokio::io::stderr()),
        }
    }

    /// Returns whether the copied output may lack a part. A warning was printed then.
    pub(crate) fn has_gap(&self) -> bool {
        self.stdout.0.has_gap || self.stderr.0.has_gap
    }

    /// Checks whether the agent has dropped output, which counts as a gap.
    pub(crate) async fn check_drops(&mut self) -> Result<(), OutputError> {
        let Some(files) = self.locate().await? else { return Ok(()) };
        if !self.has_gap() && files.read(DROP_MARKER, 0).await?.is_some() {
            self.stdout.0.has_gap = true;
            say("warning: the output is incomplete: the agent's disk was full");
        }
        Ok(())
    }

    /// Returns whether the sandbox has output that the stored lines lack.
    pub(crate) async fn has_unstored_output(&mut self) -> bool {
        let Ok(Some(files)) = self.locate().await else { return false };
        matches!(files.read(UNSTORED_MARKER, 0).await, Ok(Some(_)))
    }

    /// Reads the output of ended command tasks, each given as its agent and its id, with one request per agent. Returns the
    /// sandboxes that need no further request, by task.
    pub(crate) async fn load(
        leader: &Leader,
        framework: &str,
        tasks: &[(&str, &str)],
    ) -> BTreeMap<String, Self> {
        let mut all = outputs::read(leader, framework, tasks).await;
        let open = |&(agent, id): &(&str, &str)| {
            let (id, outputs) = all.remove_entry(id)?;
            let ids = (framework, id.as_str());
            let sandbox = Self::of_task(AgentTarget::on_agent(leader, ids, agent), ids, None);
            Some((id, Self { loaded: Some(outputs), ..sandbox }))
        };
        tasks.iter().filter_map(open).collect()
    }

    /// Returns whether it needs no request.
    pub(crate) fn is_loaded(&self) -> bool {
        self.loaded.is_some()
    }

    /// Makes a missing sandbox an error. Otherwise it has no output yet.
    pub(crate) fn require(&mut self) {
        self.is_required = true;
    }

    /// Finds the directory on the agent, and returns its files if it exists.
    async fn locate(&mut self) -> Result<Option<Files>, OutputError> {
        if let Some(outputs) = &self.loaded {
            return Ok(Some(Files::Loaded(outputs.clone())));
        }
        if self.directory.is_none() {
            let agent = match &self.route {
                Some(route) => route,
                None => self.route.insert(self.target.reach("access=logs").await?),
            };
            self.directory = self.location.find(agent).await?;
            if self.directory.is_none() && self.is_required {
                return Err(OutputError::Missing(agent.agent.clone()));
            }
        }
        let found = self.route.clone().zip(self.directory.clone());
        Ok(found.map(|(agent, directory)| Files::Remote { agent, directory }))
    }

    /// Escapes control characters on streams that are terminals. `copy` is then not cancel safe.
    pub(crate) fn protect_terminal(&mut self) {
        self.stdout.0.escapes = io::stdout().is_terminal();
        self.stderr.0.escapes = io::stderr().is_terminal();
    }

    /// Copies only whole lines until [`Self::flush`], so that other tasks cannot split them. `copy` is then not cancel safe.
    pub(crate) fn hold_partial_lines(&mut self) {
        self.stdout.0.held.get_or_insert_default();
        self.stderr.0.held.get_or_insert_default();
    }

    pub(crate) fn has_partial_line(&self) -> bool {
        [&self.stdout.0.held, &self.stderr.0.held]
            .into_iter()
            .flatten()
            .any(|held| !held.is_empty())
    }

    /// Writes the partial lines.
    pub(crate) async fn flush(&mut self) -> io::Result<()> {
        self.stdout.0.flush(&mut self.stdout.1).await?;
        self.stderr.0.flush(&mut self.stderr.1).await
    }

    /// Returns whether the sandbox was deleted, or the masters no longer lead to it.
    pub(crate) async fn is_gone(&mut self) -> bool {
        matches!(
            self.locate().await,
            Ok(None) | Err(OutputError::Missing(_) | OutputError::Route(RouteError::Rejected(_)))
        )
    }

    /// Skips all but the last `lines` lines of each stream.
    pub(crate) async fn seek_tail(&mut self, lines: u64) -> Result<(), OutputError> {
        let Some(files) = self.locate().await? else { return Ok(()) };
        files.seek_tail("stdout", lines, &mut self.stdout.0).await?;
        files.seek_tail("stderr", lines, &mut self.stderr.0).await
    }

    /// Returns the offset and the bytes of what follows the last newline of a file, up to one chunk. `known` is an earlier offset.
    pub(crate) async fn last_line(
        &mut self,
        name: &str,
        known: u64,
    ) -> Result<Option<(u64, Vec<u8>)>, OutputError> {
        let Some(files) = self.locate().await? else { return Ok(None) };
        let Some(Chunk { size, mut data, .. }) = files.read(name, known).await? else {
            return Ok(None);
        };
        let mut offset = known;
        if known + data.len() as u64 != size {
            offset = size.saturating_sub(CHUNK_BYTES);
            data = files.read(name, offset).await?.map_or_default(|chunk| chunk.data);
        }
        let start = data.iter().rposition(|byte| *byte == b'\n').map_or(0, |newline| newline + 1);
        Ok(Some((offset + start as u64, data.split_off(start))))
    }

    /// Returns whether [`Self::copy`] has anything to copy.
    pub(crate) async fn has_output(&mut self) -> Result<bool, OutputError> {
        let Some(files) = self.locate().await? else { return Ok(false) };
        for (name, copied) in [("stdout", &self.stdout.0), ("stderr", &self.stderr.0)] {
            let Some(chunk) = files.read(name, copied.bytes).await? else { continue };
            let was_rotated = copied.file.as_ref().is_some_and(|it| *it != chunk.file);
            if was_rotated || chunk.size != copied.bytes {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Copies new output. Cancel safe: the next call resumes at the same position.
    pub(crate) async fn copy(&mut self) -> Result<(), OutputError> {
        let Some(files) = self.locate().await? else { return Ok(()) };
        files.copy("stdout", &mut self.stdout).await?;
        files.copy("stderr", &mut self.stderr).await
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
                    to.write_all(&copied.release(text.into())).await.map_err(OutputError::Write)?;
                    copied.bytes += consumed as u64;
                }
                Some(Chunk { data, .. }) if !data.is_empty() && copied.held.is_some() => {
                    copied.bytes += data.len() as u64;
                    to.write_all(&copied.release(data)).await.map_err(OutputError::Write)?;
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
                found => {
                    let is_gap = found.is_none()
                        && (copied.file.is_some()
                            || self.read(&truncation_marker(name), 0).await?.is_some());
                    if is_gap && !std::mem::replace(&mut copied.has_gap, true) {
                        say(&format!(
                            "warning: {name} is incomplete: log rotation has deleted a file before it was read to its end"
                        ));
                    }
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
                let data = self.read(&path, start).await?.map_or_default(|it| it.data);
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
        let found = match self {
            Self::Remote { agent, directory } => {
                read_file(agent, format!("{directory}/{name}"), (offset, CHUNK_BYTES)).await?
            }
            Self::Loaded(files) => {
                return Ok(files.get(name).map(|all| {
                    let data = all.get(offset as usize..).unwrap_or_default().to_vec();
                    Chunk { file: name.to_owned(), size: all.len() as u64, data }
                }));
            }
        };
        Ok(found.and_then(|(file, response)| {
            response.read_file.map(|read| Chunk { file, size: read.size, data: read.data })
        }))
    }
}
