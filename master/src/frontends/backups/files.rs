//! Streams one file or directory of a volume's backup as a tar archive.

use std::io::{self, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};

use backup::api::{BACKUP_TIME_HEADER, LACKS_ATTRIBUTES_HEADER, Selection};
use http::{HeaderValue, Response};
use platform_state::audit::Access;
use platform_state::backups::{Policy, Source};
use scheduler_api::Context;
use statemachine::Time;
use tokio::sync::Semaphore;

use super::restore;
use crate::frontends::http::body::{ApiError, Body};
use crate::frontends::http::call::Call;
use crate::frontends::http::{archive, audit};
use crate::service::backups::settings;
use crate::service::master::Master;

/// Each download runs restic on the leader, which holds the repository's index in memory.
static DOWNLOADS: Semaphore = Semaphore::const_new(2);
/// How long restic may take to find the file.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(60);
/// How long restic may return no data.
const STALL_TIMEOUT: Duration = Duration::from_secs(300);

/// The directory of one volume in a snapshot.
struct Saved {
    policy: Arc<Policy>,
    snapshot: Arc<str>,
    at: Time,
    id: Arc<str>,
    owner: Arc<str>,
}

/// Chooses and authorizes the backup as a restore of the volume would.
fn choose(context: Context<'_>, selection: &Selection) -> Result<Saved, ApiError> {
    let (transfers, _) = restore::plan(context, "", selection)?;
    let name = selection.volume.as_deref().unwrap_or_default();
    let found = transfers.iter().find_map(|transfer| {
        let Source::Backup { snapshot, at, .. } = &transfer.source else { return None };
        let (volume, id) = transfer.volumes.iter().find(|(it, _)| it.describe() == name)?;
        let policy = context.state.platform.backups.policy.clone()?;
        Some(Saved {
            policy,
            snapshot: snapshot.clone(),
            at: *at,
            id: id.clone(),
            owner: volume.owner.clone(),
        })
    });
    found.ok_or_else(|| {
        ApiError::Unknown(format!("no volume is named {name}; see `mesolith backup list`"))
    })
}

/// Returns the path within the volume, and the name of the archive's top entry. That is empty for a directory's content.
fn split(file: &str) -> Result<(String, String), ApiError> {
    let parts: Vec<&str> = file.split('/').filter(|it| !["", "."].contains(it)).collect();
    if parts.contains(&"..") || file.contains('\0') {
        return Err(ApiError::BadRequest("the path of a file cannot contain '..' or NUL".into()));
    }
    let is_content = file.trim_end_matches('/').ends_with("/.");
    let name = parts.last().filter(|_| !is_content).copied().unwrap_or_default();
    Ok((parts.iter().flat_map(|it| ["/", it]).collect(), name.to_owned()))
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
    let (inner, name) = split(&file)?;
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
    let (own, snapshot, path) =
        (repository.clone(), saved.snapshot.clone(), format!("/{}{inner}", saved.id));
    let has_attributes = call.query("attributes").is_some_and(|it| it != "false");
    let needs_top = has_attributes && !name.is_empty();
    let lookup = tokio::task::spawn_blocking(move || {
        let began = Instant::now();
        let mut watch = || within(began, LOOKUP_TIMEOUT);
        let node = own.node(&snapshot, &path, &mut watch);
        let is_wanted = needs_top && matches!(node, Ok(Some(_)));
        (node, is_wanted.then(|| own.attributes(&snapshot, &path, &mut watch)), permit)
    });
    let unreadable =
        |error: io::Error| ApiError::BadGateway(format!("cannot read the backup: {error}"));
    let (node, top, permit) = lookup.await.map_err(|error| unreadable(error.into()))?;
    let node = node.map_err(unreadable)?;
    let node = node.ok_or_else(|| ApiError::Unknown(format!("the backup has no {file}")))?;
    if !node.is_directory() && (!node.is_file() || name.is_empty()) {
        return Err(ApiError::BadRequest(format!(
            "{file} is neither a regular file nor a directory; name the directory that has it"
        )));
    }
    // The content is worth more than its attributes.
    let top = top.transpose().inspect_err(|error| {
        tracing::warn!(%error, "cannot read the extended attributes of a file in a backup");
    });
    let (at, lacks_attributes) = (saved.at, top.is_err());
    let attributes = has_attributes.then(|| top.ok().flatten().unwrap_or_default());
    let mut response = archive::respond("a file of a backup", move |output| {
        let (_permit, written_at) = (permit, std::cell::Cell::new(Instant::now()));
        let mut output = Timed { output, written_at: &written_at };
        let mut watch = || within(written_at.get(), STALL_TIMEOUT);
        repository.archive(
            (&saved.snapshot, &node),
            (&name, attributes.as_ref()),
            &mut output,
            &mut watch,
        )?;
        output.flush()
    });
    response.headers_mut().insert(BACKUP_TIME_HEADER, at.0.into());
    if lacks_attributes {
        response.headers_mut().insert(LACKS_ATTRIBUTES_HEADER, HeaderValue::from_static("true"));
    }
    Ok(response)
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
