//! Streams one file or directory of a volume's backup as a tar archive.

use std::io::{self, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};

use backup::api::{BACKUP_TIME_HEADER, PARENTS_HEADER, Selection};
use backup::program::Watch;
use backup::restic::{Node, Repository, Snapshot};
use http::Response;
use platform_state::audit::Access;
use platform_state::backups::{Policy, Source};
use scheduler_api::Context;
use scheduler_render::timestamp;
use statemachine::Time;
use tokio::sync::Semaphore;

use super::{kept_files, restore};
use crate::frontends::http::body::{ApiError, Body};
use crate::frontends::http::call::Call;
use crate::frontends::http::{archive, audit};
use crate::service::backups::{agents, settings, worker};
use crate::service::master::Master;

/// Each download runs restic on the leader, which holds the repository's index in memory.
static DOWNLOADS: Semaphore = Semaphore::const_new(2);
/// How long restic may take to find the file.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(300);
/// How many older backups are searched for a missing file, and for how long.
const OLDER_MAX: usize = 100;
const SEARCH_TIMEOUT: Duration = Duration::from_secs(20);
/// How long restic may return no data.
const STALL_TIMEOUT: Duration = Duration::from_secs(300);

/// The directory of one volume in a snapshot.
struct Saved {
    policy: Arc<Policy>,
    snapshot: Arc<str>,
    at: Time,
    id: Arc<str>,
    owner: Arc<str>,
    /// The volume's earlier backups, newest first.
    older: Vec<(Arc<str>, Time)>,
}

/// Chooses and authorizes the backup as a restore of the volume would.
fn choose(context: Context<'_>, selection: &Selection) -> Result<Saved, ApiError> {
    let (transfers, _) = restore::plan(context, "", selection)?;
    let name = selection.volume.as_deref().unwrap_or_default();
    let found = transfers.iter().find_map(|transfer| {
        let Source::Backup { snapshot, at, .. } = &transfer.source else { return None };
        let (volume, id) = transfer.volumes.iter().find(|(it, _)| it.describe() == name)?;
        let policy = context.state.platform.backups.policy.clone()?;
        let catalog = context.state.platform.backups.catalog.values().rev();
        let older = catalog.filter(|backup| {
            let mut volumes = backup.volumes().iter();
            backup.at < *at && volumes.any(|it| it.id() == &**id && it.describe() == name)
        });
        Some(Saved {
            older: older.take(OLDER_MAX).map(|it| (it.snapshot.clone(), it.at)).collect(),
            policy,
            snapshot: snapshot.clone(),
            at: *at,
            id: id.clone(),
            owner: volume.path(),
        })
    });
    found.ok_or_else(|| {
        ApiError::Unknown(format!("no volume is named {name}; see `mesolith backup list`"))
    })
}

/// Returns the path within the volume, and whether it stands for a directory's content.
fn split(file: &str) -> Result<(String, bool), ApiError> {
    let parts: Vec<&str> = file.split('/').filter(|it| !["", "."].contains(it)).collect();
    if parts.contains(&"..") || file.contains('\0') {
        return Err(ApiError::BadRequest("the path of a file cannot contain '..' or NUL".into()));
    }
    let is_content = parts.is_empty() || file.trim_end_matches('/').ends_with("/.");
    Ok((parts.iter().flat_map(|it| ["/", it]).collect(), is_content))
}

fn selection(call: &Call<'_>) -> Result<Selection, ApiError> {
    let at_ms = call.query("at").map(|it| it.parse::<u64>()).transpose();
    let at_ms = at_ms.map_err(|_| ApiError::BadRequest("'at' must be in milliseconds".into()))?;
    let volume =
        call.query("volume").ok_or_else(|| ApiError::BadRequest("'volume' is required".into()))?;
    let snapshot = call.query("snapshot");
    Ok(Selection { volume: Some(volume), at_ms, snapshot, ..Selection::default() })
}

pub(super) async fn handle(call: &Call<'_>) -> Result<Response<Body>, ApiError> {
    call.term()?;
    let file = call.query("file").unwrap_or_default();
    let (inner, is_content) = split(&file)?;
    let parents = call.query("parents").map_or(Ok(0), |it| it.parse::<usize>());
    let parents = parents.map_err(|_| ApiError::BadRequest("'parents' must be a number".into()))?;
    if let Some(copy) = kept_files::find(call).await? {
        return kept_files::respond(call, copy, (&inner, is_content)).await;
    }
    let selection = selection(call)?;
    let detail = format!("backup of {}: {file}", selection.volume.as_deref().unwrap_or_default());
    let saved = call.read(move |_: &Master, context| choose(context, &selection)).await??;
    let busy =
        |_| ApiError::Conflict("other files are being read from backups; retry later".into());
    let permit = DOWNLOADS.try_acquire().map_err(busy)?;
    let access = Access {
        action: "export".into(),
        workload: saved.owner.to_string(),
        detail,
        ..Access::default()
    };
    audit::granted(call.master, call.parts, access).await?;
    let repository = settings::volumes(call.master, &saved.policy).map_err(ApiError::Conflict)?;
    let snapshot = Snapshot {
        id: saved.snapshot.to_string(),
        original: agents::original_id(call.master, &saved.snapshot),
        ..Snapshot::default()
    };
    let (own, at, path) = (repository.clone(), saved.at, format!("/{}{inner}", saved.id));
    let lookup = worker::run(move |watch| {
        Ok((look_up(&own, (&snapshot, &saved.older), &path, watch)?, permit))
    });
    let unreadable =
        |error: io::Error| ApiError::BadGateway(format!("cannot read the backup: {error}"));
    let (found, permit) = lookup.await.map_err(unreadable)?;
    let (snapshot, mut nodes) = found.map_err(|remedy| {
        ApiError::Unknown(format!("the backup from {} has no {file}{remedy}", timestamp(at)))
    })?;
    if !nodes.last().is_some_and(|it| it.is_directory() || it.is_file() && !is_content) {
        return Err(ApiError::BadRequest(format!(
            "{file} is neither a regular file nor a directory; name the directory that has it"
        )));
    }
    // The first node is the volume's directory.
    let parents = if is_content { 0 } else { parents.min(nodes.len().saturating_sub(2)) };
    nodes.drain(..nodes.len() - 1 - parents);
    let mut response = archive::respond("a file of a backup", move |output| {
        let (_permit, written_at) = (permit, std::cell::Cell::new(Instant::now()));
        let mut output = Timed { output, written_at: &written_at };
        let mut watch = || within(written_at.get(), STALL_TIMEOUT);
        repository.archive((&snapshot, &nodes), is_content, &mut output, &mut watch)?;
        output.flush()
    });
    response.headers_mut().insert(BACKUP_TIME_HEADER, at.0.into());
    response.headers_mut().insert(PARENTS_HEADER, parents.into());
    Ok(response)
}

/// The current id of a snapshot with the nodes of a path, or else what an error says about the older backups.
type Found = Result<(String, Vec<Node>), String>;

/// Finds a path in a snapshot, or else the newest older backup that has it. Blocks.
fn look_up(
    repository: &Repository,
    (snapshot, older): (&Snapshot, &[(Arc<str>, Time)]),
    path: &str,
    watch: Watch<'_>,
) -> io::Result<Found> {
    let began = Instant::now();
    let mut limited = || watch().and_then(|()| within(began, LOOKUP_TIMEOUT));
    let found = repository.with_current_id(snapshot, &mut limited, |id, watch| {
        Ok(repository.nodes(id, path, watch)?.map(|nodes| (id.to_owned(), nodes)))
    })?;
    if let Some(found) = found {
        return Ok(Ok(found));
    }
    let (ids, began) = (older.iter().map(|it| &*it.0).collect::<Vec<_>>(), Instant::now());
    let mut limited = || watch().and_then(|()| within(began, SEARCH_TIMEOUT));
    let Ok(having) = repository.having(&ids, path, &mut limited) else {
        return Ok(Err("; an older backup may have it, see `mesolith backup list`".into()));
    };
    let newest = older.iter().find(|(id, _)| having.iter().any(|it| it.starts_with(&**id)));
    Ok(Err(newest.map_or_default(|(id, at)| {
        format!("; the backup from {} has it, so pass `--snapshot {id:.8}`", timestamp(*at))
    })))
}

fn within(since: Instant, timeout: Duration) -> io::Result<()> {
    if since.elapsed() < timeout {
        Ok(())
    } else {
        Err(io::Error::other("the repository does not respond"))
    }
}

/// Notes the time of each write.
struct Timed<'a, W> {
    output: W,
    written_at: &'a std::cell::Cell<Instant>,
}

impl<W: Write> Write for Timed<'_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.output.write(bytes).inspect(|_| self.written_at.set(Instant::now()))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.output.flush()
    }
}
