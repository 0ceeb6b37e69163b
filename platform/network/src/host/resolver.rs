//! Decides DNS queries from the files that the agent writes, so that names resolve whether or not the agent runs.

use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use super::lookups::Lookups;
use super::{DIRECTORY, containers};
use crate::directory::Directory;
use crate::feed::{self, View};
use crate::model::Workload;
use crate::names::{self, Lookup};
use crate::policy;

/// Readings of the view are spaced by this multiple of the time that the last one took.
const READ_SPACING: u32 = 4;
const READ_PAUSE_MAX: Duration = Duration::from_millis(200);

/// What to do with a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// Responds with these addresses, or without any that the name does not exist.
    Answer(Option<Vec<Ipv4Addr>>),
    /// Responds to a reverse lookup with this host name.
    Pointer(String),
    /// Asks other name servers.
    Forward {
        /// The container's own choice. If it is empty, the host's servers apply.
        servers: Vec<IpAddr>,
        /// Whether the container is in a namespace, and must not see the names of all tasks.
        is_confined: bool,
    },
    /// The client is not a container of this host.
    Refuse,
}

/// The latest view that an agent has written.
#[derive(Debug)]
pub struct Resolver {
    work_dir: PathBuf,
    directory: Directory,
    /// The inode, size and modification time of the file that was read.
    version: Option<(u64, u64, i64, i64)>,
    next_read: Instant,
    lookups: Lookups,
}

impl Resolver {
    /// Creates the resolver for the agent with this work directory.
    pub fn new(work_dir: &Path) -> Self {
        Self {
            work_dir: work_dir.to_owned(),
            directory: Directory::default(),
            version: None,
            next_read: Instant::now(),
            lookups: Lookups::new(work_dir),
        }
    }

    /// Reads the view again if it has changed. An unreadable file keeps the previous one.
    pub(super) fn refresh(&mut self) -> &Directory {
        let (path, began) = (self.work_dir.join(feed::FILE), Instant::now());
        let version =
            fs::metadata(&path).ok().map(|it| (it.ino(), it.size(), it.mtime(), it.mtime_nsec()));
        if version != self.version
            && began >= self.next_read
            && let Ok(view) = View::load(&path)
        {
            self.directory.update(&view.table);
            self.version = version;
            self.next_read = Instant::now() + (began.elapsed() * READ_SPACING).min(READ_PAUSE_MAX);
        }
        &self.directory
    }

    /// Decides the query of `client` for a lowercase name.
    pub fn decide(&mut self, client: Ipv4Addr, name: &str) -> Reply {
        let Some(container) = containers::read(&self.work_dir.join(DIRECTORY), client) else {
            return Reply::Refuse;
        };
        self.refresh();
        let directory = &self.directory;
        let identity = container.identity(directory);
        match names::resolve(directory, identity, client, name) {
            Lookup::Found(addresses) => {
                let is_allowed = |service: &Workload| policy::check(identity, service).is_ok();
                if let Some((service, _)) = names::find(directory, identity, name, &is_allowed)
                    && let Some(key) =
                        container.workload.as_deref().filter(|key| *key != service.path)
                {
                    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
                    let workload = key.strip_prefix("job:").unwrap_or(key);
                    // A full disk must not fail the query.
                    let _ = self.lookups.note(workload, &service.path, now.as_millis() as u64);
                }
                Reply::Answer(Some(addresses))
            }
            Lookup::Pointer(name) => Reply::Pointer(name),
            Lookup::Missing => Reply::Answer(None),
            Lookup::Foreign => {
                let is_confined = identity.namespace.is_some();
                // The host forwards the query, and reaches more than the container may.
                let is_public = |server: &IpAddr| {
                    matches!(server, IpAddr::V4(it)
                    if !(it.is_loopback() || it.is_link_local() || it.is_unspecified() || directory.masters.contains(it))
                        && directory.hosts.values().all(|host| host.address != *it)
                        && directory.settings.is_some_and(|settings| !settings.range.contains(it)))
                };
                let servers = container.name_servers.iter().copied();
                Reply::Forward {
                    servers: servers.filter(|it| !is_confined || is_public(it)).collect(),
                    is_confined,
                }
            }
        }
    }
}
