//! `POST /files/archive`: files of several sandboxes as one [tar stream](task_tools::sandbox_archive).
//!
//! Every directory and symlink is resolved and authorized as for `READ_FILE`. A regular file in such a directory needs only
//! the check of its owner. No thread and no disk queue waits for the client.

use std::collections::BTreeSet;
use std::fs::{self, File, Metadata};
use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use agent_sys::disk_queue::Queue;
use agent_sys::file::proc_fd_path;
use bytes::Bytes;
use http::{Method, Request};
use http_body_util::StreamBody;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::{Frame, Incoming};
use nix::errno::Errno;
use nix::fcntl::{OFlag, ResolveFlag};
use protocol::access::Action;
use protocol::files::FileError;
use task_tools::sandbox_archive::{self as format, AgentRequest, Kind, Report, Selection};
use tokio::sync::mpsc;
use tokio::task::block_in_place;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;

use super::access::Caller;
use super::archived::Archived;
use super::confinement::Confinement;
use super::reply::{self, Reply};
use super::request::read_json;
use super::{Api, files};

const CHUNK_BYTES: usize = 256 << 10;
/// The maximum pause of a client.
const PAUSE_MAX: Duration = Duration::from_secs(300);
const DEPTH_MAX: usize = 32;
/// The memory for the paths of the directories and symlinks that are still to be visited.
const PENDING_BYTES_MAX: usize = 4 << 20;

pub(super) async fn handle(api: &Arc<Api>, caller: Caller, request: Request<Incoming>) -> Reply {
    if request.method() != Method::POST {
        return reply::only_post(request.method());
    } else if let Err(rejection) = caller.rights() {
        return *rejection;
    }
    let request: AgentRequest = match read_json(request).await {
        Ok(request) => request,
        Err(rejection) => return *rejection,
    };
    if let Err(cause) = request.selection.check(request.sandboxes.len()) {
        return reply::bad_request(cause);
    }
    let (api, (sender, receiver)) = (Arc::clone(api), mpsc::channel(1));
    tokio::spawn(async move {
        let mut output =
            Output { sender: sender.clone(), buffer: Vec::new(), content: None, gap: None };
        let written = tokio::select! {
            written = Box::pin(write(&api, &caller, &request, &mut output)) => written,
            () = sender.closed() => return,
        };
        if let Err(error) = written {
            tracing::info!(%error, "cannot send the files of a sandbox");
            let _ = timeout(PAUSE_MAX, sender.send(Err(error))).await;
        }
    });
    reply::stream(
        "application/x-tar",
        UnsyncBoxBody::new(StreamBody::new(ReceiverStream::new(receiver))),
    )
}

async fn write(
    api: &Api,
    caller: &Caller,
    request: &AgentRequest,
    output: &mut Output,
) -> io::Result<()> {
    for (position, sandbox) in request.sandboxes.iter().enumerate() {
        let caller = match (caller, &sandbox.confinement) {
            (Caller::Operator(rights), Some(text)) => {
                Caller::Confined(rights.clone(), Confinement::parse(text))
            }
            _ => caller.clone(),
        };
        let mut walk = Walk {
            api,
            caller,
            sandbox: &sandbox.directory,
            position,
            selection: &request.selection,
            output,
            pending: Vec::new(),
            pending_bytes: 0,
            permitted: BTreeSet::new(),
            missing: Vec::new(),
            ancestors: Vec::new(),
        };
        let error = walk.run().await.err();
        let cause = error.as_ref().map(ToString::to_string).or(walk.output.gap.take());
        let report = Report { missing: walk.missing, error: cause };
        // The header of a file has promised its size.
        if let Some(error) = error.filter(|_| output.content.is_some()) {
            return Err(error);
        }
        format::end(&mut output.buffer, position, &report)?;
        output.send_full().await?;
    }
    format::finish(&mut output.buffer)?;
    output.send().await
}

/// The response's body.
struct Output {
    sender: mpsc::Sender<io::Result<Frame<Bytes>>>,
    buffer: Vec<u8>,
    /// The file whose header was the last, until it is complete.
    content: Option<Content>,
    /// Why the first entry of this sandbox that has failed by itself is missing. The other entries are still sent.
    gap: Option<String>,
}

struct Content {
    rest: io::Take<File>,
    size: u64,
    position: usize,
    path: String,
    has_shrunk: bool,
}

impl Output {
    /// Continues the current file, and returns whether the buffer has space for another.
    fn fill(&mut self) -> io::Result<bool> {
        if let Some(Content { rest, size, position, path, has_shrunk }) = &mut self.content {
            let wanted = rest.limit().min(CHUNK_BYTES.saturating_sub(self.buffer.len()) as u64);
            let (end, limit) = (self.buffer.len() + wanted as usize, rest.limit() - wanted);
            self.buffer.reserve(wanted as usize);
            *has_shrunk |= (rest.take(wanted).read_to_end(&mut self.buffer)? as u64) < wanted;
            // The header has promised the size.
            self.buffer.resize(end, 0);
            rest.set_limit(limit);
            if limit == 0 {
                format::pad(&mut self.buffer, *size);
                if *has_shrunk {
                    format::begin(&mut self.buffer, *position, path, Kind::Omitted)?;
                    self.gap.get_or_insert_with(|| format!("{path} changed during the copy"));
                }
                self.content = None;
            }
        }
        Ok(self.buffer.len() < CHUNK_BYTES)
    }

    async fn send_full(&mut self) -> io::Result<()> {
        if self.buffer.len() < CHUNK_BYTES { Ok(()) } else { self.send().await }
    }

    async fn send(&mut self) -> io::Result<()> {
        let frame = Frame::data(std::mem::take(&mut self.buffer).into());
        let sent = timeout(PAUSE_MAX, self.sender.send(Ok(frame))).await?;
        sent.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

/// What a path has resolved to.
enum Node {
    /// Opened with `O_PATH`.
    Live(File),
    Archived(Archived),
}

/// The names in a directory that are still to be visited.
type Names<'a> = Box<dyn Iterator<Item = io::Result<String>> + Send + 'a>;

/// The copy of one sandbox.
struct Walk<'a> {
    api: &'a Api,
    caller: Caller,
    sandbox: &'a str,
    position: usize,
    selection: &'a Selection,
    output: &'a mut Output,
    /// The entries that exist, and are not regular files.
    pending: Vec<String>,
    pending_bytes: usize,
    /// The owners whose files the caller may read.
    permitted: BTreeSet<u32>,
    missing: Vec<String>,
    /// The directory that was entered last, and those above it: the path with a final slash, the device and the inode.
    ancestors: Vec<(String, [u64; 2])>,
}

impl Walk<'_> {
    async fn run(&mut self) -> io::Result<()> {
        let (root, queue) = self.open("").await.map_err(|error| match error {
            FileError::NotFound => io::Error::other(
                "the agent has no sandbox for the task: it was garbage-collected or deleted for disk space, or the task never started",
            ),
            error => io::Error::other(error),
        })?;
        let root = match root {
            Node::Live(root) => root,
            Node::Archived(archived) => return self.add_archived(archived),
        };
        self.enter("", &block_in_place(|| root.metadata())?);
        let paths = &self.selection.paths;
        let top = paths.iter().filter(|path| !path.is_empty() && !path.contains('/'));
        self.add_entries(("", &root, &queue), Box::new(top.cloned().map(Ok)), true).await?;
        if paths.iter().any(String::is_empty) {
            self.add_entries(("", &root, &queue), block_in_place(|| list(&root))?, false).await?;
        }
        for (parent, name) in paths.iter().filter_map(|path| path.rsplit_once('/')) {
            match self.open(parent).await {
                Ok((Node::Live(directory), queue)) => {
                    let names = Box::new(std::iter::once(Ok(name.to_owned())));
                    self.add_entries((parent, &directory, &queue), names, true).await?;
                }
                Ok(_) | Err(FileError::NotFound) => self.missing.push(format!("{parent}/{name}")),
                Err(error) => return Err(io::Error::other(error)),
            }
        }
        while let Some(path) = self.pending.pop() {
            self.pending_bytes -= size_of::<String>() + path.len();
            self.follow(&path).await?;
        }
        // Only a sandbox without results is passed on, so files besides the output would be those of the next index.
        if !self.permitted.is_empty()
            && block_in_place(|| files::is_vacated(self.api, self.sandbox))
        {
            return Err(io::Error::other("the sandbox was deleted or reused during the copy"));
        }
        Ok(())
    }

    async fn open(&mut self, path: &str) -> Result<(Node, Queue), FileError> {
        let reopen = |real: &Path| {
            Ok(Node::Live(File::options().read(true).custom_flags(libc::O_PATH).open(real)?))
        };
        let path = format!("{}/{path}", self.sandbox);
        files::with_queue(self.api, &self.caller, &path, reopen, |it| Ok(Node::Archived(it))).await
    }

    /// Adds a directory, or what a symlink or a mount point leads to.
    async fn follow(&mut self, path: &str) -> io::Result<()> {
        if path.split('/').count() > DEPTH_MAX {
            return Err(io::Error::other(format!("{path} has more than {DEPTH_MAX} levels")));
        }
        self.output.send_full().await?;
        let (found, queue) = match self.open(path).await {
            Ok((Node::Live(found), queue)) => (found, queue),
            Err(FileError::Forbidden(cause)) => {
                return Err(io::Error::other(format!("cannot read {path}: {cause}")));
            }
            Err(FileError::Io(error)) if error.raw_os_error() != Some(libc::ELOOP) => {
                return Err(failed(path, &error));
            }
            _ => return self.begin(path, Kind::Omitted),
        };
        let permit = queue.clone().permits().acquire_owned().await;
        let names = block_in_place(|| -> io::Result<Names<'static>> {
            let metadata = found.metadata()?;
            if metadata.is_dir() && self.enter(path, &metadata) {
                // With an entry for each directory, the work of a walk is limited by what its client reads.
                return self.begin(path, Kind::Directory).and_then(|()| list(&found));
            }
            self.add_file(path, &found, &metadata)?;
            Ok(Box::new(std::iter::empty()))
        });
        drop(permit);
        self.add_entries(
            (path, &found, &queue),
            names.map_err(|error| failed(path, &error))?,
            false,
        )
        .await
    }

    /// Returns false for a directory that a symlink inside it leads back to.
    fn enter(&mut self, path: &str, metadata: &Metadata) -> bool {
        self.ancestors.retain(|(own, _)| path.starts_with(own));
        let id = [metadata.dev(), metadata.ino()];
        let is_new = self.ancestors.iter().all(|(_, own)| *own != id);
        self.ancestors.push((if path.is_empty() { String::new() } else { format!("{path}/") }, id));
        is_new
    }

    /// Sends the rest of the current file, and then the regular files with these names. Queues the other entries.
    async fn add_entries(
        &mut self,
        (parent, directory, queue): (&str, &File, &Queue),
        mut names: Names<'_>,
        are_selected: bool,
    ) -> io::Result<()> {
        loop {
            let permit = queue.clone().permits().acquire_owned().await;
            let is_done = block_in_place(|| -> io::Result<bool> {
                while self.output.fill()? {
                    let name = match names.next() {
                        None => return Ok(true),
                        Some(Err(error)) if error.kind() == io::ErrorKind::InvalidFilename => {
                            self.output.gap.get_or_insert_with(|| error.to_string());
                            continue;
                        }
                        Some(name) => name?,
                    };
                    let path =
                        if parent.is_empty() { name.clone() } else { format!("{parent}/{name}") };
                    if !are_selected && self.selection.skipped.contains(&path) {
                        continue;
                    }
                    let exists = self
                        .add_entry(directory, &name, &path)
                        .map_err(|error| failed(&path, &error))?;
                    self.missing.extend((are_selected && !exists).then_some(path));
                }
                Ok(false)
            })?;
            drop(permit);
            if is_done {
                return Ok(());
            }
            self.output.send().await?;
        }
    }

    /// Adds or queues one entry of a directory, and returns whether it exists.
    fn add_entry(&mut self, directory: &File, name: &str, path: &str) -> io::Result<bool> {
        let (flags, rules) = (OFlag::O_PATH | OFlag::O_NOFOLLOW, ResolveFlag::RESOLVE_NO_XDEV);
        match agent_sys::resolve::open(directory, Path::new(name), flags, rules)
            .map(<File as From<OwnedFd>>::from)
        {
            Ok(found) => {
                let metadata = found.metadata()?;
                if !metadata.is_dir() && !metadata.is_symlink() {
                    return self.add_file(path, &found, &metadata).map(|()| true);
                }
            }
            // Another disk has its own queue.
            Err(Errno::EXDEV) => {}
            Err(Errno::ENOENT | Errno::ENOTDIR) => return Ok(false),
            Err(error) => return Err(error.into()),
        }
        self.pending_bytes += size_of::<String>() + path.len();
        if self.pending_bytes > PENDING_BYTES_MAX {
            return Err(io::Error::other(
                "there are too many directories and symlinks; write an archive instead",
            ));
        }
        self.pending.push(path.to_owned());
        Ok(true)
    }

    /// Starts a file that was opened with `O_PATH`.
    fn add_file(&mut self, path: &str, found: &File, metadata: &Metadata) -> io::Result<()> {
        if !metadata.is_file()
            || self.selection.file_bytes_max.is_some_and(|max| metadata.len() > max)
        {
            return self.begin(path, Kind::Omitted);
        }
        if !self.permitted.contains(&metadata.uid()) {
            let (user, _) = files::owner(metadata);
            self.caller.permit(Action::AccessSandboxes, Some(&user)).map_err(io::Error::other)?;
            self.permitted.insert(metadata.uid());
        }
        // The owner may hold a lease that blocks `open`.
        let file =
            File::options().read(true).custom_flags(libc::O_NONBLOCK).open(proc_fd_path(found))?;
        let size = metadata.len();
        self.begin(path, Kind::File { mode: metadata.mode(), size })?;
        let (rest, position, path) = (file.take(size), self.position, path.to_owned());
        self.output.content = Some(Content { rest, size, position, path, has_shrunk: false });
        Ok(())
    }

    /// Adds the selected outputs of an index that has left no other file.
    fn add_archived(&mut self, archived: Archived) -> io::Result<()> {
        let Selection { paths, skipped, file_bytes_max } = self.selection;
        self.missing.extend(paths.iter().filter(|path| !path.is_empty()).cloned());
        for (name, content) in archived.into_files().into_iter().flatten() {
            let has = |all: &[String], wanted: &str| all.iter().any(|path| path == wanted);
            if !has(paths, name) && (!has(paths, "") || has(skipped, name)) {
                continue;
            }
            self.missing.retain(|path| path != name);
            let size = content.len() as u64;
            if file_bytes_max.is_some_and(|max| size > max) {
                self.begin(name, Kind::Omitted)?;
                continue;
            }
            self.begin(name, Kind::File { mode: 0o644, size })?;
            self.output.buffer.extend(content);
            format::pad(&mut self.output.buffer, size);
        }
        Ok(())
    }

    fn begin(&mut self, path: &str, kind: Kind) -> io::Result<()> {
        format::begin(&mut self.output.buffer, self.position, path, kind)
    }
}

fn list(directory: &File) -> io::Result<Names<'static>> {
    let name_of = |entry: io::Result<fs::DirEntry>| {
        let name = entry?.file_name().into_string();
        name.map_err(|name| {
            io::Error::new(
                io::ErrorKind::InvalidFilename,
                format!("the name {} is not UTF-8", name.display()),
            )
        })
    };
    Ok(Box::new(fs::read_dir(proc_fd_path(directory))?.map(name_of)))
}

fn failed(path: &str, error: &io::Error) -> io::Error {
    io::Error::other(format!("cannot read {path}: {error}"))
}
