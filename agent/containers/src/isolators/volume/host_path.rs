//! Isolator `volume/host_path`: bind-mounts host files and directories into containers.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::ptr;

use agent_model::launch::IsolateError;
use agent_shim::container::spec::Spec;
use agent_sys::disk_queue::reach;
use agent_sys::file::open;
use agent_sys::impersonate::as_user;
use agent_sys::mountinfo::{self, Mount};
use agent_sys::root::{Root, mount_of};
use futures::FutureExt;
use futures::future::BoxFuture;
use protocol::v1;
use protocol::v1::mount_propagation::Mode;
use protocol::v1::volume::source;

use crate::container::Container;
use crate::isolators::Isolator;
use crate::isolators::filesystem::linux::MountTarget;

#[derive(Debug, Default)]
pub(crate) struct HostPaths {
    /// Directories in which missing paths are created for every container.
    pub(crate) creatable: Vec<PathBuf>,
}

impl HostPaths {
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
        let resolve =
            |above: &Path| Some(above.canonicalize().ok()?.join(path.strip_prefix(above).ok()?));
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

/// The path on the machine that a volume names, in the new way or the old one.
pub(crate) fn named_by(volume: &v1::Volume) -> Option<&str> {
    let source = volume.source.as_ref().filter(|it| it.r#type() == source::Type::HostPath);
    let new = source.and_then(|source| source.host_path.as_ref()).map(|host| host.path.as_str());
    new.or_else(|| volume.host_path.as_deref().filter(|path| path.starts_with('/')))
}

impl Isolator for HostPaths {
    fn name(&self) -> &'static str {
        "volume/host_path"
    }

    fn reach(&self, container: &Container) -> Option<BoxFuture<'static, ()>> {
        let volumes = container.info.iter().flat_map(|info| &info.volumes);
        let paths: Vec<PathBuf> = volumes.filter_map(named_by).map(PathBuf::from).collect();
        let user = container.user.clone();
        let reach = async move {
            for path in paths {
                reach(&user, path).await;
            }
        };
        Some(reach.boxed())
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        for volume in container.info.iter().flat_map(|info| &info.volumes) {
            if let Some(path) = named_by(volume) {
                self.create_missing(Path::new(path), spec).map_err(|source| IsolateError::Io {
                    doing: format!("cannot create host path '{path}'"),
                    source,
                })?;
                show(container, volume, path, spec)?;
            }
        }
        Ok(())
    }
}

fn show(
    container: &Container,
    volume: &v1::Volume,
    path: &str,
    spec: &mut Spec,
) -> Result<(), IsolateError> {
    let refuse = |why: &str| Err(IsolateError::Refused(format!("host path '{path}' {why}")));
    if !Path::new(path).is_absolute() {
        return refuse("is not absolute");
    }
    // By way of what is closed to him its user could come to programs that make him root.
    let source = match as_user(spec.mounting_user(), || fs::canonicalize(path)) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            return refuse("is in a directory that the container's user cannot access");
        }
        Err(_) => return refuse("does not exist"),
        Ok(source) => source,
    };
    if spec.file_system.as_ref().is_some_and(|file_system| file_system.hides(&source)) {
        return refuse("is in a private directory of the agent");
    }
    let failed = |source| IsolateError::Io { doing: format!("cannot inspect '{path}'"), source };
    // By the machine's processes a container would find the files of others, and what they were told. Where all of them are
    // shown it finds its own.
    let mounts = mountinfo::all().map_err(failed)?;
    let found =
        if spec.hides_host_processes() { find(&mounts, &source, "proc") } else { Found::Nowhere };
    let sees_hosts = spec.ends_with.as_ref().is_some_and(|above| above.shares_pids);
    if found == Found::Among || found == Found::Inside && sees_hosts {
        return refuse("would expose host processes to a container with a PID namespace");
    }
    let (sandbox, inside) = (&container.sandbox, &volume.container_path);
    let from = Some(Path::new("/"));
    let place = MountTarget { from, ..MountTarget::new(sandbox, inside, volume.mode()) };
    let host = volume.source.as_ref().and_then(|source| source.host_path.as_ref());
    let propagation = host.and_then(|host| host.mount_propagation.as_ref());
    if propagation.is_none_or(|propagation| propagation.mode() != Mode::Bidirectional) {
        return place.mount(&source, spec);
    }
    if found == Found::Inside {
        return refuse("cannot be BIDIRECTIONAL: it contains a proc mount of the host processes");
    }
    if find(&mounts, &source, "devpts") != Found::Nowhere {
        return refuse("cannot be BIDIRECTIONAL: it contains the host's terminals");
    }
    if let Some(other) = volume_in(container, spec.sandbox(), inside) {
        return refuse(&format!(
            "cannot be BIDIRECTIONAL: volume '{other}' would be mounted inside it"
        ));
    }
    // What covers that in the container would cover it on the machine.
    if spec.file_system.as_ref().is_some_and(|file_system| file_system.hides_in(&source)) {
        return refuse("cannot be BIDIRECTIONAL: it contains the agent's directories");
    }
    match is_shared(&mounts, &source) {
        Ok(true) => place.share(&source, spec),
        Ok(false) => refuse("cannot be BIDIRECTIONAL: it is not on a shared mount"),
        Err(error) => Err(failed(error)),
    }
}

/// Where a file or directory is to what the machine has mounted of some kind.
#[derive(Debug, PartialEq)]
enum Found {
    Among,
    Inside,
    Nowhere,
}

fn find(mounts: &[Mount], path: &Path, kind: &str) -> Found {
    let places = || mounts.iter().filter(|it| it.kind == kind).map(|it| &it.place);
    match () {
        () if places().any(|place| path != *place && path.starts_with(place)) => Found::Among,
        () if places().any(|place| place.starts_with(path)) => Found::Inside,
        () => Found::Nowhere,
    }
}

/// Another volume of the container whose place is in this one's.
fn volume_in<'a>(container: &'a Container, sandbox: &Path, place: &String) -> Option<&'a String> {
    let volumes = container.info.iter().flat_map(|info| &info.volumes);
    let above = container.parent.iter().flat_map(|parent| &parent.resources);
    let disks = container.share.resources.iter().chain(above).filter_map(|it| it.disk.as_ref());
    let persistent = disks.filter_map(|disk| disk.volume.as_ref());
    let mut others = volumes.chain(persistent).map(|volume| &volume.container_path);
    others.find(|other| {
        !ptr::eq(*other, place) && sandbox.join(other).starts_with(sandbox.join(place))
    })
}

/// Whether what is mounted in there can be seen by others.
fn is_shared(mounts: &[Mount], path: &Path) -> io::Result<bool> {
    let place = open(path).map_err(io::Error::other)?;
    let mount = mount_of(&place)?;
    Ok(mounts.iter().any(|it| it.id == mount && it.is_shared))
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt;

    use agent_model::allocation::Allocation;
    use agent_shim::container::filesystem::FileSystem;
    use agent_sys::impersonate::Credentials;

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
        let container = Container { info: Some(info), sandbox, ..Container::default() };
        let file_system = Some(FileSystem::without(vec![PathBuf::from("/usr")]));
        let mut spec = Spec { file_system, ..Spec::default() };
        let refused = HostPaths::default()
            .prepare(&container, &mut spec)
            .err()
            .map(|error| error.to_string());
        assert_eq!(refused.as_deref(), expected);
    }

    #[test]
    fn volumes_in_others_are_found() {
        let volume = |path: &str| v1::Volume { container_path: path.into(), ..Default::default() };
        let volumes = ["a", "b", "/s/b/c", "ab"].map(volume);
        let disk = v1::resource::DiskInfo { volume: Some(volume("a/d")), ..Default::default() };
        let resources = vec![v1::Resource { disk: Some(disk), ..Default::default() }];
        let info = v1::ContainerInfo { volumes: volumes.to_vec(), ..Default::default() };
        let share = Allocation { resources, ..Allocation::default() };
        let container = Container { info: Some(info), share, ..Container::default() };
        let volumes = container.info.iter().flat_map(|info| &info.volumes);
        let found = volumes.map(|it| volume_in(&container, Path::new("/s"), &it.container_path));
        let found: Vec<_> = found.map(|it| it.map(String::as_str)).collect();
        assert_eq!(found, [Some("a/d"), Some("/s/b/c"), None, None]);
    }

    #[test]
    fn processes_are_found_wherever_they_are_shown() {
        let mounts = mountinfo::all().expect("looked at");
        let found =
            ["/proc", "/proc/1", "/usr", "/"].map(|path| find(&mounts, Path::new(path), "proc"));
        assert_eq!(found, [Found::Inside, Found::Among, Found::Nowhere, Found::Inside]);
    }

    #[test]
    fn what_is_the_agents_or_not_there_is_refused() {
        check("/etc", None);
        check("/no/such", Some("host path '/no/such' does not exist"));
        check("/usr/lib", Some("host path '/usr/lib' is in a private directory of the agent"));
        check("relative", None);
    }

    #[test]
    fn what_its_user_cannot_reach_is_refused() {
        if !agent_sys::testing::is_root() {
            return;
        }
        let closed = tempfile::Builder::new().permissions(Permissions::from_mode(0o700)).tempdir();
        let closed = closed.expect("a temporary directory");
        let open = closed.path().join("open");
        fs::create_dir(&open).expect("made");
        let host_path = Some(open.display().to_string());
        let volume = v1::Volume { host_path, ..Default::default() };
        let info = v1::ContainerInfo { volumes: vec![volume], ..Default::default() };
        let container = Container { info: Some(info), ..Container::default() };
        let user = Some(Credentials { user: 65534, group: 65534, groups: Vec::new() });
        let mut spec = Spec { user, ..Spec::default() };
        let error =
            HostPaths::default().prepare(&container, &mut spec).expect_err("refused").to_string();
        assert!(error.contains("user cannot access"), "{error}");
    }
}
