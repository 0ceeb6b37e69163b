//! Isolator `volume/host_path`: bind-mounts host files and directories into containers.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::ptr;

use agent_model::launch::IsolateError;
use agent_shim::container::spec::Spec;
use agent_sys::disk_queue::reach;
use agent_sys::file::open;
use agent_sys::impersonate::as_user;
use agent_sys::mount_id::mount_of;
use agent_sys::mountinfo::{self, Mount};
use agent_sys::root::Root;
use futures::FutureExt;
use futures::future::BoxFuture;
use protocol::v1::volume::Mode;

use crate::container::Container;
use crate::container::settings::{Source, Volume};
use crate::isolators::Isolator;
use crate::isolators::filesystem::linux::MountTarget;
use crate::storage::host_data::HostData;

#[derive(Debug, Default)]
pub(crate) struct HostPaths {
    /// Directories in which missing paths are created for every container.
    pub(crate) creatable: Vec<PathBuf>,
    /// Whether root tasks may mount the agent's directories.
    pub(crate) allows_agent_directories: bool,
    pub(crate) data: HostData,
}

impl HostPaths {
    /// Rejects a task of the built-in scheduler whose path must exist, or has lost its data.
    fn check_data(&self, container: &Container, path: &str) -> Result<(), IsolateError> {
        if !container.message.is_typed {
            return Ok(());
        }
        let checked = self.data.check(Path::new(path));
        checked.map_err(|error| IsolateError::Refused(format!("host path {error}")))?;
        if container.message.required_paths.iter().any(|it| it == path) && !Path::new(path).exists()
        {
            return Err(IsolateError::Refused(format!(
                "host path '{path}' does not exist, and `create_host_path` is false; mount its disk, or run `mkdir -p {path}` on this host"
            )));
        }
        Ok(())
    }

    /// Creates a missing directory for a DOCKER container, or where the operator allows it.
    fn create_missing(&self, path: &Path, spec: &Spec) -> io::Result<()> {
        let may_create = spec.docker.is_some() || !self.creatable.is_empty();
        if !may_create
            || path.is_relative()
            || path.iter().any(|part| part == "..")
            || path.exists()
        {
            return Ok(());
        }
        if path.extension().is_some_and(|it| it == "sock") {
            // A directory would break the task, and keep the socket's service from starting.
            return Err(io::Error::other(
                "the socket does not exist; its service is not running on this agent",
            ));
        }
        let resolve =
            |outer: &Path| Some(outer.canonicalize().ok()?.join(path.strip_prefix(outer).ok()?));
        let path = path.ancestors().find_map(resolve).ok_or(io::ErrorKind::NotFound)?;
        if spec.file_system.as_ref().is_none_or(|file_system| file_system.hides(&path)) {
            return Ok(());
        }
        for top in self.creatable.iter().filter(|top| top.is_absolute()) {
            let top = top.canonicalize().unwrap_or_else(|_| top.clone());
            if let Ok(rest) = path.strip_prefix(&top) {
                fs::create_dir_all(&top)?;
                return Root::open(&top)?.make_directory(rest).map(drop);
            }
        }
        if spec.docker.is_some() {
            as_user(spec.mounting_user(), || fs::create_dir_all(&path))?;
        }
        Ok(())
    }
}

/// Returns whether a confined container keeps its image's file, because the host lacks one such as `/etc/timezone`.
fn is_omitted(container: &Container, path: &str) -> bool {
    container.is_confined() && container_model::is_public_file(path) && !Path::new(path).exists()
}

impl Isolator for HostPaths {
    fn name(&self) -> &'static str {
        "volume/host_path"
    }

    fn wait_until_ready(&self, container: &Container) -> Option<BoxFuture<'static, ()>> {
        let paths = container.volumes().filter_map(Volume::host_path);
        let paths: Vec<PathBuf> = paths.map(PathBuf::from).collect();
        let user = container.user.clone();
        let reach = async move {
            for path in paths {
                reach(&user, path).await;
            }
        };
        Some(reach.boxed())
    }

    fn validate(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        let paths = container.volumes().filter_map(Volume::host_path);
        for path in paths.filter(|path| !is_omitted(container, path)) {
            self.check_data(container, path)?;
            let path = Path::new(path);
            let may_create = (spec.docker.is_some() || !self.creatable.is_empty())
                && !container.is_confined()
                && path.extension().is_none_or(|extension| extension != "sock");
            if !may_create && path.try_exists().is_ok_and(|exists| !exists) {
                return Err(IsolateError::Refused(format!(
                    "host path '{}' does not exist",
                    path.display()
                )));
            }
        }
        Ok(())
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        for volume in container.volumes() {
            if let Some(path) = volume.host_path().filter(|path| !is_omitted(container, path)) {
                self.check_data(container, path)?;
                // In the place of a missing shared directory, a new one would keep the results on this host.
                if !container.is_confined() {
                    self.create_missing(Path::new(path), spec).map_err(|source| {
                        IsolateError::Io {
                            doing: format!("cannot create host path '{path}'"),
                            source,
                        }
                    })?;
                }
                let shows_all = self.allows_agent_directories && spec.has_root_authority();
                mount_host_path(container, volume, path, shows_all, spec)?;
                if container.message.is_typed && !container.message.is_job {
                    self.data.remember(Path::new(path));
                }
            }
        }
        Ok(())
    }
}

/// Mounts a host path. With `shows_all`, the agent's directories in it are not hidden.
fn mount_host_path(
    container: &Container,
    volume: &Volume,
    path: &str,
    shows_all: bool,
    spec: &mut Spec,
) -> Result<(), IsolateError> {
    let reject = |why: &str| Err(IsolateError::Refused(format!("host path '{path}' {why}")));
    if !Path::new(path).is_absolute() {
        return reject("is not absolute");
    }
    // Resolved as the user: an inaccessible directory could contain setuid programs.
    let source = match as_user(spec.mounting_user(), || fs::canonicalize(path)) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            return reject("is in a directory that the container's user cannot access");
        }
        Err(_) => return reject("does not exist"),
        Ok(source) => source,
    };
    let is_hidden = spec.file_system.as_ref().is_some_and(|file_system| file_system.hides(&source));
    if is_hidden && !shows_all {
        return reject("is in a private directory of the agent (see --allow-agent-host-paths)");
    }
    let failed = |source| IsolateError::Io { doing: format!("cannot inspect '{path}'"), source };
    let mounts = mountinfo::all().map_err(failed)?;
    // Root in the container can write a setuid program, which would give root to any user of the host.
    if container.is_confined()
        && volume.mode != Mode::Ro
        && mountinfo::allows_setuid(&source, &mounts)
        && !is_closed_to_users(&source)
    {
        return reject(
            "would let a confined container create setuid programs for the host's users; \
             mount it with nosuid, or put it below a directory that only root can enter",
        );
    }
    // The host's `/proc` would expose the files and environment of other containers. A complete proc mount is replaced
    // by the container's own.
    let found = if spec.hides_host_processes() {
        find(&mounts, &source, "proc")
    } else {
        MountRelation::Unrelated
    };
    let shares_parent_pids = spec.ends_with.as_ref().is_some_and(|outer| outer.shares_pids);
    if found == MountRelation::Below || found == MountRelation::Contains && shares_parent_pids {
        return reject("would expose host processes to a container with a PID namespace");
    }
    let (sandbox, inside) = (&container.sandbox, &volume.container_path);
    let from = Some(Path::new("/"));
    let target = MountTarget { from, ..MountTarget::new(sandbox, inside, volume.mode) };
    if !matches!(&volume.source, Source::Host(host) if host.is_shared) {
        // A source that the agent chose is cloned before anything is hidden.
        return MountTarget { from: from.filter(|_| !shows_all), ..target }.mount(&source, spec);
    }
    if found == MountRelation::Contains {
        return reject("cannot be BIDIRECTIONAL: it contains a proc mount of the host processes");
    }
    if find(&mounts, &source, "devpts") != MountRelation::Unrelated {
        return reject("cannot be BIDIRECTIONAL: it contains the host's terminals");
    }
    if let Some(other) = volume_in(container, spec.sandbox(), inside) {
        return reject(&format!(
            "cannot be BIDIRECTIONAL: volume '{other}' would be mounted inside it"
        ));
    }
    // The mounts that hide them in the container would propagate to the host.
    if is_hidden
        || spec.file_system.as_ref().is_some_and(|file_system| file_system.hides_in(&source))
    {
        return reject("cannot be BIDIRECTIONAL: it contains the agent's directories");
    }
    match is_shared(&mounts, &source) {
        Ok(true) => target.share(&source, spec),
        Ok(false) => reject("cannot be BIDIRECTIONAL: it is not on a shared mount"),
        Err(error) => Err(failed(error)),
    }
}

/// Returns whether only root can reach a path without symlinks. Its own mode does not count, because a container can change that.
fn is_closed_to_users(path: &Path) -> bool {
    let mut parents = path.ancestors().skip(1).filter_map(|parent| parent.metadata().ok());
    parents.any(|parent| parent.uid() == 0 && parent.mode() & 0o011 == 0)
}

/// How a path relates to the host's mounts of one filesystem type.
#[derive(Debug, PartialEq)]
enum MountRelation {
    Below,
    Contains,
    Unrelated,
}

fn find(mounts: &[Mount], path: &Path, kind: &str) -> MountRelation {
    let mount_points = || mounts.iter().filter(|it| it.kind == kind).map(|it| &it.mount_point);
    match () {
        () if mount_points().any(|target| path != *target && path.starts_with(target)) => {
            MountRelation::Below
        }
        () if mount_points().any(|target| target.starts_with(path)) => MountRelation::Contains,
        () => MountRelation::Unrelated,
    }
}

/// Returns another volume of the container whose mount point is inside this one.
fn volume_in<'a>(container: &'a Container, sandbox: &Path, target: &String) -> Option<&'a String> {
    let outer = container.parent.iter().flat_map(|parent| &parent.resources);
    let of_executor =
        outer.filter_map(|it| Some(&it.disk.as_ref()?.volume.as_ref()?.container_path));
    let mut others = container.volumes().map(|volume| &volume.container_path).chain(of_executor);
    others.find(|other| {
        !ptr::eq(*other, target) && sandbox.join(other).starts_with(sandbox.join(target))
    })
}

/// Returns whether the path is on a mount with shared propagation.
fn is_shared(mounts: &[Mount], path: &Path) -> io::Result<bool> {
    let target = open(path).map_err(io::Error::other)?;
    let mount = mount_of(&target)?;
    Ok(mounts.iter().any(|it| it.id == mount && it.is_shared))
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt;

    use agent_model::allocation::Allocation;
    use agent_shim::container::filesystem::FileSystem;
    use agent_sys::impersonate::Credentials;
    use protocol::v1;

    use super::*;

    fn check(path: &str, expected: Option<&str>) {
        let work = tempfile::tempdir().expect("a temporary directory");
        let volume = v1::Volume {
            mode: v1::volume::Mode::Ro.into(),
            container_path: "data".to_owned(),
            host_path: Some(path.to_owned()),
            ..Default::default()
        };
        let info = v1::ContainerInfo { volumes: vec![volume], ..Default::default() };
        let sandbox = work.path().to_owned();
        let container = Container { sandbox, ..Container::default() }.with_info(info);
        let file_system = Some(FileSystem::without(vec![PathBuf::from("/usr")]));
        let mut spec = Spec { file_system, ..Spec::default() };
        let rejection = HostPaths::default()
            .prepare(&container, &mut spec)
            .err()
            .map(|error| error.to_string());
        assert_eq!(rejection.as_deref(), expected);
    }

    #[test]
    fn nested_volumes_are_detected() {
        let volume = |path: &str| v1::Volume { container_path: path.into(), ..Default::default() };
        let volumes = ["a", "b", "/s/b/c", "ab"].map(volume);
        let disk = v1::resource::DiskInfo { volume: Some(volume("a/d")), ..Default::default() };
        let resources = vec![v1::Resource { disk: Some(disk), ..Default::default() }];
        let info = v1::ContainerInfo { volumes: volumes.to_vec(), ..Default::default() };
        let share = Allocation { resources, ..Allocation::default() };
        let container = Container { share, ..Container::default() }.with_info(info);
        let volumes = container.volumes().take(volumes.len());
        let found = volumes.map(|it| volume_in(&container, Path::new("/s"), &it.container_path));
        let found: Vec<_> = found.map(|it| it.map(String::as_str)).collect();
        assert_eq!(found, [Some("a/d"), Some("/s/b/c"), None, None]);
    }

    #[test]
    fn proc_mounts_are_detected_above_and_below_a_path() {
        let mounts = mountinfo::all().expect("inspected");
        let found =
            ["/proc", "/proc/1", "/usr", "/"].map(|path| find(&mounts, Path::new(path), "proc"));
        assert_eq!(
            found,
            [
                MountRelation::Contains,
                MountRelation::Below,
                MountRelation::Unrelated,
                MountRelation::Contains
            ]
        );
    }

    #[test]
    fn missing_and_private_paths_are_rejected() {
        check("/etc", None);
        check("/no/such", Some("host path '/no/such' does not exist"));
        check(
            "/usr/lib",
            Some(
                "host path '/usr/lib' is in a private directory of the agent (see --allow-agent-host-paths)",
            ),
        );
        check("relative", None);
    }

    #[test]
    fn a_confined_container_writes_only_where_no_user_can_run_its_setuid_programs() {
        if !agent_sys::testing::is_root() {
            return;
        }
        let parent = tempfile::tempdir().expect("a temporary directory");
        let shared = parent.path().join("shared");
        fs::create_dir(&shared).expect("created");
        fs::set_permissions(&shared, Permissions::from_mode(0o700)).expect("changed");
        let is_rejected = |parent_mode: u32, mode: Mode, is_confined: bool| {
            fs::set_permissions(parent.path(), Permissions::from_mode(parent_mode))
                .expect("changed");
            let volume = v1::Volume {
                mode: mode.into(),
                container_path: "data".to_owned(),
                host_path: Some(shared.display().to_string()),
                ..Default::default()
            };
            let info = v1::ContainerInfo { volumes: vec![volume], ..Default::default() };
            let sandbox = tempfile::tempdir().expect("a temporary directory");
            let mut container =
                Container { sandbox: sandbox.path().to_owned(), ..Container::default() }
                    .with_info(info);
            container.settings.is_confined = is_confined;
            let file_system = Some(FileSystem::without(Vec::new()));
            let mut spec = Spec { file_system, ..Spec::default() };
            let result = HostPaths::default().prepare(&container, &mut spec);
            result
                .inspect_err(|error| assert!(error.to_string().contains("nosuid"), "{error}"))
                .is_err()
        };
        let is_exposed = mountinfo::allows_setuid(&shared, &mountinfo::all().expect("inspected"))
            && !is_closed_to_users(parent.path());
        assert_eq!(is_rejected(0o755, Mode::Rw, true), is_exposed);
        assert_eq!(is_rejected(0o710, Mode::Rw, true), is_exposed);
        assert!(!is_rejected(0o700, Mode::Rw, true));
        assert!(!is_rejected(0o755, Mode::Ro, true));
        assert!(!is_rejected(0o755, Mode::Rw, false));
    }

    #[test]
    fn paths_that_the_user_cannot_access_are_rejected() {
        if !agent_sys::testing::is_root() {
            return;
        }
        let private = tempfile::Builder::new().permissions(Permissions::from_mode(0o700)).tempdir();
        let private = private.expect("a temporary directory");
        let open = private.path().join("open");
        fs::create_dir(&open).expect("created");
        let host_path = Some(open.display().to_string());
        let volume = v1::Volume { host_path, ..Default::default() };
        let info = v1::ContainerInfo { volumes: vec![volume], ..Default::default() };
        let container = Container::default().with_info(info);
        let user = Some(Credentials { user: 65534, group: 65534, groups: Vec::new() });
        let mut spec = Spec { user, ..Spec::default() };
        let error =
            HostPaths::default().prepare(&container, &mut spec).expect_err("rejected").to_string();
        assert!(error.contains("user cannot access"), "{error}");
    }
}
