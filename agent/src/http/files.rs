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
use nix::fcntl::{AT_FDCWD, OFlag, OpenHow, ResolveFlag, openat2};
use nix::unistd::{Gid, Group, Uid, User};
use protocol::access::Action;
use protocol::files::{self, FileError, Part, Wanted};
use protocol::v1;
use serde_json::Value;
use tokio::task::block_in_place;
use tokio_util::codec::{BytesCodec, FramedRead};

use super::Api;
use super::access::Caller;
use super::reply::{self, Reply};
use super::request::Query;

/// The name of the agent's own log, if there is a file of it.
const LOG: &str = "/slave/log";

/// How many links of one directory are followed when it is listed.
const LINKS_MAX: usize = 256;

/// What is shown, and how many names further begins what belongs to one user: the container of an executor, a standalone
/// one, a volume.
const SHOWN: [(&str, usize); 3] = [("slaves", 7), (STANDALONE, 1), (ROLES, 2)];

/// Opens what a path leads to, by its [`place`]: a real one below the work directory's sandboxes, or a virtual one for an executor's newest
/// sandbox. Links are followed, but not out of the sandboxes and volumes, nor any that comes meanwhile.
fn resolve(
    api: &Api,
    asker: &Caller,
    path: &str,
    place: Option<&Path>,
) -> Result<OwnedFd, FileError> {
    let open = |path: &Path| file::open(path).map_err(|_| FileError::NotFound);
    if let Some(log) = api.config.logs.shown_log().filter(|_| path == LOG) {
        asker.permit(Action::AccessMesosLogs, None)?;
        return open(&log.canonicalize()?);
    }
    let real = follow(place.ok_or(FileError::NotFound)?)?;
    // directories of executors whose tasks have their own are the agent's, and what is written there is not
    let owned = |own: &PathBuf| own.join("stdout").symlink_metadata().or(own.symlink_metadata());
    let own = own_part(api, &real)?;
    let user = own.as_ref().map(owned).transpose()?.map(|metadata| owner(&metadata).0);
    asker.permit(Action::AccessSandboxes, user.as_deref())?;
    let opened = open(&real)?;
    let found = proc_fd_path(&opened).metadata()?;
    let below = own.and_then(|own| Some(real.strip_prefix(own).ok()?.components().count()));
    // whose it is, wherever somebody has moved it; directories of root's may be the agent's, which anybody may read
    if !found.is_dir() || found.uid() != 0 || is_closed(&opened, below.unwrap_or_default())? {
        asker.permit(Action::AccessSandboxes, Some(&owner(&found).0))?;
    }
    Ok(opened)
}

/// Where a path leads. The kernel follows links much faster than a program that asks for each part of them.
fn follow(path: &Path) -> io::Result<PathBuf> {
    let how = OpenHow::new()
        .flags(OFlag::O_PATH | OFlag::O_CLOEXEC)
        .resolve(ResolveFlag::RESOLVE_NO_MAGICLINKS);
    proc_fd_path(&openat2(AT_FDCWD, path, how)?).read_link()
}

/// Whether root keeps others from a directory, or from one of those that it is in: `depth` are looked at in all.
fn is_closed(directory: &OwnedFd, depth: usize) -> io::Result<bool> {
    let mut place = proc_fd_path(directory);
    for _ in 0..depth {
        let metadata = place.metadata()?;
        if metadata.uid() == 0 && metadata.mode() & 0o005 != 0o005 {
            return Ok(true);
        }
        // not by its path: others may have moved it meanwhile, but not what root keeps out of it
        place.push("..");
    }
    Ok(false)
}

/// The directory that a path leads to or into and that is one user's, innermost; none if it is above all of these. What
/// leads elsewhere is not found.
fn own_part(api: &Api, real: &Path) -> Result<Option<PathBuf>, FileError> {
    let work_dir = &api.config.work_dir;
    let shown = SHOWN.map(|(name, depth)| Some((work_dir.join(name).canonicalize().ok()?, depth)));
    // Nothing is asked of the volumes' disks: one may not answer.
    let volumes = volumes(api).into_iter().map(|volume| (volume, 0));
    for (root, mut depth) in volumes.chain(shown.into_iter().flatten()) {
        let Ok(inside) = real.strip_prefix(&root) else { continue };
        let inside: Vec<_> = inside.iter().collect();
        // tasks of a group have theirs in their executor's
        while depth > 0 && inside.len() >= depth + 2 && inside[depth] == "containers" {
            depth += 2;
        }
        let own = inside.get(..depth).map(|own| own.iter().collect::<PathBuf>());
        return Ok(own.map(|own| root.join(own)));
    }
    Err(FileError::NotFound)
}

fn place(work_dir: &Path, agent_id: &str, path: &str) -> Option<PathBuf> {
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

/// Does something with what a path leads to. Whoever else uses this thread goes on in another.
async fn with<T>(
    api: &Api,
    asker: &Caller,
    path: &str,
    work: impl FnOnce(&Path) -> Result<T, FileError>,
) -> Result<T, FileError> {
    let work_dir = &api.config.work_dir;
    let place = place(work_dir, api.known.read().state.agent_id(), path);
    let disk = {
        let _turn = Queue::Files(work_dir.clone()).turns().acquire_owned().await;
        block_in_place(|| disk_on_the_way(place.as_ref().unwrap_or(work_dir), work_dir))
    };
    let _turn = Queue::Files(disk).turns().acquire_owned().await;
    block_in_place(|| work(&proc_fd_path(&resolve(api, asker, path, place.as_deref())?)))
}

/// What is in a directory, by name; the paths shown begin with the one asked for.
pub(super) async fn list(
    api: &Api,
    asker: &Caller,
    path: &str,
) -> Result<Vec<v1::FileInfo>, FileError> {
    let list = |real: &Path| {
        let known = RefCell::new(HashMap::new());
        let owner = |file: &Metadata| {
            let mut known = known.borrow_mut();
            known.entry((file.uid(), file.gid())).or_insert_with(|| owner(file)).clone()
        };
        let mut all = files::list(real, path.trim_end_matches('/'), owner)?;
        let links = all.iter_mut().filter(|file| file.mode() & libc::S_IFMT == libc::S_IFLNK);
        for link in links.take(LINKS_MAX) {
            look_behind(api, asker, link, owner);
        }
        Ok(all)
    };
    with(api, asker, path, list).await
}

/// Has a link be listed as what it leads to, if he may be led there: clients go into nothing but directories, and volumes and the
/// sandboxes of a group's tasks are links.
fn look_behind(
    api: &Api,
    asker: &Caller,
    link: &mut v1::FileInfo,
    owner: impl Fn(&Metadata) -> (String, String),
) -> Option<()> {
    let work_dir = &api.config.work_dir;
    let place = place(work_dir, api.known.read().state.agent_id(), &link.path)?;
    if disk_on_the_way(&place, work_dir) == disk_on_the_way(place.parent()?, work_dir) {
        let found = resolve(api, asker, &link.path, Some(&place)).ok()?;
        let found = proc_fd_path(&found).metadata().ok()?;
        *link = files::describe(link.path.clone(), &found, owner(&found));
    } else if volumes(api).contains(&place.read_link().ok()?) {
        // Its disk may not answer.
        link.mode = Some(libc::S_IFDIR | 0o755);
    }
    Some(())
}

/// The directories of all persistent volumes.
fn volumes(api: &Api) -> Vec<PathBuf> {
    let known = api.known.read();
    let volumes = known.state.total.iter().filter_map(|resource| Volume::of(resource));
    volumes.map(|volume| volume.directory(&api.config.work_dir)).collect()
}

/// The names of a file's user and group, or their numbers if they have none.
fn owner(metadata: &Metadata) -> (String, String) {
    let (user, group) = files::numbers(metadata);
    let known_user = User::from_uid(Uid::from_raw(metadata.uid())).ok().flatten();
    let known_group = Group::from_gid(Gid::from_raw(metadata.gid())).ok().flatten();
    (known_user.map_or(user, |it| it.name), known_group.map_or(group, |it| it.name))
}

pub(super) async fn read_part(
    api: &Api,
    asker: &Caller,
    path: &str,
    offset: u64,
    length: Option<u64>,
) -> Result<Part, FileError> {
    with(api, asker, path, |real| files::read(real, offset, length)).await
}

pub(super) fn refuse(error: &FileError) -> Reply {
    match error {
        FileError::Forbidden(why) => reply::text(StatusCode::FORBIDDEN, why.as_str()),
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
    let visible = caller.look(api)?;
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
    let shown = roots
        .chain(log)
        .chain(sandboxes)
        .map(|(name, real)| (name, real.display().to_string().into()));
    Ok(Value::Object(shown.collect()))
}

pub(super) async fn browse(api: &Api, asker: &Caller, query: &Query) -> Reply {
    let path = match files::path_of(query.get("path")) {
        Ok(path) => path,
        Err(refusal) => return reply::bad_request(refusal),
    };
    match list(api, asker, path).await {
        Ok(found) => reply::view(&found.iter().map(files::classic).collect(), query),
        Err(error) => refuse(&error),
    }
}

pub(super) async fn read(api: &Api, asker: &Caller, query: &Query) -> Reply {
    let parsed = Wanted::parse(query.get("path"), query.get("offset"), query.get("length"));
    let wanted = match parsed {
        Ok(wanted) => wanted,
        Err(refusal) => return reply::bad_request(refusal),
    };
    match with(api, asker, wanted.path(), |real| wanted.read(real)).await {
        Ok(shown) => reply::view(&shown, query),
        Err(error) => refuse(&error),
    }
}

pub(super) async fn download(api: &Api, asker: &Caller, query: &Query) -> Reply {
    let path = match files::path_of(query.get("path")) {
        Ok(path) => path,
        Err(refusal) => return reply::bad_request(refusal),
    };
    match with(api, asker, path, files::open).await {
        Ok((file, size)) => stream(path, file, size),
        Err(error) => refuse(&error),
    }
}

fn stream(path: &str, file: File, size: u64) -> Reply {
    use tokio::io::AsyncReadExt;
    // A log that grows meanwhile must not make the body longer than its length says.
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
        assert_eq!(place(Path::new("/w"), "a", path), expected.map(PathBuf::from), "{path}");
    }

    /// semantics 268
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
