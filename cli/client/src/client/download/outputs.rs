//! Reads the short output of many ended tasks at once, so that their sandboxes need no further request.

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::Arc;

use futures::StreamExt;
use task_logs::sandbox::{DROP_MARKER, UNSTORED_MARKER, truncation_marker};
use task_tools::sandbox_archive::{Item, SANDBOXES_MAX, Selection};

use super::archive::{Archive, Batch};
use crate::client::Leader;

/// A longer stream is read from its sandbox in chunks.
const FILE_BYTES_MAX: u64 = 64 << 10;
const STREAMS: [&str; 2] = ["stdout", "stderr"];
/// A sandbox that has one of these is read in chunks too.
const ROTATED: [&str; 4] = ["stdout.1", "stdout.2", "stderr.1", "stderr.2"];
const CONCURRENT_AGENTS: usize = 8;

/// The content of a sandbox's streams and of their markers, by name.
pub(in crate::client) type Outputs = Arc<BTreeMap<String, Vec<u8>>>;

/// What has arrived for one sandbox.
#[derive(Default)]
struct Received {
    files: BTreeMap<String, Vec<u8>>,
    has_gap: bool,
    is_complete: bool,
}

/// Reads the outputs of tasks, each given as its agent and its id. It leaves out a task after any error, which a read
/// of its own sandbox then reports.
pub(in crate::client) async fn read(
    leader: &Leader,
    framework: &str,
    tasks: &[(&str, &str)],
) -> BTreeMap<String, Outputs> {
    let mut agents = BTreeMap::<&str, Vec<&str>>::new();
    for (agent, task) in tasks {
        agents.entry(agent).or_default().push(task);
    }
    let mut reads = Vec::new();
    for (agent, own) in &agents {
        reads.extend(
            own.chunks(SANDBOXES_MAX)
                .map(|tasks| read_batch(leader, Batch { framework, agent, tasks })),
        );
    }
    let all: Vec<_> =
        futures::stream::iter(reads).buffer_unordered(CONCURRENT_AGENTS).collect().await;
    all.into_iter().flatten().flatten().collect()
}

async fn read_batch(leader: &Leader, batch: Batch<'_>) -> Option<Vec<(String, Outputs)>> {
    let names = STREAMS.into_iter().chain([DROP_MARKER, UNSTORED_MARKER]).map(str::to_owned);
    let names: Vec<_> = names.chain(STREAMS.map(truncation_marker)).collect();
    let paths = names.iter().cloned().chain(ROTATED.map(str::to_owned)).collect();
    let selection = Selection { paths, skipped: Vec::new(), file_bytes_max: Some(FILE_BYTES_MAX) };
    let archive = Archive::request(leader, batch, selection).await.ok()??;
    let receive = move |own: &mut Received, item: Item<'_>| match item {
        Item::File { path, content, .. } if names.iter().any(|name| name == path) => {
            let mut bytes = Vec::new();
            let read = content.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes);
            own.has_gap |= !read.is_ok_and(|count| count as u64 <= FILE_BYTES_MAX);
            own.files.insert(path.to_owned(), bytes);
        }
        Item::File { .. } | Item::Omitted(_) => own.has_gap = true,
        Item::End(report) => own.is_complete = report.error.is_none(),
    };
    let (received, _) = archive
        .read(batch.tasks.iter().map(|_| Received::default()).collect(), receive)
        .await
        .ok()?;
    let is_whole = |own: &Received| {
        own.is_complete && !own.has_gap && STREAMS.iter().all(|it| own.files.contains_key(*it))
    };
    let whole = batch.tasks.iter().zip(received).filter(|(_, own)| is_whole(own));
    Some(whole.map(|(task, own)| ((*task).to_owned(), own.files.into())).collect())
}
