//! Isolator `namespaces/ipc`: gives containers a private IPC namespace and `/dev/shm`. Nested containers share their
//! parent's by default.
//!
//! A default executor has no process to hold these, so they are mounted as `ns` and `shm` in
//! `<work_dir>/ipc/<container>`.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use agent_config::linux::LinuxFlags;
use agent_model::container_id;
use agent_model::launch::IsolateError;
use agent_model::layout::IPC;
use agent_shim::container::filesystem::{SHARED_MEMORY, Tmpfs};
use agent_shim::container::spec::Spec;
use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::CloneFlags;

use crate::container::{Container, namespaces};
use crate::isolators::Isolator;
use crate::storage::confined_path::is_below;

#[derive(Debug)]
pub(crate) struct IpcNamespace {
    directory: PathBuf,
    default_size_bytes: Option<u64>,
    may_share: bool,
    /// Locked while an executor's shared namespace is created.
    creation_lock: Mutex<()>,
}

impl IpcNamespace {
    /// Fails if IPC namespaces are unavailable.
    pub(crate) fn new(flags: &LinuxFlags, work_dir: &Path) -> Result<Self, String> {
        if work_dir.starts_with(SHARED_MEMORY) {
            return Err(format!("a private {SHARED_MEMORY} would hide the work directory"));
        }
        namespaces::check("ipc")?;
        Ok(Self {
            directory: work_dir.join(IPC),
            default_size_bytes: flags.default_container_shm_size,
            may_share: !flags.disallow_sharing_agent_ipc_namespace,
            creation_lock: Mutex::default(),
        })
    }

    /// Creates the namespace and `/dev/shm` that an executor's tasks share, unless they exist.
    fn create_shared(&self, executor: &str, size_bytes: Option<u64>) -> io::Result<PathBuf> {
        let _guard = self.creation_lock.lock().unwrap_or_else(PoisonError::into_inner);
        let path = self.directory.join(executor);
        let (namespace, memory) = (path.join("ns"), path.join("shm"));
        if !namespaces::is_persisted(&namespace) {
            // A killed agent may have left them incomplete.
            remove(&path)?;
            DirBuilder::new().recursive(true).mode(0o700).create(&memory)?;
            let size = size_bytes.map_or_default(|size| format!(",size={size}"));
            let (flags, options) =
                (MsFlags::MS_NOSUID | MsFlags::MS_NODEV, format!("mode=1777{size}"));
            mount(Some("tmpfs"), &memory, Some("tmpfs"), flags, Some(options.as_str()))?;
            namespaces::persist(&namespace, "ipc", CloneFlags::CLONE_NEWIPC)?;
        }
        Ok(path)
    }
}

impl Isolator for IpcNamespace {
    fn name(&self) -> &'static str {
        "namespaces/ipc"
    }

    fn recover(&self, known: &BTreeSet<String>) {
        for entry in fs::read_dir(&self.directory).into_iter().flatten().flatten() {
            let id = entry.file_name().to_string_lossy().into_owned();
            let is_known = known.iter().any(|known| container_id::belongs(known, &id));
            if !is_known && let Err(error) = remove(&entry.path()) {
                tracing::warn!(container_id = id, %error, "cannot remove shared IPC namespace");
            }
        }
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        let ipc_owner =
            ipc_owner(container).map_err(|why| IsolateError::Refused(why.to_owned()))?;
        spec.has_own_ipc = ipc_owner != IpcOwner::Host;
        let memory = Path::new(SHARED_MEMORY);
        match (ipc_owner, &mut spec.file_system) {
            (IpcOwner::Host, _) if !self.may_share => {
                let why = "this agent does not share its IPC namespace".to_owned();
                return Err(IsolateError::Refused(why));
            }
            (IpcOwner::Host, Some(file_system)) if file_system.is_image() => {
                file_system.bind_covered(memory, memory, false);
            }
            (IpcOwner::Parent, Some(file_system)) => {
                file_system.use_parent_shm();
                spec.ends_with.iter_mut().for_each(|parent| parent.shares_ipc = true);
            }
            (IpcOwner::Own, Some(file_system)) => {
                let size_bytes = container.settings.mounts.shm_bytes.or(self.default_size_bytes);
                file_system.add_tmpfs(memory, Tmpfs { size_bytes, ..Tmpfs::default() });
            }
            (IpcOwner::Executor(id, size_bytes), Some(file_system)) => {
                let created = self.create_shared(id, size_bytes.or(self.default_size_bytes));
                let path = created.map_err(|source| IsolateError::Io {
                    doing: "cannot create the executor's shared IPC namespace".to_owned(),
                    source,
                })?;
                file_system.bind(&path.join("shm"), memory, false);
                spec.ipc = Some(path.join("ns"));
            }
            _ => {}
        }
        Ok(())
    }

    fn cleanup(&self, container_id: &str) -> Result<(), IsolateError> {
        remove(&self.directory.join(container_id)).map_err(|source| IsolateError::Io {
            doing: "cannot remove the executor's shared IPC namespace".to_owned(),
            source,
        })
    }
}

/// The owner of the IPC namespace and `/dev/shm` that a container uses.
#[derive(Debug, Clone, Copy, PartialEq)]
enum IpcOwner<'a> {
    Host,
    Own,
    /// The parent container.
    Parent,
    /// The default executor, with its container id and the size of its `/dev/shm`.
    Executor(&'a str, Option<u64>),
}

/// Selects the owner, and rejects conflicting settings.
fn ipc_owner(container: &Container) -> Result<IpcOwner<'_>, &'static str> {
    let settings = &container.settings;
    let is_shared = settings.security.shares_ipc;
    // Docker ignores the size of a shared `/dev/shm`.
    let has_size = settings.mounts.shm_bytes.is_some() && !(is_shared && settings.is_docker);
    if is_shared && has_size {
        return Err("'shm_size' requires a private /dev/shm");
    }
    let has_shm_volumes = mounts_under_shm(container);
    if is_shared && has_shm_volumes {
        return Err("volumes under /dev/shm require a private /dev/shm");
    }
    if settings.requires_own_ipc && !is_shared || has_size || has_shm_volumes {
        return Ok(IpcOwner::Own);
    }
    if let Some(host) = &container.running_parent {
        return Ok(if host.spec.has_own_ipc { IpcOwner::Parent } else { IpcOwner::Host });
    }
    Ok(match container.executor_settings.as_ref().zip(container_id::parent(&container.id)) {
        Some((executor, _)) if executor.security.shares_ipc => IpcOwner::Host,
        Some((executor, id)) => IpcOwner::Executor(id, executor.mounts.shm_bytes),
        None if is_shared => IpcOwner::Host,
        None => IpcOwner::Own,
    })
}

/// Returns whether a volume is mounted under `/dev/shm`. Containers that share it could plant symlinks there, and
/// redirect the mount onto the image's programs.
fn mounts_under_shm(container: &Container) -> bool {
    let tmpfs_mounts = &container.settings.mounts.tmpfs;
    let paths = container.volumes().map(|volume| Path::new(&volume.container_path));
    let mut paths = paths.chain(tmpfs_mounts.iter().map(|(path, _)| path.as_path()));
    paths.any(|path| is_below(path, SHARED_MEMORY))
}

/// Removes an executor's shared namespace and `/dev/shm`, if they exist.
fn remove(path: &Path) -> io::Result<()> {
    for name in ["ns", "shm"] {
        match umount2(&path.join(name), MntFlags::MNT_DETACH) {
            // Missing, or no longer mounted after a reboot.
            Ok(()) | Err(Errno::ENOENT | Errno::EINVAL) => {}
            Err(error) => return Err(error.into()),
        }
    }
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use agent_model::launch::ParentExecutor;
    use protocol::v1;
    use protocol::v1::linux_info::IpcMode;

    use super::*;

    fn info(mode: Option<IpcMode>, shm_size: Option<u32>) -> v1::ContainerInfo {
        let ipc_mode = mode.map(Into::into);
        let linux_info = Some(v1::LinuxInfo { ipc_mode, shm_size, ..Default::default() });
        v1::ContainerInfo {
            r#type: v1::container_info::Type::Mesos.into(),
            linux_info,
            ..Default::default()
        }
    }

    #[test]
    fn tasks_share_their_executors_ipc_namespace() {
        use IpcMode::{Private, ShareParent};
        let check = |executor: Option<IpcMode>, task, size, expected: Option<&str>| {
            let parent =
                ParentExecutor { info: Some(info(executor, None)), ..ParentExecutor::default() };
            let container =
                Container { id: "e.t".into(), parent: Some(parent), ..Container::default() };
            let container = container.with_info(info(task, size));
            let found = ipc_owner(&container).ok().map(|ipc_owner| match ipc_owner {
                IpcOwner::Host => "machine",
                IpcOwner::Own => "own",
                IpcOwner::Parent => "host",
                IpcOwner::Executor(id, _) => id,
            });
            assert_eq!(found, expected, "{executor:?} {task:?} {size:?}");
        };
        check(None, None, None, Some("e"));
        check(Some(Private), Some(ShareParent), None, Some("e"));
        check(None, Some(Private), None, Some("own"));
        check(None, None, Some(2), Some("own"));
        check(None, Some(ShareParent), Some(2), None);
        check(Some(ShareParent), None, None, Some("machine"));
        check(Some(ShareParent), Some(Private), None, Some("own"));
    }

    #[test]
    fn docker_ignores_the_size_of_a_shared_namespace() {
        let info = serde_json::json!({ "type": "DOCKER", "docker": { "image": "a", "parameters": [
            { "key": "ipc", "value": "host" }, { "key": "shm-size", "value": "1g" },
        ] } });
        let info = protocol::json::from_slice(info.to_string().as_bytes()).expect("a container");
        assert_eq!(ipc_owner(&Container::default().with_info(info)), Ok(IpcOwner::Host));
    }
}
