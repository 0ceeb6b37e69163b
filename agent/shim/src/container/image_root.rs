//! Mounts an image as a container's root filesystem, with a writable layer on top.

use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::thread;

use agent_sys::mount_attributes::read_only;
use agent_sys::root::Root;
use clap::ValueEnum;
use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, OFlag, openat};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use nix::sys::stat::{FchmodatFlags, Mode, SFlag, fchmodat, makedev, mknodat};
use nix::unistd::{chdir, fchdir, pivot_root, symlinkat};
use rustix::mount::MountAttrFlags;
use serde::{Deserialize, Serialize};

use super::docker::{DockerSpec, create_runtime_files};
use super::failure::context;
use super::kernel_files::protect_kernel_files;
use super::mounts::{self, HARDENED, attach};
use super::namespaces::mount_proc;
use super::streams::ChildStreams;

/// The default sandbox path in an image.
pub const SANDBOX: &str = container_model::SANDBOX;
/// Subdirectories of a container's writable layer: the overlay's upper directory, and the full copy.
const UPPER: &str = "upper";
const COPY: &str = "copy";
/// Marks a writable layer that is complete, and outlasts its container.
const KEPT: &str = "kept";
/// Path from the layer store to a base layer below all images. It has the mount points that every container needs,
/// which would otherwise be created and removed per container.
const BASE: &str = "../base";
/// The base layer of DOCKER containers, which also has the files that Docker adds.
const DOCKER_BASE: &str = "../docker-base";
/// Path from the layer store to the mount point of images.
const MERGED: &str = "../merged";
/// Maximum number of layers that are mounted by their own 32-character names.
const NAMED_LAYERS_MAX: usize = 60;
const NULL: (&str, (u64, u64)) = ("null", (1, 3));
/// The devices of every container, with their numbers.
pub const DEVICES: [(&str, (u64, u64)); 6] = [
    ("full", (1, 7)),
    NULL,
    ("random", (1, 8)),
    ("tty", (5, 0)),
    ("urandom", (1, 9)),
    ("zero", (1, 5)),
];
/// The symlinks in `/dev` and their targets.
const LINKS: [(&str, &str); 5] = [
    ("fd", "/proc/self/fd"),
    ("stdin", "/proc/self/fd/0"),
    ("stdout", "/proc/self/fd/1"),
    ("stderr", "/proc/self/fd/2"),
    ("ptmx", "pts/ptmx"),
];

/// How a container's root filesystem is provisioned from an image.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, ValueEnum)]
pub enum Backend {
    /// Stack the layers and a writable layer with overlayfs.
    #[default]
    Overlay,
    /// Copy the image for each container.
    Copy,
    /// Share one read-only copy between containers.
    Bind,
}

/// Creates the layer store, the base layer and the mount point of images.
pub fn prepare(layers: &Path) -> io::Result<()> {
    for directory in [layers, &layers.join(BASE), &layers.join(DOCKER_BASE), &layers.join(MERGED)] {
        fs::create_dir_all(directory)?;
    }
    create_mount_points(&layers.join(DOCKER_BASE))?;
    create_runtime_files(&Root::open(&layers.join(DOCKER_BASE))?);
    create_mount_points(&layers.join(BASE))
}

/// Marks a complete writable layer as one that later containers mount again.
pub fn keep(changes: &Path) -> io::Result<()> {
    fs::create_dir_all(changes.join(KEPT))
}

/// Returns whether [`keep`] has marked a writable layer.
pub fn is_kept(changes: &Path) -> bool {
    changes.join(KEPT).exists()
}

/// Returns the directory with only the changed files of a kept layer, and when it was marked. A full copy has none.
pub fn kept_changes(changes: &Path) -> Option<(PathBuf, std::time::SystemTime)> {
    let kept_at = fs::metadata(changes.join(KEPT)).ok()?.modified().ok()?;
    (!changes.join(COPY).exists()).then(|| (changes.join(UPPER), kept_at))
}

/// Removes what an earlier mount has left beside a kept layer's files.
pub fn reset(changes: &Path) -> io::Result<()> {
    ["work", "layers"].iter().try_for_each(|name| agent_sys::remove::remove(&changes.join(name)))
}

/// Creates the mount points that every container needs.
pub fn create_mount_points(root: &Path) -> io::Result<()> {
    let root = Root::open(root)?;
    for directory in ["/dev", "/proc", "/sys", SANDBOX] {
        root.make_directory(Path::new(directory))?;
    }
    for file in ["/etc/hostname", "/etc/hosts", "/etc/resolv.conf"] {
        root.make_file(Path::new(file))?;
    }
    Ok(())
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageRoot {
    /// The layer store.
    pub store: PathBuf,
    /// Directory names in the store, lowest first.
    pub layers: Vec<String>,
    /// The directory of the container's writable layer.
    pub changes: PathBuf,
    #[serde(default)]
    pub backend: Backend,
}

impl ImageRoot {
    /// Returns the source and destination of the copy that must precede mounting, if any.
    pub fn copied(&self) -> Option<(PathBuf, PathBuf)> {
        (self.backend == Backend::Copy && !is_kept(&self.changes))
            .then(|| (self.flattened(), self.own_files()))
    }

    /// Returns the directory that has the container's changed files.
    pub fn own_files(&self) -> PathBuf {
        self.changes.join(if self.backend == Backend::Copy { COPY } else { UPPER })
    }

    /// Returns the flattened image's directory, for backends other than overlay.
    fn flattened(&self) -> PathBuf {
        self.store.join(self.layers.first().map_or("", String::as_str))
    }

    /// Mounts the image temporarily, and fails unless the `hidden` files are absent and `removed` can be deleted.
    pub fn probe(self, hidden: &[&str], removed: &str) -> Result<(), String> {
        in_private_mount_namespace(|| {
            let merged = self.mount(Some(BASE))?;
            fs::remove_file(merged.join(removed))
                .map_err(context("cannot write to the overlay"))?;
            let mut gone = hidden.iter().chain([&removed]);
            match gone.find(|path| merged.join(path).exists()) {
                Some(path) => Err(format!("/{path} is still visible after its deletion")),
                None => Ok(()),
            }
        })
    }

    /// Calls `read` with the root filesystem as a container sees it.
    pub fn inspect<T: Send>(&self, read: impl FnOnce(&Root) -> T + Send) -> Result<T, String> {
        let open = |root: &Path| Root::open(root).map_err(context("cannot open the image's root"));
        if self.backend != Backend::Overlay {
            return open(&self.flattened()).map(|root| read(&root));
        }
        in_private_mount_namespace(|| Ok(read(&open(&self.mount(Some(BASE))?)?)))
    }

    /// Makes the image this process's root, with the standard mounts, the terminal of `ends` and whatever `fill`
    /// mounts. `processes` is another container's `/proc` to use instead of a new one.
    pub(crate) fn enter(
        &self,
        ends: &ChildStreams,
        processes: Option<&OwnedFd>,
        docker: Option<&DockerSpec>,
        fill: impl FnOnce(&Root) -> Result<(), String>,
    ) -> Result<(), String> {
        let is_privileged = docker.is_some_and(|docker| docker.is_privileged);
        let merged = self.mount(Some(if docker.is_some() { DOCKER_BASE } else { BASE }))?;
        let root = Root::open(&merged).map_err(context("cannot open the image's root"))?;
        for own in ["dev", "proc", "sys"] {
            // Through a symlink, later mounts could bypass the masking of kernel files.
            if merged.join(own).is_symlink() {
                return Err(format!("the image has a symlink at /{own}"));
            }
        }
        mount_proc(&create_directory(&root, "/proc")?, processes)?;
        let mut attributes = HARDENED;
        attributes.set(MountAttrFlags::MOUNT_ATTR_RDONLY, !is_privileged);
        let sys = mounts::new("sysfs", &[], attributes);
        let at = create_directory(&root, "/sys")?;
        sys.and_then(|sys| attach(&sys, at)).map_err(context("cannot mount /sys"))?;
        fill_devices(&root, ends)?;
        if !is_privileged {
            protect_kernel_files(&root, "/")?;
        }
        fill(&root)?;
        // By descriptor, because its path may have been covered.
        fchdir(&root).map_err(context("cannot enter the image's root"))?;
        // The old root is stacked on the new one and then detached.
        pivot_root(".", ".").map_err(context("cannot pivot to the new root"))?;
        umount2(".", MntFlags::MNT_DETACH).map_err(context("cannot unmount the host's root"))?;
        chdir("/").map_err(context("cannot enter the new root"))
    }

    /// Returns the image as a detached mount, for use as a volume.
    pub(crate) fn mount_detached(&self) -> Result<OwnedFd, String> {
        let merged = self.mount(None)?;
        let cannot = "cannot clone the image mount";
        let mounted = Root::open(&merged).and_then(|merged| mounts::clone_tree(merged, false));
        let mounted = mounted.map_err(context(cannot))?;
        umount2(&merged, MntFlags::MNT_DETACH).map_err(context(cannot))?;
        Ok(mounted)
    }

    /// Mounts the image, above the layer `lowest`, in this process's mount namespace.
    fn mount(&self, lowest: Option<&str>) -> Result<PathBuf, String> {
        // The mount is private, so all containers can use one mount point.
        let merged = self.store.join(MERGED);
        if self.backend == Backend::Overlay {
            self.stack(lowest, &merged)?;
            return Ok(merged);
        }
        let flattened =
            if self.backend == Backend::Copy { self.own_files() } else { self.flattened() };
        let mount = || {
            let tree = mounts::clone_tree(Root::open(&flattened)?, false)?;
            let flattened = if self.backend == Backend::Bind { read_only(tree)? } else { tree };
            attach(&flattened, Root::open(&merged)?)
        };
        mount().map_err(context("cannot mount the image"))?;
        Ok(merged)
    }

    fn stack(&self, lowest: Option<&str>, merged: &Path) -> Result<(), String> {
        let (upper, work) = (self.create_subdirectory(UPPER)?, self.create_subdirectory("work")?);
        let layers = self.enter_layers(lowest)?;
        let (upper, work) = (escape(&upper), escape(&work));
        // Without `volatile`, unmounting would wait until all files on the upper directory's disk are synced. Only
        // a kept layer is needed after a power loss.
        let mount = |prefix: &str| {
            let options = format!("{prefix}lowerdir={layers},upperdir={upper},workdir={work}");
            mount(
                Some("overlay"),
                merged,
                Some("overlay"),
                MsFlags::empty(),
                Some(options.as_str()),
            )
        };
        match mount(if is_kept(&self.changes) { "" } else { "volatile," }) {
            // The option exists since Linux 5.10.
            Err(Errno::EINVAL) => mount(""),
            mounted => mounted,
        }
        .map_err(context("cannot mount the image's layers"))
    }

    /// Creates a subdirectory of the container's writable layer.
    fn create_subdirectory(&self, name: &str) -> Result<PathBuf, String> {
        let path = self.changes.join(name);
        fs::create_dir_all(&path).map_err(context(&format!("cannot create {}", path.display())))?;
        Ok(path)
    }

    /// Changes to a directory in which the layers have short names, and returns those, highest first. Mount options are
    /// limited to 4096 bytes, so many layers get numbered symlinks.
    fn enter_layers(&self, lowest: Option<&str>) -> Result<String, String> {
        let entered = context("cannot enter the layer directory");
        let mut layers = Vec::new();
        for layer in self.layers.iter().rev().map(String::as_str).chain(lowest) {
            // overlayfs rejects duplicates. A repeated layer overrides its earlier occurrence completely.
            if !layers.contains(&layer) {
                layers.push(layer);
            }
        }
        if layers.len() <= NAMED_LAYERS_MAX {
            chdir(&self.store).map_err(entered)?;
            return Ok(layers.join(":"));
        }
        chdir(&self.create_subdirectory("layers")?).map_err(entered)?;
        for (number, layer) in layers.iter().enumerate() {
            symlink(self.store.join(layer), number.to_string())
                .map_err(context("cannot create a symlink to a layer"))?;
        }
        Ok((0..layers.len()).map(|number| number.to_string()).collect::<Vec<_>>().join(":"))
    }
}

/// Runs `work` in a temporary private mount namespace.
fn in_private_mount_namespace<T: Send>(
    work: impl FnOnce() -> Result<T, String> + Send,
) -> Result<T, String> {
    let work = || {
        // Affects only this thread, which exits immediately.
        unshare(CloneFlags::CLONE_NEWNS).map_err(context("cannot create a mount namespace"))?;
        let (slave, none) = (MsFlags::MS_SLAVE | MsFlags::MS_REC, None::<&str>);
        mount(none, "/", none, slave, none).map_err(context("cannot disable mount propagation"))?;
        work()
    };
    let done = thread::scope(|scope| scope.spawn(work).join());
    done.unwrap_or_else(|_| Err("the thread inspecting the image panicked".to_owned()))
}

/// Escapes a path for comma-separated mount options.
fn escape(path: &Path) -> String {
    path.display().to_string().replace('\\', "\\\\").replace(',', "\\,")
}

fn create_directory(root: &Root, path: &str) -> Result<OwnedFd, String> {
    root.make_directory(Path::new(path)).map_err(context(&format!("cannot create {path}")))
}

fn fill_devices(root: &Root, ends: &ChildStreams) -> Result<(), String> {
    let own = [("mode", "755")];
    let flags = MountAttrFlags::MOUNT_ATTR_NOSUID | MountAttrFlags::MOUNT_ATTR_NOEXEC;
    let own = mounts::new("tmpfs", &own, flags).map_err(context("cannot mount /dev"))?;
    attach(&own, create_directory(root, "/dev")?).map_err(context("cannot mount /dev"))?;
    let devices =
        root.find(Path::new("/dev"), OFlag::O_PATH).map_err(context("cannot open /dev"))?;
    for (name, number) in DEVICES {
        make_device(&devices, name, number)
            .map_err(context(&format!("cannot create /dev/{name}")))?;
    }
    for (name, target) in LINKS {
        symlinkat(target, &devices, name)
            .map_err(context(&format!("cannot create /dev/{name}")))?;
    }
    mount_terminals(ends, &create_directory(root, "/dev/pts")?)?;
    let Some((_, own)) = ends.terminal() else { return Ok(()) };
    let console =
        root.make_file(Path::new("/dev/console")).map_err(context("cannot create a file"))?;
    let own = mounts::clone_tree(own, false);
    own.and_then(|own| attach(&own, console)).map_err(context("cannot mount /dev/console"))
}

/// Mounts the container's private devpts at `place`.
pub(crate) fn mount_terminals(ends: &ChildStreams, mount_point: &OwnedFd) -> Result<(), String> {
    let mount = || match ends.terminal() {
        Some((terminals, _)) => attach(terminals, mount_point),
        None => attach(&make_terminals()?, mount_point),
    };
    mount().map_err(context("cannot mount /dev/pts"))
}

/// Creates a detached devpts instance for one container.
pub(crate) fn make_terminals() -> io::Result<OwnedFd> {
    let attributes = MountAttrFlags::MOUNT_ATTR_NOSUID | MountAttrFlags::MOUNT_ATTR_NOEXEC;
    mounts::new("devpts", &[("ptmxmode", "0666"), ("mode", "0620"), ("gid", "5")], attributes)
}

/// Opens a private `/dev/null` node.
pub(crate) fn own_null() -> io::Result<OwnedFd> {
    let (name, numbers) = NULL;
    let directory = mounts::new("tmpfs", &[], MountAttrFlags::empty())?;
    make_device(&directory, name, numbers)?;
    Ok(openat(&directory, name, OFlag::O_RDWR | OFlag::O_CLOEXEC, Mode::empty())?)
}

/// Creates a world-writable device node, or bind-mounts the host's if `mknod` is not permitted.
fn make_device(directory: &OwnedFd, name: &str, (major, minor): (u64, u64)) -> io::Result<()> {
    let mode = Mode::from_bits_truncate(0o666);
    let created = mknodat(directory, name, SFlag::S_IFCHR, mode, makedev(major, minor));
    if created == Err(Errno::EPERM) {
        let flags = OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_CLOEXEC;
        let mount_point = openat(directory, name, flags, Mode::S_IRUSR)?;
        let source = openat(AT_FDCWD, &Path::new("/dev").join(name), OFlag::O_PATH, Mode::empty());
        return attach(&mounts::clone_tree(source?, false)?, mount_point);
    }
    created?;
    // The umask may have cleared permission bits.
    Ok(fchmodat(directory, name, mode, FchmodatFlags::FollowSymlink)?)
}
