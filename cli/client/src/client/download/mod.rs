//! Copies files and directories from the sandboxes of tasks. It creates only regular files and directories.

mod archive;
mod chunks;
pub(super) mod outputs;

use std::fs::{self, Permissions};
use std::io::{self, BufReader, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, bail};
use futures::StreamExt;
use task_tools::sandbox_archive::{Item, Report, Selection};
use task_usage::TOMBSTONE;
use tempfile::NamedTempFile;

use self::archive::{Archive, Batch};
use self::chunks::ChunkedDownload;
use super::leader::Leader;
use super::relay::AgentTarget;
use crate::say::{chain, say};

/// How much of a tombstone is printed.
const CAUSE_BYTES_MAX: u64 = 512;
const BUFFER_BYTES: usize = 64 << 10;
const CONCURRENT_CHUNKED: usize = 4;

/// The files that are copied from each sandbox.
#[derive(Clone, Debug)]
pub(crate) struct Download {
    /// Relative paths, which are copied to the same paths below a destination. The empty path is the whole sandbox.
    pub(crate) paths: Vec<String>,
    /// The files inside them that are left out.
    pub(crate) skipped: Vec<String>,
}

/// The copy of one sandbox.
struct Extraction {
    to: PathBuf,
    /// The number of files so far, or the first error.
    result: anyhow::Result<u64>,
    is_complete: bool,
    /// The latest file and its path, which the next item can withdraw.
    draft: Option<(NamedTempFile, String)>,
}

impl Download {
    /// Copies the files of each task to the destination at its position, and returns their number for each. The tasks are on
    /// one agent, and fit into one request.
    pub(crate) async fn copy(
        &self,
        leader: &Leader,
        (framework, agent): (&str, &str),
        tasks: &[&str],
        destinations: Vec<PathBuf>,
    ) -> Vec<anyhow::Result<u64>> {
        let batch = Batch { framework, agent, tasks };
        let copied = self.try_copy(leader, batch, destinations).await;
        copied.unwrap_or_else(|error| {
            batch.tasks.iter().map(|_| Err(anyhow!(chain(&error)))).collect()
        })
    }

    async fn try_copy(
        &self,
        leader: &Leader,
        batch: Batch<'_>,
        destinations: Vec<PathBuf>,
    ) -> anyhow::Result<Vec<anyhow::Result<u64>>> {
        let paths = [TOMBSTONE.to_owned()].into_iter().chain(self.paths.iter().cloned()).collect();
        let selection = Selection { paths, skipped: self.skipped.clone(), file_bytes_max: None };
        let Some(archive) = Archive::request(leader, batch, selection).await? else {
            let copies: Vec<_> = batch
                .tasks
                .iter()
                .zip(&destinations)
                .map(|(task, to)| self.copy_in_chunks(leader, batch, task, to))
                .collect();
            return Ok(futures::stream::iter(copies).buffered(CONCURRENT_CHUNKED).collect().await);
        };
        let extractions = destinations
            .into_iter()
            .map(|to| Extraction { to, result: Ok(0), is_complete: false, draft: None })
            .collect();
        let download = self.clone();
        let (extractions, read) = archive
            .read(extractions, move |own: &mut Extraction, item| {
                own.is_complete = matches!(item, Item::End(_));
                if let Ok(count) = own.result {
                    own.result = download.extract(item, own).map(|added| count + added);
                }
            })
            .await?;
        let finish = |own: Extraction| match &read {
            Err(error) if !own.is_complete && own.result.is_ok() => {
                Err(anyhow!("cannot read the agent's response: {error}"))
            }
            _ => own.result,
        };
        Ok(extractions.into_iter().map(finish).collect())
    }

    /// Returns the number of files that an item has added.
    fn extract(&self, item: Item<'_>, own: &mut Extraction) -> anyhow::Result<u64> {
        let failure = |path: &str| format!("cannot copy to {}", own.to.join(path).display());
        let added = match own.draft.take() {
            Some((_, path)) if matches!(item, Item::Omitted(omitted) if omitted == path) => {
                return Ok(0);
            }
            Some((draft, path)) => {
                draft.persist(own.to.join(&path)).map(|_| 1).with_context(|| failure(&path))?
            }
            None => 0,
        };
        match item {
            Item::File { path: TOMBSTONE, content, .. } => {
                let mut cause = Vec::new();
                content.take(CAUSE_BYTES_MAX).read_to_end(&mut cause)?;
                // A task can write this file too.
                bail!("{}", String::from_utf8_lossy(&cause).replace(char::is_control, ""));
            }
            Item::File { path, .. } if !self.selects(path) => {
                bail!("the agent has sent {path}, which was not requested")
            }
            Item::File { path, mode, content } => {
                let mut draft =
                    draft_of(&own.to.join(path), mode).with_context(|| failure(path))?;
                io::copy(&mut BufReader::with_capacity(BUFFER_BYTES, content), &mut draft)
                    .with_context(|| failure(path))?;
                own.draft = Some((draft, path.to_owned()));
            }
            Item::Omitted(path) if self.paths.iter().any(|it| it == path) => {
                bail!(
                    "{path} is not a file, or is a symlink that is absolute or leaves the sandbox"
                );
            }
            Item::Omitted(path) => {
                say(&format!("skipping {path}, which is not a file in the sandbox"));
            }
            Item::End(Report { error: Some(cause), .. }) => bail!(cause),
            Item::End(Report { missing, .. }) => {
                // The archive of a task slot omits the directories that had only mount points.
                let is_needed = |path: &&String| {
                    *path != TOMBSTONE && !self.skipped.iter().any(|it| is_inside(it, path))
                };
                if let Some(path) = missing.iter().find(is_needed) {
                    bail!("the sandbox has no {path}");
                }
            }
        }
        Ok(added)
    }

    fn selects(&self, path: &str) -> bool {
        let has = |own: &String| own.is_empty() || is_inside(path, own);
        self.paths.iter().any(|own| own == path)
            || self.paths.iter().any(has) && !self.skipped.iter().any(|it| it == path)
    }

    async fn copy_in_chunks(
        &self,
        leader: &Leader,
        batch: Batch<'_>,
        task: &str,
        to: &Path,
    ) -> anyhow::Result<u64> {
        let ids = (batch.framework, task);
        let sandbox =
            ChunkedDownload::open(&AgentTarget::on_agent(leader, ids, batch.agent), ids).await?;
        let (skipped, mut count) = (self.skipped.iter().map(String::as_str).collect::<Vec<_>>(), 0);
        for path in &self.paths {
            count += sandbox.copy(path, to, &skipped).await?;
        }
        Ok(count)
    }
}

fn is_inside(path: &str, directory: &str) -> bool {
    path.strip_prefix(directory).is_some_and(|rest| rest.starts_with('/'))
}

/// Creates the file that replaces `local` once it is complete. Of `mode`, it takes only whether it is executable.
fn draft_of(local: &Path, mode: u32) -> io::Result<NamedTempFile> {
    let parent = local.parent().unwrap_or(local);
    fs::create_dir_all(parent)?;
    tempfile::Builder::new()
        .permissions(Permissions::from_mode(0o666 | (mode & 0o111)))
        .tempfile_in(parent)
}
