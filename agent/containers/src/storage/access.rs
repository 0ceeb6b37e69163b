//! Closes sandboxes and volumes to the other users of the host.
//!
//! The directory of an executor, that of the standalone containers, a disk's `volumes` and each role's directory in it are
//! private. A container with a mount namespace has its own files mounted, and does not traverse them. For any other
//! container, they admit its user.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use agent_model::layout::IPC;
use agent_model::sandbox_layout::{self, STANDALONE};
use agent_model::volume::ROLES;
use agent_shim::container::spec::Spec;
use agent_shim::runtime_directory::RuntimeDirectory;
use agent_sys::private_directory;
use nix::unistd::geteuid;

/// The users that need each private directory.
#[derive(Debug, Default)]
pub struct Admissions(BTreeMap<PathBuf, BTreeSet<u32>>);

impl Admissions {
    /// Collects those of the containers in a runtime directory.
    pub fn of_running(work_dir: &Path, runtime_dir: &Path) -> Self {
        let mut all = Self::default();
        for directory in entries(runtime_dir).map(RuntimeDirectory) {
            let Ok(spec) = directory.read_spec() else { continue };
            let user = spec.user.as_ref().map_or_else(|| geteuid().as_raw(), |user| user.user);
            if spec.traverses_sandbox_parents() {
                all.add(sandbox_layout::private_parent(work_dir, &spec.directory), user);
            }
            if spec.uses_host_mounts() {
                let volumes = directory.volumes().ok().flatten().unwrap_or(spec.volumes);
                for (volume, _) in &volumes {
                    all.add(parents_of_volume(&volume.directory), user);
                }
            }
        }
        all
    }

    fn add<'a>(&mut self, directories: impl IntoIterator<Item = &'a Path>, user: u32) {
        for directory in directories {
            self.0.entry(directory.to_owned()).or_default().insert(user);
        }
    }

    /// Records that a user needs the private directories above a volume, and returns them.
    pub(crate) fn add_volume<'a>(&mut self, volume: &'a Path, user: u32) -> Vec<&'a Path> {
        let parents = parents_of_volume(volume);
        self.add(parents.iter().copied(), user);
        parents
    }

    /// Returns the users that a directory must admit when it is closed. Returns `None` if it must stay open: root's
    /// container has started while it was open, and may have switched to any user.
    pub(crate) fn users_of(&self, directory: &Path) -> Option<BTreeSet<u32>> {
        let mut users = self.0.get(directory).cloned().unwrap_or_default();
        let has_root = users.contains(&0);
        users.remove(&geteuid().as_raw());
        (!has_root).then_some(users)
    }

    /// Closes the directories of sandboxes and shared memory that an agent has left open.
    pub fn close_sandboxes(&self, work_dir: &Path) {
        let frameworks =
            entries(&work_dir.join("slaves")).flat_map(|agent| entries(&agent.join("frameworks")));
        let executors = frameworks.flat_map(|framework| entries(&framework.join("executors")));
        for directory in executors.chain([STANDALONE, IPC].map(|name| work_dir.join(name))) {
            let Some(users) = self.users_of(&directory) else { continue };
            if let Err(error) = private_directory::close(&directory, &users)
                && error.kind() != ErrorKind::NotFound
            {
                tracing::warn!(directory = %directory.display(), %error, "cannot close a directory to other users");
            }
        }
    }
}

/// Iterates over the subdirectories of a directory.
pub(crate) fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let all = fs::read_dir(directory).into_iter().flatten().flatten();
    all.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir())).map(|entry| entry.path())
}

/// Lists `volumes/roles/<role>` and `volumes`. A volume that is the root of its disk has neither.
fn parents_of_volume(volume: &Path) -> Vec<&Path> {
    match volume.ancestors().take(4).collect::<Vec<_>>()[..] {
        [_, role, roles, volumes] if roles.ends_with(ROLES) => vec![role, volumes],
        _ => Vec::new(),
    }
}

/// Creates the private directory above a sandbox, unless it exists.
pub(crate) fn create_parent(work_dir: &Path, sandbox: &Path) -> io::Result<()> {
    let Some(directory) = sandbox_layout::private_parent(work_dir, sandbox) else { return Ok(()) };
    directory.parent().map_or(Ok(()), fs::create_dir_all)?;
    DirBuilder::new().recursive(true).mode(private_directory::MODE).create(directory)
}

/// Lets a container's user reach its sandbox, unless a mount does that.
pub(crate) fn admit_to_sandbox(work_dir: &Path, spec: &Spec) -> io::Result<()> {
    let user = spec.other_user().filter(|_| spec.traverses_sandbox_parents());
    let needed = sandbox_layout::private_parent(work_dir, &spec.directory).zip(user);
    needed.map_or(Ok(()), |(directory, user)| private_directory::admit(directory, user))
}
