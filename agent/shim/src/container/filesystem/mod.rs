//! Sets up a container's mount namespace: adds its mounts and hides the agent's directories.

mod division;
mod mount;
mod renew;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use agent_sys::file::open;
use agent_sys::impersonate::Credentials;
use agent_sys::mount_attributes::{make_attached_read_only, read_only};
use agent_sys::mount_id::mount_of;
use agent_sys::mountinfo;
use agent_sys::root::{Root, is_directory};
pub use container_model::Tmpfs;
use nix::errno::Errno;
use nix::mount::{MntFlags, umount2};
use nix::sys::stat::fstat;
use serde::{Deserialize, Serialize};

pub(crate) use self::division::Division;
use super::failure::context;
use super::image_root::{Backend, ImageRoot, make_terminals, mount_terminals};
use super::mounts::{self, attach};
use super::seal::{seal, take};
use super::spec::Spec;
use super::streams::ChildStreams;

/// The mount point of POSIX shared memory.
pub const SHARED_MEMORY: &str = "/dev/shm";

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct FileSystem {
    /// Directories that appear empty, except for what is mounted in them.
    #[serde(with = "super::paths")]
    hidden: Vec<PathBuf>,
    /// In mount order.
    mounts: Vec<Mount>,
    /// The image that replaces the host filesystem.
    #[serde(default)]
    image: Option<ImageRoot>,
    /// Whether the image is read-only. Mounts inside it are unaffected.
    #[serde(default)]
    pub has_read_only_image: bool,
    /// If set, the host filesystem is read-only, and these private directories replace its temporary ones.
    #[serde(default)]
    private: Option<BTreeMap<PathBuf, PathBuf>>,
    /// Writable files outside the sandbox, which count towards the container's disk usage.
    #[serde(default)]
    pub own_files: Vec<PathBuf>,
    /// Mount points that a mount added later at a parent directory must not cover.
    #[serde(skip)]
    pub kept_visible: Vec<PathBuf>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Mount {
    source: Source,
    /// Contains no symlinks.
    target: PathBuf,
    is_read_only: bool,
    /// The directory from which the container's user must be able to reach the source. `None` if the agent chose the
    /// source.
    #[serde(default)]
    reached_from: Option<PathBuf>,
    /// Whether the source is inside a hidden directory, which may be unmounted to hide it.
    #[serde(default)]
    is_hidden: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
enum Source {
    /// A host file or directory, on a path without symlinks.
    Path(PathBuf),
    /// A host directory without its submounts.
    Alone(PathBuf),
    /// A host path that an operator's program chose. Hidden directories inside it stay hidden.
    Covered(PathBuf),
    /// A host path with bidirectional mount propagation.
    Shared(PathBuf),
    /// An image with its writable layer.
    Image(ImageRoot),
    Memory(Tmpfs),
    /// The parent container's `/dev/shm`.
    HostMemory,
}

/// Mounts that must be cloned before the container's mount namespace is isolated.
pub(crate) struct OpenedMounts<'a> {
    /// The mounts with bidirectional propagation.
    pub(crate) shared: &'a [OwnedFd],
    /// Another container's `/proc`, to mount in an image.
    pub(crate) processes: Option<&'a OwnedFd>,
    /// Another container's `/dev/shm`.
    pub(crate) memory: Option<OwnedFd>,
}

impl FileSystem {
    /// Creates a view of the host filesystem that hides these directories.
    pub fn without(hidden: Vec<PathBuf>) -> Self {
        Self { hidden, ..Self::default() }
    }

    /// Creates a filesystem with an image as its root.
    pub fn of(image: ImageRoot, hidden: Vec<PathBuf>) -> Self {
        Self { hidden, image: Some(image), ..Self::default() }
    }

    /// Returns the images of its volumes and of its root.
    pub fn images(&self) -> impl Iterator<Item = &ImageRoot> {
        let volumes = self.mounts.iter().filter_map(|mount| match &mount.source {
            Source::Image(image) => Some(image),
            _ => None,
        });
        volumes.chain(&self.image)
    }

    /// Returns whether the root is an image instead of the host filesystem.
    pub fn is_image(&self) -> bool {
        self.image.is_some()
    }

    /// Returns whether the root is an image that no other container shares.
    pub fn has_own_image(&self) -> bool {
        self.image.as_ref().is_some_and(|image| image.backend != Backend::Bind)
    }

    /// Returns whether a path is hidden and has no mount at an ancestor.
    pub fn is_blank(&self, path: &Path) -> bool {
        let mut parent = path.ancestors().skip(1);
        self.hides(path) && !parent.any(|parent| self.mounts.iter().any(|it| it.target == parent))
    }

    pub fn hides(&self, path: &Path) -> bool {
        self.hidden.iter().any(|hidden| path.starts_with(hidden))
    }

    /// Returns the host paths that are mounted writable at their own paths.
    pub fn written(&self) -> impl Iterator<Item = &Path> {
        let is_same = |it: &&Mount| matches!(&it.source, Source::Path(path) if *path == it.target);
        self.mounts.iter().filter(is_same).filter(|it| !it.is_read_only).map(|it| &*it.target)
    }

    /// Returns the host paths that are mounted writable.
    pub fn writable_sources(&self) -> impl Iterator<Item = &Path> {
        self.mounts.iter().filter_map(|mount| match &mount.source {
            Source::Path(path) | Source::Alone(path) if !mount.is_read_only => Some(path.as_path()),
            _ => None,
        })
    }

    /// Returns the host paths of all writable mounts, including those that the agent adds, each with its mount point.
    pub fn writable_mounts(&self) -> impl Iterator<Item = (&Path, &Path)> {
        self.mounts.iter().filter(|mount| !mount.is_read_only).filter_map(|mount| {
            match &mount.source {
                Source::Path(path)
                | Source::Alone(path)
                | Source::Covered(path)
                | Source::Shared(path) => Some((path.as_path(), mount.target.as_path())),
                Source::Image(_) | Source::Memory(_) | Source::HostMemory => None,
            }
        })
    }

    /// Returns whether a directory contains a hidden one.
    pub fn hides_in(&self, path: &Path) -> bool {
        self.hidden.iter().any(|hidden| hidden.starts_with(path))
    }

    /// Translates a path in the container to the host path that stores it, if it is on a disk.
    pub fn outside(&self, inside: &Path) -> Option<PathBuf> {
        let below = |top: &Path, source: &Path| Some(source.join(inside.strip_prefix(top).ok()?));
        let Some(mount) = self.mounts.iter().rfind(|it| inside.starts_with(&it.target)) else {
            let private =
                self.private.iter().flatten().find_map(|(top, source)| below(top, source));
            return private.or_else(|| Some(self.image.as_ref()?.changes.clone()));
        };
        match &mount.source {
            Source::Path(source) => below(&mount.target, source),
            Source::Image(image) => Some(image.changes.clone()),
            _ => None,
        }
    }

    /// Makes the host filesystem read-only, with private directories at these targets.
    pub fn seal(&mut self, private: BTreeMap<PathBuf, PathBuf>) {
        self.private = Some(private);
    }

    pub fn is_sealed(&self) -> bool {
        self.private.is_some()
    }

    /// Bind-mounts a writable file at `target`, and adds it to [`Self::own_files`].
    pub fn bind_own_file(&mut self, file: &Path, target: &Path) {
        self.own_files.push(file.to_owned());
        self.bind(file, target, false);
    }

    /// Bind-mounts the host path `source` at `target`. A repeated mount is read-only if either request is.
    pub fn bind(&mut self, source: &Path, target: &Path, is_read_only: bool) {
        self.bind_as_user(None, source, target, is_read_only);
    }

    /// Bind-mounts `source`, which the container's user must be able to reach from the directory `from` at mount time.
    pub fn bind_as_user(
        &mut self,
        from: Option<&Path>,
        source: &Path,
        target: &Path,
        is_read_only: bool,
    ) {
        let source = Source::Path(source.to_owned());
        let existing = self.mounts.iter_mut().find(|it| it.source == source && it.target == target);
        match existing {
            Some(existing) => existing.is_read_only |= is_read_only,
            None => self.add(source, target, is_read_only, from),
        }
    }

    fn add(&mut self, source: Source, target: &Path, is_read_only: bool, from: Option<&Path>) {
        let (target, reached_from) = (target.to_owned(), from.map(Path::to_owned));
        let is_hidden = matches!(&source, Source::Path(path) if self.hides(path));
        // Inserted before any earlier volume that it would cover.
        let is_below_target = |it: &Mount| {
            (it.reached_from.is_some() || self.kept_visible.contains(&it.target))
                && it.target != target
                && it.target.starts_with(&target)
        };
        let index = self.mounts.iter().position(is_below_target).unwrap_or(self.mounts.len());
        self.mounts.insert(index, Mount { source, target, is_read_only, reached_from, is_hidden });
    }

    /// Bind-mounts a directory after the mounts at its ancestors, and before all others that follow those.
    pub fn bind_nested(&mut self, source: &Path, target: &Path) {
        let outer = self.mounts.iter().rposition(|mount| target.starts_with(&mount.target));
        let (source, target) = (Source::Path(source.to_owned()), target.to_owned());
        self.mounts.insert(
            outer.map_or(0, |index| index + 1),
            Mount { source, target, is_read_only: false, reached_from: None, is_hidden: true },
        );
    }

    /// Iterates over the mount points.
    pub fn targets(&self) -> impl Iterator<Item = &Path> {
        self.mounts.iter().map(|mount| &*mount.target)
    }

    /// Bind-mounts a host directory read-only and without its submounts.
    pub fn bind_without_submounts(&mut self, source: &Path, target: &Path) {
        self.add(Source::Alone(source.to_owned()), target, true, None);
    }

    /// Bind-mounts a host path with bidirectional mount propagation.
    pub fn share(&mut self, from: Option<&Path>, source: &Path, target: &Path, is_read_only: bool) {
        self.add(Source::Shared(source.to_owned()), target, is_read_only, from);
    }

    /// Bind-mounts a host path, keeping the hidden directories inside it hidden.
    pub fn bind_covered(&mut self, source: &Path, target: &Path, is_read_only: bool) {
        self.add(Source::Covered(source.to_owned()), target, is_read_only, None);
    }

    /// Mounts an image at `target`.
    pub fn add_image(&mut self, image: ImageRoot, target: &Path, is_read_only: bool) {
        self.add(Source::Image(image), target, is_read_only, None);
    }

    /// Mounts a tmpfs at `target`, replacing any earlier mount there.
    pub fn add_tmpfs(&mut self, target: &Path, memory: Tmpfs) {
        self.replace(Source::Memory(memory), target);
    }

    /// Mounts the parent container's `/dev/shm` instead of a private one.
    pub fn use_parent_shm(&mut self) {
        self.replace(Source::HostMemory, Path::new(SHARED_MEMORY));
    }

    fn replace(&mut self, source: Source, target: &Path) {
        self.mounts.retain(|mount| mount.target != target);
        self.add(source, target, false, None);
    }

    /// Returns whether it mounts any host path that the agent did not choose.
    pub(crate) fn has_user_chosen_mounts(&self) -> bool {
        let is_covered = |mount: &Mount| matches!(mount.source, Source::Covered(_));
        self.mounts.iter().any(|mount| mount.reached_from.is_some() || is_covered(mount))
    }

    /// Clones the mounts with bidirectional propagation. That is impossible once the namespace is a slave.
    pub(crate) fn clone_shared(&self, user: Option<&Credentials>) -> Result<Vec<OwnedFd>, String> {
        let take = |mount: &Mount| {
            let Source::Shared(path) = &mount.source else { return Ok(None) };
            let mount_point = mount.open_as_user(path, user)?;
            let take = || {
                let cloned = mounts::clone_tree(mount_point, true)?;
                if mount.is_read_only { read_only(cloned) } else { Ok(cloned) }
            };
            take().map(Some).map_err(context(&format!(
                "cannot enable mount propagation for {}",
                path.display()
            )))
        };
        self.mounts.iter().filter_map(|mount| take(mount).transpose()).collect()
    }

    /// Performs all other mounts, in the container's mount namespace. An image gets the terminal of `ends`. Mount
    /// points inside volumes are created with the user's permissions. Returns the mount points of the shared mounts.
    pub(crate) fn mount(
        &self,
        OpenedMounts { shared, processes, mut memory }: OpenedMounts<'_>,
        spec: &Spec,
        ends: &ChildStreams,
    ) -> Result<Vec<OwnedFd>, String> {
        let is_shared = |mount: &&Mount| matches!(mount.source, Source::Shared(_));
        let (to_share, own): (Vec<&Mount>, Vec<&Mount>) = self.mounts.iter().partition(is_shared);
        if let (true, Ok(mount_point)) =
            (self.is_image() && self.has_user_chosen_mounts(), open(Path::new("/dev/pts")))
        {
            // Through a volume, the container could otherwise read the terminals of its user's other processes.
            let none = make_terminals().and_then(|none| attach(&none, &mount_point));
            none.map_err(context("cannot hide the host's terminals"))?;
        }
        // Opened before anything is hidden.
        let sources = own.iter().map(|mount| mount.open(spec.mounting_user(), &mut memory));
        let sources: Vec<_> = sources.collect::<Result<_, _>>()?;
        if let Some(image) = &self.image {
            let mut mount_points = Vec::new();
            image.enter(ends, processes, spec.docker.as_ref(), |root| {
                if let Some(docker) = &spec.docker {
                    docker.populate(root, self.has_read_only_image)?;
                }
                for directory in &self.hidden {
                    // A volume may be an ancestor of a hidden directory.
                    make_read_only(&hide(directory, &spec.directory)?)?;
                }
                let root = &Self::attach_in_image(root, own.iter().copied().zip(sources), spec)?;
                let to_share = to_share.iter().zip(shared);
                let found =
                    to_share.map(|(mount, source)| mount.mount_point_in(root, Some(source)));
                mount_points = found.collect::<Result<_, _>>()?;
                if self.has_read_only_image {
                    make_attached_read_only(root)
                        .map_err(context("cannot make the image read-only"))?;
                }
                Ok(())
            })?;
            return Ok(mount_points);
        }
        let private =
            self.private.iter().flatten().map(|(target, source)| take(target, open(source)?));
        let private = private.collect::<Result<Vec<_>, _>>()?;
        let hidden = self.hidden.iter().map(|directory| hide(directory, &spec.directory));
        let hidden = hidden.collect::<Result<Vec<_>, _>>()?;
        if let Ok(mount_point) = open(Path::new("/dev/pts")) {
            // On the host's devpts, other processes of the same user could read the terminal.
            mount_terminals(ends, &mount_point)?;
        }
        for (index, (mount, source)) in own.iter().zip(sources).enumerate() {
            // Inside an earlier mount, the agent created the mount point before tasks could plant symlinks.
            let mut earlier = own.iter().take(index);
            let is_inside_mount = earlier.any(|earlier| mount.target.starts_with(&earlier.target));
            if self.hides(&mount.target) && !is_inside_mount {
                create_mount_point(&mount.target, source.as_ref())
                    .map_err(context(&format!("cannot create {}", mount.target.display())))?;
            }
            mount.unmount_replaced(&self.mounts);
            mount.attach_at_target(source)?;
        }
        hidden.iter().try_for_each(make_read_only)?;
        if self.is_sealed() {
            let kept = self.hidden.iter().chain(self.mounts.iter().map(|it| &it.target));
            seal(kept, &private)?;
        }
        to_share.iter().map(|mount| open(&mount.target)).collect()
    }

    /// Attaches mounts in an image, and creates the working directory. Returns the root with the mounting user.
    fn attach_in_image<'a>(
        root: &Root,
        mut mounts: impl Iterator<Item = (&'a Mount, Option<OwnedFd>)>,
        spec: &Spec,
    ) -> Result<Root, String> {
        let root = root.with_mounting_user(spec.mounting_user(), &["/dev"]);
        let root = root.map_err(context("cannot inspect the image's mounts"))?;
        mounts.try_for_each(|(mount, source)| mount.attach_in(&root, source))?;
        if let Some(directory) = &spec.working_directory {
            // Some images name a working directory that they lack.
            let created = root.make_directory(directory);
            created.map_err(context(&format!("cannot create {}", directory.display())))?;
        }
        Ok(root)
    }
}

/// Attaches the mounts with bidirectional propagation. This comes last, because later mounts inside them would
/// propagate to the host and persist.
pub(crate) fn share(shared: &[OwnedFd], mount_points: &[OwnedFd]) -> Result<(), String> {
    let mut cloned = BTreeSet::new();
    for (source, mount_point) in shared.iter().zip(mount_points) {
        let found = fstat(mount_point).map_err(context("cannot inspect a volume's mount point"))?;
        if !cloned.insert((found.st_dev, found.st_ino)) {
            return Err("two BIDIRECTIONAL volumes have the same mount point".to_owned());
        }
        attach(source, mount_point)
            .map_err(context("cannot propagate a volume's mounts to the host"))?;
    }
    Ok(())
}

/// Creates a mount point of the same type as `source`.
fn create_mount_point(target: &Path, source: Option<&OwnedFd>) -> io::Result<()> {
    if source.map_or(Ok(true), is_directory)? {
        return fs::create_dir_all(target);
    }
    fs::create_dir_all(target.parent().unwrap_or(target))?;
    File::options().append(true).create(true).open(target).map(drop)
}

/// Covers a directory with an empty tmpfs, and returns the mount, which is still writable.
fn hide(directory: &Path, sandbox: &Path) -> Result<OwnedFd, String> {
    let memory = mounts::tmpfs("755", Tmpfs::default());
    let covered = memory.and_then(|memory| cover(directory, &memory, sandbox).map(|()| memory));
    covered.map_err(context(&format!("cannot hide {}", directory.display())))
}

fn cover(directory: &Path, memory: &OwnedFd, sandbox: &Path) -> io::Result<()> {
    use Errno::{ECONNABORTED, ECONNREFUSED, EHOSTDOWN, EIO, ENOTCONN, ESTALE, ETIMEDOUT};
    const BROKEN: [Errno; 7] =
        [ECONNABORTED, ECONNREFUSED, EHOSTDOWN, EIO, ENOTCONN, ESTALE, ETIMEDOUT];
    // Nothing can be mounted on an unresponsive disk, so it is detached. The sandbox's disk stays: it responds, and
    // holds the image.
    let detached = MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW;
    while !sandbox.starts_with(directory) && umount2(directory, detached).is_ok() {}
    let Err(error) = Root::open(directory).and_then(|mount_point| attach(memory, mount_point))
    else {
        return Ok(());
    };
    let is_broken = BROKEN.contains(&Errno::from_raw(error.raw_os_error().unwrap_or_default()));
    match directory.parent().filter(|parent| is_broken && parent.parent().is_some()) {
        // A disk that returns errors is of no use to the container, so its parent is covered.
        Some(parent) => cover(parent, memory, sandbox),
        None if error.kind() == io::ErrorKind::NotFound => Ok(()),
        // One of the agent's files is mounted there.
        None if error.kind() == io::ErrorKind::NotADirectory => Ok(()),
        None => Err(error),
    }
}

fn make_read_only(hidden: &OwnedFd) -> Result<(), String> {
    match make_attached_read_only(hidden) {
        // It was never attached, because the directory does not exist. Only a remount fails for that reason.
        Err(error) if error.raw_os_error() == Some(libc::EINVAL) && !is_attached(hidden) => Ok(()),
        result => result.map_err(context("cannot make a masking mount read-only")),
    }
}

fn is_attached(mount: &OwnedFd) -> bool {
    let found = mount_of(mount).and_then(|id| Ok(mountinfo::all()?.iter().any(|it| it.id == id)));
    found.unwrap_or(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_mount_is_read_only_if_either_is() {
        let mut file_system = FileSystem::without(vec![PathBuf::from("/w")]);
        for is_read_only in [false, true, false] {
            file_system.bind(Path::new("/w/v"), Path::new("/w/v"), is_read_only);
        }
        file_system.bind(Path::new("/w/v"), Path::new("/data"), false);
        let read_only: Vec<_> = file_system.mounts.iter().map(|mount| mount.is_read_only).collect();
        assert_eq!(read_only, [true, false]);
        assert!(file_system.hides(Path::new("/w/v")) && !file_system.hides(Path::new("/ww")));
    }

    #[test]
    fn paths_with_symlinks_are_rejected() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let root = directory.path().canonicalize().expect("a directory");
        fs::create_dir(root.join("a")).expect("created");
        std::os::unix::fs::symlink("a", root.join("link")).expect("a link");
        open(&root.join("a")).expect("a directory");
        let error = open(&root.join("link")).expect_err("a link");
        assert!(error.contains("contains a symlink"), "{error}");
    }
}
