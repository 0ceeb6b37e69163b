//! Isolator: persistent volumes appear in the sandbox: directories that outlive the task.

mod running;
mod writers;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::thread;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use protocol::v1;
use protocol::v1::resource::disk_info::source::Type;
use protocol::v1::volume::Mode;
use serde::{Deserialize, Serialize};

use self::writers::Writers;
use super::file_system::Place;
use super::share::Share;
use super::user::SwitchUser;
use super::{Container, Host, IsolateError, Isolator, Parent, sandbox};
use crate::config::Config;
use crate::shim::spec::{Credentials, ShownVolume, Spec, inode};
use crate::volume_directories::VolumeDirectories;

/// See the module.
#[derive(Debug)]
pub(crate) struct PersistentVolumes {
    work_dir: PathBuf,
    runtime_dir: PathBuf,
    directories: Arc<VolumeDirectories>,
    users: SwitchUser,
    /// Containers that have volumes to write to.
    writers: Mutex<Writers>,
}

/// One persistent volume of the agent.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Volume {
    pub(crate) role: String,
    pub(crate) id: String,
    pub(crate) disk: DiskSource,
}

/// Where a disk has its volumes, see [`Volume::directory`].
pub(crate) const ROLES: &str = "volumes/roles";

/// How long the way to a disk is looked for.
pub(super) const ANSWER_LIMIT: Duration = Duration::from_secs(5);

/// Where volumes are kept (Mesos's page on multiple disks). Paths may be relative to the work directory.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum DiskSource {
    /// The root of a PATH disk, which has many volumes, or the work directory itself.
    Shared(PathBuf),
    /// The root of a MOUNT disk, all of which is for one volume.
    Whole(PathBuf),
}

impl DiskSource {
    /// The disk that a resource is on, if it can have volumes.
    pub(crate) fn of(resource: &v1::Resource) -> Option<Self> {
        let source = resource.disk.as_ref().and_then(|disk| disk.source.as_ref());
        let Some(source) = source else { return Some(Self::Shared(PathBuf::new())) };
        match source.r#type() {
            Type::Path => {
                let root = source.path.as_ref().and_then(|path| path.root.as_ref());
                Some(Self::Shared(root.map(PathBuf::from).unwrap_or_default()))
            }
            Type::Mount => {
                let root = source.mount.as_ref().and_then(|mount| mount.root.as_ref());
                root.filter(|root| !root.is_empty()).map(|root| Self::Whole(root.into()))
            }
            Type::Unknown | Type::Block | Type::Raw => None,
        }
    }

    /// Whether it is the disk of the work directory, which is always there.
    pub(crate) fn is_work_dirs(&self) -> bool {
        matches!(self, Self::Shared(root) if root.as_os_str().is_empty())
    }

    /// The agent's own directory there, in which all volumes are. The root itself would belong to who has the volume.
    pub(crate) fn volumes(&self, work_dir: &Path) -> PathBuf {
        let (Self::Shared(root) | Self::Whole(root)) = self;
        let (Ok(root) | Err(root)) = straight(work_dir, root);
        root.join("volumes")
    }
}

impl Volume {
    /// The volume that a resource is, if it is one whose names can be part of a path.
    pub(crate) fn of(resource: &v1::Resource) -> Option<Self> {
        let mut resource = resource.clone();
        protocol::resource::upgrade(&mut resource);
        let role = resource.reservations.last().and_then(|reservation| reservation.role.clone())?;
        let persistence = resource.disk.as_ref()?.persistence.as_ref()?;
        let is_safe = sandbox::is_name(&persistence.id) && role.split('/').all(sandbox::is_name);
        let disk = DiskSource::of(&resource)?;
        is_safe.then(|| Self { role, id: persistence.id.clone(), disk })
    }

    /// Its directory: `volumes/roles/<role>/<id>` on its disk.
    pub(crate) fn directory(&self, work_dir: &Path) -> PathBuf {
        self.disk.volumes(work_dir).join(self.place())
    }

    /// The same from the disk's directory of volumes.
    pub(crate) fn place(&self) -> PathBuf {
        // A role's own separators must not make directories that another role could share.
        let role = self.role.replace('/', " ");
        Path::new("roles").join(role).join(&self.id)
    }
}

/// The disks for volumes beside that of the work directory. They are the agent's, whatever else is there: to hide the volumes alone
/// each container would have to look into all of them, and one may not answer, or be mounted only later.
pub(super) fn disks(config: &Config) -> Result<Vec<PathBuf>, String> {
    let given = protocol::resource::parse(&config.resources, &config.default_role);
    let given = given.map_err(|error| error.to_string())?;
    let of_others = given.iter().filter_map(DiskSource::of).filter(|disk| !disk.is_work_dirs());
    let mut roots = BTreeSet::new();
    for DiskSource::Shared(root) | DiskSource::Whole(root) in of_others {
        if let Err(missing) = straight(&config.work_dir, &root)
            && let Err(error) = fs::create_dir_all(&missing)
        {
            tracing::warn!(disk = %missing.display(), %error, "a disk for volumes cannot be used");
        }
        let (Ok(root) | Err(root)) = straight(&config.work_dir, &root);
        if root.parent().is_none() {
            return Err("the root of a disk for volumes cannot be '/'".to_owned());
        }
        roots.insert(root);
    }
    Ok(roots.into_iter().collect())
}

/// Where a disk is, or else where it would be. Links on the way to it are the operator's; those below could be anybody's, and are
/// not followed. It is looked for once: what it is in may not answer later.
fn straight(work_dir: &Path, root: &Path) -> Result<PathBuf, PathBuf> {
    static FOUND: Mutex<BTreeMap<PathBuf, PathBuf>> = Mutex::new(BTreeMap::new());
    let path = work_dir.join(root);
    let found = || FOUND.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(found) = found().get(&path) {
        return Ok(found.clone());
    }
    let (looked_for, (sender, answer)) = (path.clone(), mpsc::channel());
    thread::spawn(move || sender.send(looked_for.canonicalize()));
    // One that does not answer is taken to be where it says.
    match answer.recv_timeout(ANSWER_LIMIT).unwrap_or_else(|_| Ok(path.clone())) {
        Ok(real) => Ok(found().entry(path).or_insert(real).clone()),
        Err(_) => Err(path),
    }
}

impl PersistentVolumes {
    pub(crate) fn new(config: &Config, directories: Arc<VolumeDirectories>) -> Self {
        Self {
            work_dir: config.work_dir.clone(),
            runtime_dir: config.runtime_dir(),
            directories,
            users: SwitchUser::new(config.switch_user),
            writers: Mutex::default(),
        }
    }

    /// A panic elsewhere leaves the map whole: every change to it is one call.
    fn writers(&self) -> MutexGuard<'_, Writers> {
        self.writers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn shown(&self, resource: &v1::Resource) -> Option<ShownVolume> {
        let info = resource.disk.as_ref()?.volume.as_ref()?;
        let directory = Volume::of(resource)?.directory(&self.work_dir);
        let (inside, is_read_only) = (info.container_path.clone(), info.mode() == Mode::Ro);
        Some(ShownVolume { directory, inside, is_read_only })
    }

    /// The directories of those among resources that are written to.
    fn writable(&self, resources: &[v1::Resource]) -> BTreeSet<PathBuf> {
        let shown = resources.iter().filter_map(|resource| self.shown(resource));
        shown.filter(|it| !it.is_read_only).map(|it| it.directory).collect()
    }

    /// Has a resource, if it is a volume, appear in a sandbox for processes of `owner`.
    fn show(
        &self,
        container: &Container,
        sandbox: &Path,
        owner: Option<&Credentials>,
        resource: &v1::Resource,
        spec: &mut Spec,
    ) -> Result<(), IsolateError> {
        let Some(volume) = Volume::of(resource) else { return Ok(()) };
        let info = resource.disk.as_ref().and_then(|disk| disk.volume.as_ref());
        let Some(info) = info else { return Ok(()) };
        let failed = cannot_use(&volume);
        let (directory, opened) = self.directories.find(&volume).map_err(failed)?;
        // Nobody is to take it from those who write.
        if info.mode() == Mode::Rw && self.writers().add(&container.id, &directory) {
            sandbox::give(&opened, owner).map_err(failed)?;
        }
        spec.volumes.extend(self.shown(resource).zip(inode(&opened)));
        let place = Place::new(sandbox, &info.container_path, info.mode());
        Place { is_agents: sandbox != container.sandbox, ..place }.link(&directory, spec)
    }
}

fn cannot_use(volume: &Volume) -> impl Fn(io::Error) -> IsolateError + Copy {
    |source| IsolateError::Io {
        doing: format!("cannot use the persistent volume {}", volume.id),
        source,
    }
}

impl Isolator for PersistentVolumes {
    fn name(&self) -> &'static str {
        "filesystem/posix"
    }

    fn reach(&self, container: &Container) -> Option<BoxFuture<'static, ()>> {
        let above = container.parent.iter().flat_map(|parent| &parent.resources);
        let volumes = container.share.resources.iter().chain(above).filter_map(Volume::of);
        let elsewhere = volumes.filter(|volume| !volume.disk.is_work_dirs());
        let reached = elsewhere.map(|volume| Arc::clone(&self.directories).reach(volume));
        Some(join_all(reached.collect::<Vec<_>>()).map(drop).boxed())
    }

    fn prepare(&self, container: &Container, spec: &mut Spec) -> Result<(), IsolateError> {
        let Container { sandbox, share, parent, .. } = container;
        let owner = spec.user.clone();
        let mut resources = share.resources.iter();
        resources.try_for_each(|resource| {
            self.show(container, sandbox, owner.as_ref(), resource, spec)
        })?;
        let Some(Parent { sandbox, user, resources, .. }) = parent else { return Ok(()) };
        if !resources.iter().any(|resource| Volume::of(resource).is_some()) {
            return Ok(());
        }
        let owner = self.users.credentials(user)?;
        let mut resources = resources.iter();
        resources
            .try_for_each(|resource| self.show(container, sandbox, owner.as_ref(), resource, spec))
    }

    fn adopt(&self, container: &Container) {
        let mut volumes = self.writable(&container.share.resources);
        volumes.extend(container.parent.iter().flat_map(|it| self.writable(&it.resources)));
        for directory in volumes {
            self.writers().add(&container.id, &directory);
        }
    }

    /// The next task may have the volume of one that has ended before [`Self::take_volumes`] is done.
    fn update(&self, container_id: &str, share: &Share) -> Result<(), IsolateError> {
        let own = self.writable(&share.resources);
        self.writers().update(container_id, own);
        Ok(())
    }

    fn take_volumes(&self, container_id: &str, host: &Host) -> Result<(), IsolateError> {
        let doing = "cannot take volumes from an executor".to_owned();
        self.take_others(container_id, host).map_err(|source| IsolateError::Io { doing, source })
    }

    fn add_volume(
        &self,
        container_id: &str,
        host: &Host,
        volume: &v1::Resource,
    ) -> Result<(), IsolateError> {
        self.add(container_id, host, volume)
    }

    fn release(&self, container_id: &str) {
        self.writers().update(container_id, BTreeSet::new());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn volume(role: &str, id: &str) -> v1::Resource {
        let persistence =
            v1::resource::disk_info::Persistence { id: id.to_owned(), ..Default::default() };
        let disk = v1::resource::DiskInfo { persistence: Some(persistence), ..Default::default() };
        let reservation =
            v1::resource::ReservationInfo { role: Some(role.to_owned()), ..Default::default() };
        v1::Resource { reservations: vec![reservation], disk: Some(disk), ..Default::default() }
    }

    fn check(role: &str, id: &str, expected: Option<&str>) {
        let volume = Volume::of(&volume(role, id));
        let directory = volume.map(|volume| volume.directory(Path::new("/w")));
        assert_eq!(directory, expected.map(PathBuf::from));
    }

    #[test]
    fn volumes_have_a_directory_of_their_own() {
        check("a", "v", Some("/w/volumes/roles/a/v"));
        check("a/b", "v", Some("/w/volumes/roles/a b/v"));
    }

    #[test]
    fn volumes_are_on_the_disk_that_they_are_made_of() {
        let check = |source: &str, expected: &str| {
            let mut resource = volume("a", "v");
            let source = serde_json::from_str(source).expect("a source");
            resource.disk.as_mut().expect("a disk").source = Some(source);
            let directory = Volume::of(&resource).map(|it| it.directory(Path::new("/w")));
            assert_eq!(directory.as_deref(), Some(Path::new(expected)));
        };
        check(r#"{"type":"PATH","path":{"root":"/ssd"}}"#, "/ssd/volumes/roles/a/v");
        check(r#"{"type":"PATH","path":{"root":"ssd"}}"#, "/w/ssd/volumes/roles/a/v");
        check(r#"{"type":"MOUNT","mount":{"root":"/disk1"}}"#, "/disk1/volumes/roles/a/v");
    }

    #[test]
    fn names_that_lead_elsewhere_are_no_volumes() {
        check("a", "..", None);
        check("a/../b", "v", None);
        check("a", "v/w", None);
    }
}
