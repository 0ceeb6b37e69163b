//! Lists, reads and downloads sandbox files.

use std::cell::RefCell;
use std::collections::HashMap;
use std::fs::{File, Metadata};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use agent_containers::storage::volume_paths::VolumePath;
use agent_model::sandbox_layout::{self, LATEST, STANDALONE};
use agent_model::volume::{ROLES, Volume};
use agent_sys::disk_queue::{Queue, disk_on_the_way};
use agent_sys::file::{self, proc_fd_path};
use bytes::Bytes;
use futures::StreamExt;
use http::StatusCode;
use http::header::{CONTENT_DISPOSITION, CONTENT_LENGTH, HeaderValue};
use http_body_util::StreamBody;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::Frame;
use nix::fcntl::{AT_FDCWD, OFlag, ResolveFlag};
use nix::unistd::{Gid, Group, Uid, User};
use protocol::access::Action;
use protocol::files::{self, FileError, Part, Wanted};
use protocol::v1;
use serde_json::Value;
use tokio::task::block_in_place;
use tokio_util::codec::{BytesCodec, FramedRead};

use super::Api;
use super::access::Caller;
use super::archived::{Archived, Vacated};
use super::reply::{self, Reply};
use super::request::Query;

/// The virtual path of the agent's log file.
const LOG: &str = "/slave/log";

/// Maximum number of symlinks that are followed when a directory is listed.
const LINKS_MAX: usize = 256;

/// The served roots, each with the depth at which a single user's directory begins: an executor's sandbox, a standalone
/// container's sandbox or a volume.
const SERVED_ROOTS: [(&str, usize); 3] = [("slaves", 7), (STANDALONE, 1), (ROLES, 2)];

/// Opens a path, given its [`host_path`]. Symlinks are followed, but never out of the sandboxes and volumes, and not if
/// they appear after the check.
fn resolve(
    api: &Api,
    caller: &Caller,
    path: &str,
    host_path: Option<&Path>,
) -> Result<OwnedFd, FileError> {
    let open = |path: &Path| file::open(path).map_err(|_| FileError::NotFound);
    if let Some(log) = api.config.logs.shown_log().filter(|_| path == LOG) {
        caller.permit(Action::AccessMesosLogs, None)?;
        return open(&log.canonicalize()?);
    }
    let real = follow(host_path.ok_or(FileError::NotFound)?)?;
    if let Caller::Confined(_, confinement) = caller {
        let directories = confinement.directories(&api.data.read(), &api.config.work_dir);
        // Volume paths are not canonicalized, since their disks may be unresponsive.
        let is_sandbox =
            || directories.last()?.canonicalize().ok().filter(|it| real.starts_with(it));
        if !directories.iter().any(|it| real.starts_with(it)) && is_sandbox().is_none() {
            return Err(FileError::NotFound);
        }
    }
    // A default executor's directory belongs to the agent, but its output files belong to the user.
    let owned = |own: &PathBuf| own.join("stdout").symlink_metadata().or(own.symlink_metadata());
    let own = user_directory(api, &real)?;
    let user = own.as_ref().map(owned).transpose()?.map(|metadata| owner(&metadata).0);
    caller.permit(Action::AccessSandboxes, user.as_deref())?;
    let opened = open(&real)?;
    let found = proc_fd_path(&opened).metadata()?;
    let below = own.and_then(|own| Some(real.strip_prefix(own).ok()?.components().count()));
    // Also authorize by the file's owner, in case it was moved. Root-owned directories may be the agent's, which are
    // public.
    if !found.is_dir() || found.uid() != 0 || is_closed(&opened, below.unwrap_or_default())? {
        caller.permit(Action::AccessSandboxes, Some(&owner(&found).0))?;
    }
    Ok(opened)
}

/// Resolves a path. The kernel follows symlinks much faster than a lookup of each component.
fn follow(path: &Path) -> io::Result<PathBuf> {
    let file = agent_sys::resolve::open(
        AT_FDCWD,
        path,
        OFlag::O_PATH,
        ResolveFlag::RESOLVE_NO_MAGICLINKS,
    )?;
    proc_fd_path(&file).read_link()
}

/// Returns whether the directory or an ancestor, `depth` in all, is root-owned and closed to other users.
fn is_closed(directory: &OwnedFd, depth: usize) -> io::Result<bool> {
    let mut host_path = proc_fd_path(directory);
    for _ in 0..depth {
        let metadata = host_path.metadata()?;
        if metadata.uid() == 0 && metadata.mode() & 0o005 != 0o005 {
            return Ok(true);
        }
        // Go through the descriptor, not the path: the directory may have been moved, but not out of one that root has
        // closed.
        host_path.push("..");
    }
    Ok(false)
}

/// Returns the innermost per-user directory that contains a path, or `None` for a path above all of them. A path
/// outside the served roots is not found.
fn user_directory(api: &Api, real: &Path) -> Result<Option<PathBuf>, FileError> {
    let work_dir = &api.config.work_dir;
    let served =
        SERVED_ROOTS.map(|(name, depth)| Some((work_dir.join(name).canonicalize().ok()?, depth)));
    // Volume paths are not canonicalized, since their disks may be unresponsive.
    let volumes = volumes(api).into_iter().map(|volume| (volume, 0));
    for (root, mut depth) in volumes.chain(served.into_iter().flatten()) {
        let Ok(inside) = real.strip_prefix(&root) else { continue };
        let inside: Vec<_> = inside.iter().collect();
        // The sandboxes of a group's tasks are inside their executor's.
        while depth > 0 && inside.len() >= depth + 2 && inside[depth] == "containers" {
            depth += 2;
        }
        let own = inside.get(..depth).map(|own| own.iter().collect::<PathBuf>());
        return Ok(own.map(|own| root.join(own)));
    }
    Err(FileError::NotFound)
}

fn host_path(work_dir: &Path, agent_id: &str, path: &str) -> Option<PathBuf> {
    let real = Path::new(path);
    if real.starts_with(work_dir) {
        return Some(real.to_owned());
    }
    let agent = work_dir.join("slaves").join(agent_id);
    let mut parts = path.trim_start_matches('/').splitn(5, '/');
    let mut next = || parts.next().unwrap_or_default();
    let names = [next(), next(), next(), next(), next()];
    let [first, framework, second, executor, rest] = names;
    let rest = match (first, second) {
        ("frameworks", "executors") => rest.to_owned(),
        ("framework", "executor") => format!("runs/{rest}"),
        _ => return None,
    };
    Some(agent.join("frameworks").join(framework).join("executors").join(executor).join(rest))
}

/// Reads an archived sandbox, with the authorization of [`resolve`].
fn unarchive(api: &Api, caller: &Caller, vacated: &Vacated) -> Result<Archived, FileError> {
    if let Caller::Confined(_, confinement) = caller
        && !confinement.directories(&api.data.read(), &api.config.work_dir).contains(&vacated.task)
    {
        return Err(FileError::NotFound);
    }
    let archived = vacated.read()?;
    let (user, _) = names(archived.header.user, archived.header.group);
    caller.permit(Action::AccessSandboxes, Some(&user))?;
    Ok(archived)
}

/// Runs blocking `work` on the resolved path, or `instead` on what an archive has of it, while other async tasks move to
/// another thread.
async fn with<T>(
    api: &Api,
    caller: &Caller,
    path: &str,
    work: impl FnOnce(&Path) -> Result<T, FileError>,
    instead: impl FnOnce(Archived) -> Result<T, FileError>,
) -> Result<T, FileError> {
    with_queue(api, caller, path, work, instead).await.map(|(result, _)| result)
}

/// Like [`with`], and also returns the queue for further access to the path.
pub(super) async fn with_queue<T>(
    api: &Api,
    caller: &Caller,
    path: &str,
    work: impl FnOnce(&Path) -> Result<T, FileError>,
    instead: impl FnOnce(Archived) -> Result<T, FileError>,
) -> Result<(T, Queue), FileError> {
    let work_dir = &api.config.work_dir;
    let host_path = host_path(work_dir, api.data.read().state.agent_id(), path);
    let disk = {
        let _permit = Queue::Files(work_dir.clone()).permits().acquire_owned().await;
        block_in_place(|| disk_on_the_way(host_path.as_ref().unwrap_or(work_dir), work_dir))
    };
    let queue = Queue::Files(disk);
    let _permit = queue.clone().permits().acquire_owned().await;
    let result = block_in_place(|| {
        let resolved = resolve(api, caller, path, host_path.as_deref());
        let result = resolved.and_then(|found| work(&proc_fd_path(&found)));
        // This is checked last, because a slot may have passed the sandbox to its next index during the work.
        match host_path.as_deref().and_then(|path| Vacated::of(work_dir, path)) {
            Some(vacated) => instead(unarchive(api, caller, &vacated)?),
            None => result,
        }
    });
    Ok((result?, queue))
}

/// Returns whether a sandbox's task has no directory any more. It blocks.
pub(super) fn is_vacated(api: &Api, path: &str) -> bool {
    let work_dir = &api.config.work_dir;
    let host_path = host_path(work_dir, api.data.read().state.agent_id(), path);
    host_path.is_some_and(|path| Vacated::of(work_dir, &path).is_some())
}

/// Lists a directory by name. The returned paths start with the requested one.
pub(super) async fn list(
    api: &Api,
    caller: &Caller,
    path: &str,
) -> Result<Vec<v1::FileInfo>, FileError> {
    let list = |real: &Path| {
        let names = RefCell::new(HashMap::new());
        let owner = |file: &Metadata| {
            let mut names = names.borrow_mut();
            names.entry((file.uid(), file.gid())).or_insert_with(|| owner(file)).clone()
        };
        let mut all = files::list(real, path.trim_end_matches('/'), owner)?;
        let links = all.iter_mut().filter(|file| file.mode() & libc::S_IFMT == libc::S_IFLNK);
        for link in links.take(LINKS_MAX) {
            describe_target(api, caller, link, owner);
        }
        Ok(all)
    };
    let list_archived = |sandbox: Archived| {
        sandbox.list(path.trim_end_matches('/'), &names(sandbox.header.user, sandbox.header.group))
    };
    with(api, caller, path, list, list_archived).await
}

/// Lists a symlink as its target if the caller may access that. Clients descend only into directories, and volumes and
/// the sandboxes of grouped tasks are symlinks.
fn describe_target(
    api: &Api,
    caller: &Caller,
    link: &mut v1::FileInfo,
    owner: impl Fn(&Metadata) -> (String, String),
) -> Option<()> {
    let work_dir = &api.config.work_dir;
    let host_path = host_path(work_dir, api.data.read().state.agent_id(), &link.path)?;
    if disk_on_the_way(&host_path, work_dir) == disk_on_the_way(host_path.parent()?, work_dir) {
        let found = resolve(api, caller, &link.path, Some(&host_path)).ok()?;
        let found = proc_fd_path(&found).metadata().ok()?;
        *link = files::describe(link.path.clone(), &found, owner(&found));
    } else if volumes(api).contains(&host_path.read_link().ok()?) {
        // Its disk may be unresponsive.
        link.mode = Some(libc::S_IFDIR | 0o755);
    }
    Some(())
}

/// Returns the directories of all persistent volumes.
fn volumes(api: &Api) -> Vec<PathBuf> {
    let data = api.data.read();
    let volumes = data.state.total.iter().filter_map(|resource| Volume::of(resource));
    volumes.map(|volume| volume.directory(&api.config.work_dir)).collect()
}

/// Returns the names of a file's user and group, or their ids if they have no names.
pub(super) fn owner(metadata: &Metadata) -> (String, String) {
    names(metadata.uid(), metadata.gid())
}

fn names(user: u32, group: u32) -> (String, String) {
    let named_user = User::from_uid(Uid::from_raw(user)).ok().flatten();
    let named_group = Group::from_gid(Gid::from_raw(group)).ok().flatten();
    (
        named_user.map_or_else(|| user.to_string(), |it| it.name),
        named_group.map_or_else(|| group.to_string(), |it| it.name),
    )
}

pub(super) async fn read_part(
    api: &Api,
    caller: &Caller,
    path: &str,
    offset: u64,
    length: Option<u64>,
) -> Result<Part, FileError> {
    let read_archived = |archived: Archived| {
        let (copy, file) = archived.open()?;
        files::read(&proc_fd_path(&copy), offset, length).map(|part| Part { file, ..part })
    };
    with(api, caller, path, |real| files::read(real, offset, length), read_archived).await
}

pub(super) fn error_reply(error: &FileError) -> Reply {
    match error {
        FileError::Forbidden(message) => reply::text(StatusCode::FORBIDDEN, message.as_str()),
        FileError::NotFound => reply::text(StatusCode::NOT_FOUND, ""),
        FileError::Directory => reply::bad_request(error.to_string()),
        FileError::Io(_) => reply::text(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
    }
}

/// Maps each virtual path to its host path, including the sandboxes of the executors that the caller may view.
pub(super) fn debug(api: &Api, caller: &Caller) -> Result<Value, Box<Reply>> {
    let work_dir = &api.config.work_dir;
    let roots = ["slaves", STANDALONE, ROLES].map(|name| work_dir.join(name));
    let roots = roots.map(|root| (root.display().to_string(), root)).into_iter();
    let log = api.config.logs.shown_log().map(|log| (LOG.to_owned(), log));
    let visible = caller.visible_state(api)?;
    // Oldest first, so that `latest` ends up at an executor's newest run.
    let completed = visible.history.executors.iter().map(|it| (&it.key, &it.executor));
    let sandboxes = completed.chain(&visible.state.executors).flat_map(|(key, executor)| {
        let runs = sandbox_layout::runs(work_dir, visible.state.agent_id(), key);
        let sandbox = runs.join(&executor.container_id);
        let (framework, executor) = (&key.framework_id, &key.executor_id);
        let short = format!("/frameworks/{framework}/executors/{executor}/runs/{LATEST}");
        [sandbox.display().to_string(), runs.join(LATEST).display().to_string(), short]
            .map(|name| (name, sandbox.clone()))
    });
    let sandboxes = sandboxes.filter(|(_, sandbox)| sandbox.is_dir());
    let served = roots
        .chain(log)
        .chain(sandboxes)
        .map(|(name, real)| (name, real.display().to_string().into()));
    Ok(Value::Object(served.collect()))
}

pub(super) async fn browse(api: &Api, caller: &Caller, query: &Query) -> Reply {
    let path = match files::path_of(query.get("path")) {
        Ok(path) => path,
        Err(rejection) => return reply::bad_request(rejection),
    };
    match list(api, caller, path).await {
        Ok(found) => reply::view(&found.iter().map(files::classic).collect(), query),
        Err(error) => error_reply(&error),
    }
}

pub(super) async fn read(api: &Api, caller: &Caller, query: &Query) -> Reply {
    let parsed = Wanted::parse(query.get("path"), query.get("offset"), query.get("length"));
    let request = match parsed {
        Ok(request) => request,
        Err(rejection) => return reply::bad_request(rejection),
    };
    let read_archived = |archived: Archived| request.read(&proc_fd_path(&archived.open()?.0));
    match with(api, caller, request.path(), |real| request.read(real), read_archived).await {
        Ok(served) => reply::view(&served, query),
        Err(error) => error_reply(&error),
    }
}

pub(super) async fn download(api: &Api, caller: &Caller, query: &Query) -> Reply {
    let path = match files::path_of(query.get("path")) {
        Ok(path) => path,
        Err(rejection) => return reply::bad_request(rejection),
    };
    let open_archived = |archived: Archived| files::open(&proc_fd_path(&archived.open()?.0));
    match with(api, caller, path, files::open, open_archived).await {
        Ok((file, size)) => stream(path, file, size),
        Err(error) => error_reply(&error),
    }
}

fn stream(path: &str, file: File, size: u64) -> Reply {
    use tokio::io::AsyncReadExt;
    // A growing log must not make the body exceed its `Content-Length`.
    let content = tokio::fs::File::from_std(file).take(size);
    let frames = FramedRead::new(content, BytesCodec::new())
        .map(|bytes| bytes.map(|bytes| Frame::data(Bytes::from(bytes))));
    let body = UnsyncBoxBody::new(StreamBody::new(frames));
    let mut reply = reply::stream("application/octet-stream", body);
    if let Ok(disposition) = HeaderValue::from_str(&files::disposition(path)) {
        reply.headers_mut().insert(CONTENT_DISPOSITION, disposition);
    }
    reply.headers_mut().insert(CONTENT_LENGTH, HeaderValue::from(size));
    reply
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(path: &str, expected: Option<&str>) {
        assert_eq!(host_path(Path::new("/w"), "a", path), expected.map(PathBuf::from), "{path}");
    }

    #[test]
    fn virtual_paths_lead_to_sandboxes() {
        check("/w/slaves/a/x", Some("/w/slaves/a/x"));
        let run = "/w/slaves/a/frameworks/f/executors/e/runs/latest";
        check("/frameworks/f/executors/e/runs/latest", Some(run));
        check("/framework/f/executor/e/latest", Some(run));
        check("/framework/f/executor/e/latest/d/x", Some(&format!("{run}/d/x")));
        check("/etc/passwd", None);
        check("", None);
    }
}
