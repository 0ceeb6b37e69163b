//! Copies files and directories with `LIST_FILES` and `READ_FILE`, which are all that a Mesos agent has.

use std::io::Write;
use std::path::Path;

use anyhow::{Context, bail, ensure};
use futures::{StreamExt, TryStreamExt};
use protocol::v1::FileInfo;
use task_usage::TOMBSTONE;

use super::{CAUSE_BYTES_MAX, draft_of};
use crate::client::relay::{AgentRoute, AgentTarget};
use crate::client::sandbox_location::{Location, OutputError, list_files, read_file};
use crate::say::say;

/// Agents return at most this much per read.
const CHUNK_BYTES: u64 = 64 << 10;
const CONCURRENT_READS: usize = 4;
/// Agents truncate a listing at this many entries, or at 16 MiB of paths.
const LISTED_MAX: usize = 100_000;
const LISTED_BYTES_MAX: usize = 15 << 20;
/// Agents follow only this many symlinks of a listing.
const LISTED_LINKS_MAX: usize = 256;
/// Agents list a symlink as its target, so a loop looks like an endless tree.
const DEPTH_MAX: usize = 32;
const TYPE_MASK: u32 = 0o170_000;
const DIRECTORY: u32 = 0o040_000;
const REGULAR: u32 = 0o100_000;
const SYMLINK: u32 = 0o120_000;

/// The sandbox of a command task.
pub(super) struct ChunkedDownload {
    agent: AgentRoute,
    directory: String,
}

impl ChunkedDownload {
    /// Finds the sandbox of the task with these framework and task ids.
    pub(super) async fn open(target: &AgentTarget, ids: (&str, &str)) -> anyhow::Result<Self> {
        let agent = target.reach("access=logs").await?;
        let found = Location::new(ids, None).find(&agent).await?;
        let directory = found.ok_or_else(|| OutputError::Missing(agent.agent.clone()))?;
        let tombstone =
            read_file(&agent, format!("{directory}/{TOMBSTONE}"), (0, CAUSE_BYTES_MAX)).await?;
        if let Some(file) = tombstone.and_then(|(_, response)| response.read_file) {
            // A task can write this file too.
            bail!("{}", String::from_utf8_lossy(&file.data).replace(char::is_control, ""));
        }
        Ok(Self { agent, directory })
    }

    /// Copies a relative path to the same path below `to`, and returns the number of files. The empty path is the whole
    /// sandbox. Files inside it that are `skipped` are left out.
    pub(super) async fn copy(
        &self,
        path: &str,
        to: &Path,
        skipped: &[&str],
    ) -> anyhow::Result<u64> {
        // The archive of a task slot omits the directories that had only mount points.
        let is_inside = |name: &&str| name.strip_prefix(path).is_some_and(|it| it.starts_with('/'));
        if !path.is_empty()
            && skipped.iter().any(is_inside)
            && list_files(&self.agent, &format!("{}/{path}", self.directory)).await?.is_none()
        {
            return Ok(0);
        }
        let mut pending = self.list(path.rsplit_once('/').map_or("", |(parent, _)| parent)).await?;
        pending.retain(|(name, ..)| path.is_empty() || name == path);
        ensure!(path.is_empty() || !pending.is_empty(), "the sandbox has no {path}");
        let mut count = 0;
        while let Some((name, info, position)) = pending.pop() {
            ensure!(
                name.split('/').count() <= DEPTH_MAX,
                "{name} is too deep, or a loop of symlinks"
            );
            match info.mode() & TYPE_MASK {
                _ if name != path && skipped.contains(&name.as_str()) => {}
                DIRECTORY => pending.extend(self.list(&name).await?),
                REGULAR => {
                    let local = to.join(&name);
                    self.copy_file((&name, &info), &local)
                        .await
                        .with_context(|| format!("cannot copy to {}", local.display()))?;
                    count += 1;
                }
                SYMLINK if position >= LISTED_LINKS_MAX => {
                    bail!(
                        "cannot follow {name}: its directory has too many entries; write an archive instead"
                    );
                }
                _ if name == path => {
                    bail!(
                        "{name} is not a file, or is a symlink that is absolute or leaves the sandbox"
                    );
                }
                _ => say(&format!("skipping {name}, which is not a file in the sandbox")),
            }
        }
        Ok(count)
    }

    /// Returns the entries of a directory with their relative paths and their positions.
    async fn list(&self, path: &str) -> anyhow::Result<Vec<(String, FileInfo, usize)>> {
        let found = list_files(&self.agent, &format!("{}/{path}", self.directory)).await?;
        let found = found.with_context(|| format!("the sandbox has no {path}"))?;
        let bytes: usize = found.iter().map(|info| info.path.len()).sum();
        ensure!(
            found.len() < LISTED_MAX && bytes < LISTED_BYTES_MAX,
            "'{path}/' has too many files; write an archive instead"
        );
        let named = found.into_iter().enumerate().filter_map(|(position, info)| {
            let name = Path::new(path).join(Path::new(&info.path).file_name()?);
            Some((name.to_str()?.to_owned(), info, position))
        });
        Ok(named.collect())
    }

    /// Replaces `local` only with a complete copy.
    async fn copy_file(&self, (name, info): (&str, &FileInfo), local: &Path) -> anyhow::Result<()> {
        let mut draft = draft_of(local, info.mode())?;
        let reads = (0..info.size().div_ceil(CHUNK_BYTES)).map(|number| {
            read_file(
                &self.agent,
                format!("{}/{name}", self.directory),
                (number * CHUNK_BYTES, CHUNK_BYTES),
            )
        });
        let (mut chunks, mut size) = (futures::stream::iter(reads).buffered(CONCURRENT_READS), 0);
        while let Some(chunk) = chunks.try_next().await? {
            let data = chunk
                .and_then(|(_, response)| response.read_file)
                .context("the file does not exist")?
                .data;
            draft.write_all(&data)?;
            size += data.len() as u64;
        }
        ensure!(size == info.size(), "the file changed during the copy");
        draft.persist(local)?;
        Ok(())
    }
}
