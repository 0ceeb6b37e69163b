//! Mounts an image as a container's root filesystem, with a writable layer on top.

use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::thread;

use agent_sys::kernel::make_mount_read_only;
use agent_sys::root::{Root, is_directory};
use clap::ValueEnum;
use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, OFlag, openat};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use nix::sys::stat::{FchmodatFlags, Mode, SFlag, fchmodat, makedev, mknodat};
use nix::unistd::{chdir, fchdir, pivot_root, symlinkat};
use rustix::mount::MountAttrFlags;
use serde::{Deserialize, Serialize};

use super::mounts::{self, HARDENED, attach};
use super::namespaces::mount_processes;
use super::program::say;
use super::streams::ChildStreams;

/// Where containers with an image find their sandbox.
pub const SANDBOX: &str = "/mnt/mesos/sandbox";
/// Among a container's changes: the top of an overlay, or the copy of all.
const UPPER: &str = "upper";
const COPY: &str = "copy";
/// From the directory of layers to one more, the lowest of all images: places at which something is mounted in every
/// container. Those that an image lacks would have to be made for each container, and removed with it.
const BASE: &str = "../base";
/// From there to where images are mounted.
const MERGED: &str = "../merged";
/// How many layers are mounted by their own names, of 32 letters each.
const NAMED_LAYERS_MAX: usize = 60;
const NULL: (&str, (u64, u64)) = ("null", (1, 3));
/// Devices that every container has, with their numbers.
const DEVICES: [(&str, (u64, u64)); 6] = [
    ("full", (1, 7)),
    NULL,
    ("random", (1, 8)),
    ("tty", (5, 0)),
    ("urandom", (1, 9)),
    ("zero", (1, 5)),
];
/// Links in `/dev`, and where they lead.
const LINKS: [(&str, &str); 5] = [
    ("fd", "/proc/self/fd"),
    ("stdin", "/proc/self/fd/0"),
    ("stdout", "/proc/self/fd/1"),
    ("stderr", "/proc/self/fd/2"),
    ("ptmx", "pts/ptmx"),
];
/// What the kernel tells of the whole machine, and no container has to know.
const MASKED: [&str; 8] = [
    "/proc/acpi",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/proc/timer_list",
    "/sys/firmware",
];
/// What containers may read of the machine, and not change.
const READ_ONLY: [&str; 5] =
    ["/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"];

/// How an image's files become those of a container.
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

/// Makes what all images need beside the directory of their layers.
pub fn prepare(layers: &Path) -> io::Result<()> {
    for directory in [layers, &layers.join(BASE), &layers.join(MERGED)] {
        fs::create_dir_all(directory)?;
    }
    make_places(&layers.join(BASE))
}

/// Makes the places at which something is mounted in every container.
pub fn make_places(root: &Path) -> io::Result<()> {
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
    /// Directory of all layers.
    pub store: PathBuf,
    /// Names in there, the lowest first.
    pub layers: Vec<String>,
    /// The container's own directory, for what it changes.
    pub changes: PathBuf,
    #[serde(default)]
    pub backend: Backend,
}

impl ImageRoot {
    /// What is to be copied before it can be mounted, and where to.
    pub fn copied(&self) -> Option<(PathBuf, PathBuf)> {
        (self.backend == Backend::Copy).then(|| (self.whole(), self.changes.join(COPY)))
    }

    /// The directory that holds all of it, if no layers are to be stacked.
    fn whole(&self) -> PathBuf {
        self.store.join(self.layers.first().map_or("", String::as_str))
    }

    /// Mounts it for a moment, and errors unless these files are hidden and that one can be removed.
    pub fn try_out(self, hidden: &[&str], removed: &str) -> Result<(), String> {
        with_own_mounts(|| {
            let merged = self.mount(Some(BASE))?;
            fs::remove_file(merged.join(removed)).map_err(say("cannot write to the overlay"))?;
            let mut gone = hidden.iter().chain([&removed]);
            match gone.find(|path| merged.join(path).exists()) {
                Some(path) => Err(format!("/{path} is still visible after its deletion")),
                None => Ok(()),
            }
        })
    }

    /// Has this look at its files as containers find them.
    pub fn look<T: Send>(&self, look: impl FnOnce(&Root) -> T + Send) -> Result<T, String> {
        let open = |root: &Path| Root::open(root).map_err(say("cannot open the image's root"));
        if self.backend != Backend::Overlay {
            return open(&self.whole()).map(|root| look(&root));
        }
        with_own_mounts(|| Ok(look(&open(&self.mount(Some(BASE))?)?)))
    }

    /// Makes it this process's root, with all that programs expect there, the terminal of `ends` and what `fill`
    /// mounts. `/proc` is that of another container if there is one.
    pub(crate) fn enter(
        &self,
        ends: &ChildStreams,
        processes: Option<&OwnedFd>,
        is_privileged: bool,
        fill: impl FnOnce(&Root) -> Result<(), String>,
    ) -> Result<(), String> {
        let merged = self.mount(Some(BASE))?;
        let root = Root::open(&merged).map_err(say("cannot open the image's root"))?;
        for own in ["dev", "proc", "sys"] {
            // what is mounted there later could be led past what hides the kernel's files
            if merged.join(own).is_symlink() {
                return Err(format!("the image has a symlink at /{own}"));
            }
        }
        mount_processes(&place(&root, "/proc")?, processes)?;
        let mut attributes = HARDENED;
        attributes.set(MountAttrFlags::MOUNT_ATTR_RDONLY, !is_privileged);
        let sys = mounts::new("sysfs", &[], attributes);
        let at = place(&root, "/sys")?;
        sys.and_then(|sys| attach(&sys, at)).map_err(say("cannot mount /sys"))?;
        fill_devices(&root, ends)?;
        if !is_privileged {
            close_kernel_files(&root)?;
        }
        fill(&root)?;
        // by now its path may lead elsewhere
        fchdir(&root).map_err(say("cannot enter the image's root"))?;
        // The old root goes on top of the new one, and away.
        pivot_root(".", ".").map_err(say("cannot pivot to the new root"))?;
        umount2(".", MntFlags::MNT_DETACH).map_err(say("cannot unmount the host's root"))?;
        chdir("/").map_err(say("cannot enter the new root"))
    }

    /// Mounts it at no place yet, for what is not to be the root of anything.
    pub(crate) fn mount_nowhere(&self) -> Result<OwnedFd, String> {
        let merged = self.mount(None)?;
        let cannot = "cannot clone the image mount";
        let mounted = Root::open(&merged).and_then(|merged| mounts::again(merged, false));
        let mounted = mounted.map_err(say(cannot))?;
        umount2(&merged, MntFlags::MNT_DETACH).map_err(say(cannot))?;
        Ok(mounted)
    }

    /// Mounts its files, and `lowest` below them, where this process alone finds them.
    fn mount(&self, lowest: Option<&str>) -> Result<PathBuf, String> {
        // Nobody else sees what is mounted here: one place is enough for all.
        let merged = self.store.join(MERGED);
        if self.backend == Backend::Overlay {
            self.stack(lowest, &merged)?;
            return Ok(merged);
        }
        let whole = self.copied().map_or_else(|| self.whole(), |(_, copy)| copy);
        let mount = || {
            let whole = mounts::again(Root::open(&whole)?, false)?;
            if self.backend == Backend::Bind {
                make_mount_read_only(&whole, false)?;
            }
            attach(&whole, Root::open(&merged)?)
        };
        mount().map_err(say("cannot mount the image"))?;
        Ok(merged)
    }

    fn stack(&self, lowest: Option<&str>, merged: &Path) -> Result<(), String> {
        let (upper, work) = (self.make(UPPER)?, self.make("work")?);
        let layers = self.enter_layers(lowest)?;
        let (upper, work) = (escape(&upper), escape(&work));
        // Volatile: without this the container would end only once all files of the disk that holds its changes are
        // written out, whoever they belong to. Nobody reads the changes after a power cut.
        let options = format!("volatile,lowerdir={layers},upperdir={upper},workdir={work}");
        mount(Some("overlay"), merged, Some("overlay"), MsFlags::empty(), Some(options.as_str()))
            .map_err(say("cannot mount the image's layers"))
    }

    /// Makes a directory that is the container's own.
    fn make(&self, name: &str) -> Result<PathBuf, String> {
        let path = self.changes.join(name);
        fs::create_dir_all(&path).map_err(say(&format!("cannot create {}", path.display())))?;
        Ok(path)
    }

    /// Goes where all layers have short names, and gives these, the highest first: a mount's options have room for 4096
    /// bytes. If their own are too long together there are links to them.
    fn enter_layers(&self, lowest: Option<&str>) -> Result<String, String> {
        let entered = say("cannot enter the layer directory");
        let mut layers = Vec::new();
        for layer in self.layers.iter().rev().map(String::as_str).chain(lowest) {
            // Overlayfs takes each once. Where one comes again it covers all that it was before.
            if !layers.contains(&layer) {
                layers.push(layer);
            }
        }
        if layers.len() <= NAMED_LAYERS_MAX {
            chdir(&self.store).map_err(entered)?;
            return Ok(layers.join(":"));
        }
        chdir(&self.make("layers")?).map_err(entered)?;
        for (number, layer) in layers.iter().enumerate() {
            symlink(self.store.join(layer), number.to_string())
                .map_err(say("cannot create a symlink to a layer"))?;
        }
        Ok((0..layers.len()).map(|number| number.to_string()).collect::<Vec<_>>().join(":"))
    }
}

/// Does something that mounts what nobody else sees, and nobody later.
fn with_own_mounts<T: Send>(work: impl FnOnce() -> Result<T, String> + Send) -> Result<T, String> {
    let work = || {
        // They are this thread's alone, which ends at once.
        unshare(CloneFlags::CLONE_NEWNS).map_err(say("cannot create a mount namespace"))?;
        let (slave, none) = (MsFlags::MS_SLAVE | MsFlags::MS_REC, None::<&str>);
        mount(none, "/", none, slave, none).map_err(say("cannot disable mount propagation"))?;
        work()
    };
    let done = thread::scope(|scope| scope.spawn(work).join());
    done.unwrap_or_else(|_| Err("the thread inspecting the image panicked".to_owned()))
}

/// A path among the options of a mount, which commas part.
fn escape(path: &Path) -> String {
    path.display().to_string().replace('\\', "\\\\").replace(',', "\\,")
}

fn place(root: &Root, path: &str) -> Result<OwnedFd, String> {
    root.make_directory(Path::new(path)).map_err(say(&format!("cannot create {path}")))
}

fn fill_devices(root: &Root, ends: &ChildStreams) -> Result<(), String> {
    let own = [("mode", "755")];
    let flags = MountAttrFlags::MOUNT_ATTR_NOSUID | MountAttrFlags::MOUNT_ATTR_NOEXEC;
    let own = mounts::new("tmpfs", &own, flags).map_err(say("cannot mount /dev"))?;
    attach(&own, place(root, "/dev")?).map_err(say("cannot mount /dev"))?;
    let devices = root.find(Path::new("/dev"), OFlag::O_PATH).map_err(say("cannot open /dev"))?;
    for (name, number) in DEVICES {
        make_device(&devices, name, number).map_err(say(&format!("cannot create /dev/{name}")))?;
    }
    for (name, target) in LINKS {
        symlinkat(target, &devices, name).map_err(say(&format!("cannot create /dev/{name}")))?;
    }
    mount_terminals(ends, &place(root, "/dev/pts")?)?;
    let Some((_, own)) = ends.terminal() else { return Ok(()) };
    let console = root.make_file(Path::new("/dev/console")).map_err(say("cannot create a file"))?;
    let own = mounts::again(own, false);
    own.and_then(|own| attach(&own, console)).map_err(say("cannot mount /dev/console"))
}

/// Has a container find its own terminals at this place, and no others.
pub(crate) fn mount_terminals(ends: &ChildStreams, place: &OwnedFd) -> Result<(), String> {
    let mount = || match ends.terminal() {
        Some((terminals, _)) => attach(terminals, place),
        None => attach(&make_terminals()?, place),
    };
    mount().map_err(say("cannot mount /dev/pts"))
}

/// Makes the terminals of one container, which are mounted nowhere yet.
pub(crate) fn make_terminals() -> io::Result<OwnedFd> {
    let attributes = MountAttrFlags::MOUNT_ATTR_NOSUID | MountAttrFlags::MOUNT_ATTR_NOEXEC;
    mounts::new("devpts", &[("ptmxmode", "0666"), ("mode", "0620"), ("gid", "5")], attributes)
}

/// Opens a `/dev/null` that is nobody else's.
pub(crate) fn own_null() -> io::Result<OwnedFd> {
    let (name, numbers) = NULL;
    let directory = mounts::new("tmpfs", &[], MountAttrFlags::empty())?;
    make_device(&directory, name, numbers)?;
    Ok(openat(&directory, name, OFlag::O_RDWR | OFlag::O_CLOEXEC, Mode::empty())?)
}

/// Makes a device that everybody may use: the container's own, or the machine's where this agent may make none.
fn make_device(directory: &OwnedFd, name: &str, (major, minor): (u64, u64)) -> io::Result<()> {
    let everybody = Mode::from_bits_truncate(0o666);
    let made = mknodat(directory, name, SFlag::S_IFCHR, everybody, makedev(major, minor));
    if made == Err(Errno::EPERM) {
        let flags = OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_CLOEXEC;
        let place = openat(directory, name, flags, Mode::S_IRUSR)?;
        let source = openat(AT_FDCWD, &Path::new("/dev").join(name), OFlag::O_PATH, Mode::empty());
        return attach(&mounts::again(source?, false)?, place);
    }
    made?;
    // It was made with fewer rights if this process has a mask.
    Ok(fchmodat(directory, name, everybody, FchmodatFlags::FollowSymlink)?)
}

/// Hides and closes what the kernel shows of the machine, as far as it shows it. To be done before there are volumes, which
/// could have something else at these paths.
fn close_kernel_files(root: &Root) -> Result<(), String> {
    let find = |path: &str| root.find(Path::new(path), OFlag::O_PATH);
    let null = find("/dev/null").map_err(say("cannot find /dev/null"))?;
    for path in MASKED {
        let Ok(place) = find(path) else { continue };
        let mask = || {
            let mask = if is_directory(&place)? {
                mounts::new("tmpfs", &[], HARDENED | MountAttrFlags::MOUNT_ATTR_RDONLY)?
            } else {
                mounts::again(&null, false)?
            };
            attach(&mask, &place)
        };
        mask().map_err(say(&format!("cannot hide {path}")))?;
    }
    for path in READ_ONLY {
        let Ok(place) = find(path) else { continue };
        let close = || {
            let closed = mounts::again(&place, true)?;
            make_mount_read_only(&closed, true)?;
            attach(&closed, &place)
        };
        close().map_err(say(&format!("cannot make {path} read-only")))?;
    }
    Ok(())
}
