//! Sets up a container's mount namespace: adds its mounts and hides the agent's directories.

mod mount;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use agent_sys::file::open;
use agent_sys::impersonate::Credentials;
use agent_sys::kernel::make_mount_read_only;
use agent_sys::root::{Root, is_directory};
use nix::errno::Errno;
use nix::mount::{MntFlags, umount2};
use nix::sys::stat::fstat;
use serde::{Deserialize, Serialize};

use super::image_root::{Backend, ImageRoot, make_terminals, mount_terminals};
use super::mounts::{self, attach};
use super::program::say;
use super::seal::{seal, take};
use super::spec::Spec;
use super::streams::ChildStreams;

/// Where containers find their shared memory.
pub const SHARED_MEMORY: &str = "/dev/shm";

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct FileSystem {
    /// Directories in which the container finds nothing but what is mounted there.
    #[serde(with = "super::paths")]
    hidden: Vec<PathBuf>,
    /// In the order in which they are made.
    mounts: Vec<Mount>,
    /// The files of an image, which the container has instead of the machine's.
    #[serde(default)]
    image: Option<ImageRoot>,
    /// Whether nothing of these can be changed, but what is mounted among them.
    #[serde(default)]
    pub has_read_only_image: bool,
    /// The same of the machine's files, if set: in the places of those that everybody writes to it has these directories.
    #[serde(default)]
    private: Option<BTreeMap<PathBuf, PathBuf>>,
    /// Files outside of its sandbox that it may fill.
    #[serde(default)]
    pub own_files: Vec<PathBuf>,
    /// Mount points that a mount added later at a parent directory must not cover.
    #[serde(skip)]
    pub kept_visible: Vec<PathBuf>,
}

/// An empty directory in memory, for everybody to write to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Tmpfs {
    /// Half of the machine's memory if unset.
    pub size_bytes: Option<u64>,
    /// Whether nothing in there can be run.
    #[serde(default)]
    pub has_no_programs: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mode: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<u32>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Mount {
    source: Source,
    /// Free of links.
    target: PathBuf,
    is_read_only: bool,
    /// The directory from which the container's user has to reach the source; the agent has chosen it when unset.
    #[serde(default)]
    reached_from: Option<PathBuf>,
    /// Whether the source lies in what is hidden, which may be unmounted for that.
    #[serde(default)]
    is_hidden: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
enum Source {
    /// A file or directory of the machine, free of links.
    Path(PathBuf),
    /// The same without what is mounted in it.
    Alone(PathBuf),
    /// The same without what is hidden in it, as for what a container's user has chosen. An operator's program has chosen it.
    Covered(PathBuf),
    /// The same, and what either mounts in there the other finds, too.
    Shared(PathBuf),
    /// The files of an image, and what the container changes of them.
    Image(ImageRoot),
    Memory(Tmpfs),
    /// The shared memory of the container that it lives in.
    HostMemory,
}

/// What has to be taken from elsewhere before a container's mounts are kept apart.
pub(crate) struct OpenedMounts<'a> {
    /// What it shares with the machine.
    pub(crate) shared: &'a [OwnedFd],
    /// The `/proc` of another container, which an image is to show.
    pub(crate) processes: Option<&'a OwnedFd>,
    /// The `/dev/shm` of another container.
    pub(crate) memory: Option<OwnedFd>,
}

impl FileSystem {
    /// The machine's file system without these directories.
    pub fn without(hidden: Vec<PathBuf>) -> Self {
        Self { hidden, ..Self::default() }
    }

    /// An image's file system.
    pub fn of(image: ImageRoot, hidden: Vec<PathBuf>) -> Self {
        Self { hidden, image: Some(image), ..Self::default() }
    }

    /// Its images: that which it has instead of the machine's files, and those in volumes.
    pub fn images(&self) -> impl Iterator<Item = &ImageRoot> {
        let volumes = self.mounts.iter().filter_map(|mount| match &mount.source {
            Source::Image(image) => Some(image),
            _ => None,
        });
        volumes.chain(&self.image)
    }

    /// Whether the container does not see the machine's files.
    pub fn is_image(&self) -> bool {
        self.image.is_some()
    }

    /// Whether it has an image whose files no other container has.
    pub fn has_own_image(&self) -> bool {
        self.image.as_ref().is_some_and(|image| image.backend != Backend::Bind)
    }

    /// Whether a path is hidden, and nothing is mounted above it.
    pub fn is_blank(&self, path: &Path) -> bool {
        let mut above = path.ancestors().skip(1);
        self.hides(path) && !above.any(|above| self.mounts.iter().any(|it| it.target == above))
    }

    pub fn hides(&self, path: &Path) -> bool {
        self.hidden.iter().any(|hidden| path.starts_with(hidden))
    }

    /// What it may write to of the machine, by the names that these have there.
    pub fn written(&self) -> impl Iterator<Item = &Path> {
        let is_same = |it: &&Mount| matches!(&it.source, Source::Path(path) if *path == it.target);
        self.mounts.iter().filter(is_same).filter(|it| !it.is_read_only).map(|it| &*it.target)
    }

    /// Whether some of what it hides is in this directory.
    pub fn hides_in(&self, path: &Path) -> bool {
        self.hidden.iter().any(|hidden| hidden.starts_with(path))
    }

    /// Where on the machine something is that the container calls so, if it is on a disk.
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

    /// Has the machine's files be read-only, and directories of the container's own be at these targets.
    pub fn seal(&mut self, private: BTreeMap<PathBuf, PathBuf>) {
        self.private = Some(private);
    }

    pub fn is_sealed(&self) -> bool {
        self.private.is_some()
    }

    /// Has one of [`Self::own_files`] be at `target`.
    pub fn show_own(&mut self, file: &Path, target: &Path) {
        self.own_files.push(file.to_owned());
        self.show(file, target, false);
    }

    /// Has what is at `source` on the machine be at `target`. What is asked for twice in one place is
    /// read-only if either says so.
    pub fn show(&mut self, source: &Path, target: &Path, is_read_only: bool) {
        self.show_reached(None, source, target, is_read_only);
    }

    /// The same, if the container's user reaches it from this directory when it is mounted.
    pub fn show_reached(
        &mut self,
        from: Option<&Path>,
        source: &Path,
        target: &Path,
        is_read_only: bool,
    ) {
        let source = Source::Path(source.to_owned());
        let known = self.mounts.iter_mut().find(|it| it.source == source && it.target == target);
        match known {
            Some(known) => known.is_read_only |= is_read_only,
            None => self.add(source, target, is_read_only, from),
        }
    }

    fn add(&mut self, source: Source, target: &Path, is_read_only: bool, from: Option<&Path>) {
        let (target, reached_from) = (target.to_owned(), from.map(Path::to_owned));
        let is_hidden = matches!(&source, Source::Path(path) if self.hides(path));
        // It is not to cover a volume that was named before it.
        let is_in_it = |it: &Mount| {
            (it.reached_from.is_some() || self.kept_visible.contains(&it.target))
                && it.target != target
                && it.target.starts_with(&target)
        };
        let place = self.mounts.iter().position(is_in_it).unwrap_or(self.mounts.len());
        self.mounts.insert(place, Mount { source, target, is_read_only, reached_from, is_hidden });
    }

    /// Has a directory of the machine be at `target`, read-only and without what is mounted in it.
    pub fn show_alone(&mut self, source: &Path, target: &Path) {
        self.add(Source::Alone(source.to_owned()), target, true, None);
    }

    /// Has what is at `source` on the machine be at `target`, with what either mounts in there from then on.
    pub fn share(&mut self, from: Option<&Path>, source: &Path, target: &Path, is_read_only: bool) {
        self.add(Source::Shared(source.to_owned()), target, is_read_only, from);
    }

    /// Has what is at `source` on the machine be at `target`, without what is hidden in it.
    pub fn show_covered(&mut self, source: &Path, target: &Path, is_read_only: bool) {
        self.add(Source::Covered(source.to_owned()), target, is_read_only, None);
    }

    /// Has the files of an image be at `target`.
    pub fn show_image(&mut self, image: ImageRoot, target: &Path, is_read_only: bool) {
        self.add(Source::Image(image), target, is_read_only, None);
    }

    /// Has an empty directory in memory be at `target`. Of two sizes the last counts.
    pub fn show_memory(&mut self, target: &Path, memory: Tmpfs) {
        self.replace(Source::Memory(memory), target);
    }

    /// Has the shared memory of the container that it lives in be in the place of its own.
    pub fn show_host_memory(&mut self) {
        self.replace(Source::HostMemory, Path::new(SHARED_MEMORY));
    }

    fn replace(&mut self, source: Source, target: &Path) {
        self.mounts.retain(|mount| mount.target != target);
        self.add(source, target, false, None);
    }

    /// Whether it has anything of the machine that the agent has not chosen.
    pub(crate) fn takes_any(&self) -> bool {
        let is_covered = |mount: &Mount| matches!(mount.source, Source::Covered(_));
        self.mounts.iter().any(|mount| mount.reached_from.is_some() || is_covered(mount))
    }

    /// Takes what the container is to share with the machine. Once their mounts are kept apart it would be too late.
    pub(crate) fn take_shared(&self, user: Option<&Credentials>) -> Result<Vec<OwnedFd>, String> {
        let take = |mount: &Mount| {
            let Source::Shared(path) = &mount.source else { return Ok(None) };
            let place = mount.reach(path, user)?;
            let take = || {
                let taken = mounts::again(place, true)?;
                if mount.is_read_only {
                    make_mount_read_only(&taken, true)?;
                }
                Ok::<_, io::Error>(taken)
            };
            take()
                .map(Some)
                .map_err(say(&format!("cannot enable mount propagation for {}", path.display())))
        };
        self.mounts.iter().filter_map(|mount| take(mount).transpose()).collect()
    }

    /// Makes all the rest of it, in a mount namespace that is the container's own. An image has the terminal of `ends`. In
    /// volumes nothing is made that the container's user could not make. Gives back the places of what is shared.
    pub(crate) fn mount(
        &self,
        OpenedMounts { shared, processes, mut memory }: OpenedMounts<'_>,
        spec: &Spec,
        ends: &ChildStreams,
    ) -> Result<Vec<OwnedFd>, String> {
        let is_shared = |mount: &&Mount| matches!(mount.source, Source::Shared(_));
        let (to_share, own): (Vec<&Mount>, Vec<&Mount>) = self.mounts.iter().partition(is_shared);
        if let (true, Ok(place)) =
            (self.is_image() && self.takes_any(), open(Path::new("/dev/pts")))
        {
            // By a volume it could read what others of its user type.
            let none = make_terminals().and_then(|none| attach(&none, &place));
            none.map_err(say("cannot hide the host's terminals"))?;
        }
        // Opened before anything is hidden.
        let sources = own.iter().map(|mount| mount.open(spec.mounting_user(), &mut memory));
        let sources: Vec<_> = sources.collect::<Result<_, _>>()?;
        if let Some(image) = &self.image {
            let mut places = Vec::new();
            image.enter(ends, processes, spec.is_privileged(), |root| {
                if let Some(docker) = &spec.docker {
                    docker.populate(root, self.has_read_only_image)?;
                }
                for directory in &self.hidden {
                    // volumes may be directories that these lie in
                    close(&hide(directory, &spec.directory)?)?;
                }
                let root = root.with_guest(spec.mounting_user(), &["/dev"]);
                let root = &root.map_err(say("cannot inspect the image's mounts"))?;
                let mut own = own.iter().zip(sources);
                own.try_for_each(|(mount, source)| mount.make_in(root, source))?;
                if let Some(directory) = &spec.working_directory {
                    // Images name some that they lack.
                    let made = root.make_directory(directory);
                    made.map_err(say(&format!("cannot create {}", directory.display())))?;
                }
                let to_share = to_share.iter().zip(shared);
                let found = to_share.map(|(mount, source)| mount.find_in(root, Some(source)));
                places = found.collect::<Result<_, _>>()?;
                if self.has_read_only_image {
                    make_mount_read_only(root, false)
                        .map_err(say("cannot make the image read-only"))?;
                }
                Ok(())
            })?;
            return Ok(places);
        }
        let private =
            self.private.iter().flatten().map(|(target, source)| take(target, open(source)?));
        let private = private.collect::<Result<Vec<_>, _>>()?;
        let hidden = self.hidden.iter().map(|directory| hide(directory, &spec.directory));
        let hidden = hidden.collect::<Result<Vec<_>, _>>()?;
        if let Ok(place) = open(Path::new("/dev/pts")) {
            // Others of its user could read what is typed at the machine's.
            mount_terminals(ends, &place)?;
        }
        for (index, (mount, source)) in own.iter().zip(sources).enumerate() {
            // What lies in a mount has been made in there by the agent, before others could put links there.
            let mut earlier = own.iter().take(index);
            let is_there = earlier.any(|earlier| mount.target.starts_with(&earlier.target));
            if self.hides(&mount.target) && !is_there {
                make(&mount.target, source.as_ref())
                    .map_err(say(&format!("cannot create {}", mount.target.display())))?;
            }
            mount.unmount_replaced(&self.mounts);
            mount.make(source)?;
        }
        hidden.iter().try_for_each(close)?;
        if self.is_sealed() {
            let kept = self.hidden.iter().chain(self.mounts.iter().map(|it| &it.target));
            seal(kept, &private)?;
        }
        to_share.iter().map(|mount| open(&mount.target)).collect()
    }
}

/// Has a container find what it shares with the machine at these places. This comes last: what is mounted in there is
/// mounted on the machine, too, and stays.
pub(crate) fn share(shared: &[OwnedFd], places: &[OwnedFd]) -> Result<(), String> {
    let mut taken = BTreeSet::new();
    for (source, place) in shared.iter().zip(places) {
        let found = fstat(place).map_err(say("cannot inspect a volume's mount point"))?;
        if !taken.insert((found.st_dev, found.st_ino)) {
            return Err("two BIDIRECTIONAL volumes have the same mount point".to_owned());
        }
        attach(source, place).map_err(say("cannot propagate a volume's mounts to the host"))?;
    }
    Ok(())
}

/// Makes something of the kind of `source` on which it can be mounted.
fn make(target: &Path, source: Option<&OwnedFd>) -> io::Result<()> {
    if source.map_or(Ok(true), is_directory)? {
        return fs::create_dir_all(target);
    }
    fs::create_dir_all(target.parent().unwrap_or(target))?;
    File::options().append(true).create(true).open(target).map(drop)
}

/// Has an empty directory be in the place of another, and gives it back, still open to be written to.
fn hide(directory: &Path, sandbox: &Path) -> Result<OwnedFd, String> {
    let memory = mounts::memory("755", Tmpfs::default());
    let covered = memory.and_then(|memory| cover(directory, &memory, sandbox).map(|()| memory));
    covered.map_err(say(&format!("cannot hide {}", directory.display())))
}

fn cover(directory: &Path, memory: &OwnedFd, sandbox: &Path) -> io::Result<()> {
    use Errno::{ECONNABORTED, ECONNREFUSED, EHOSTDOWN, EIO, ENOTCONN, ESTALE, ETIMEDOUT};
    const BROKEN: [Errno; 7] =
        [ECONNABORTED, ECONNREFUSED, EHOSTDOWN, EIO, ENOTCONN, ESTALE, ETIMEDOUT];
    // Nothing can be mounted on a disk that does not answer. That of the sandbox does, and the image is mounted there.
    let detached = MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW;
    while !sandbox.starts_with(directory) && umount2(directory, detached).is_ok() {}
    let Err(error) = Root::open(directory).and_then(|place| attach(memory, place)) else {
        return Ok(());
    };
    let is_broken = BROKEN.contains(&Errno::from_raw(error.raw_os_error().unwrap_or_default()));
    match directory.parent().filter(|above| is_broken && above.parent().is_some()) {
        // Of a disk that answers with errors the container could have had nothing.
        Some(above) => cover(above, memory, sandbox),
        None if error.kind() == io::ErrorKind::NotFound => Ok(()),
        // One of the agent's files was mounted there.
        None if error.kind() == io::ErrorKind::NotADirectory => Ok(()),
        None => Err(error),
    }
}

fn close(hidden: &OwnedFd) -> Result<(), String> {
    make_mount_read_only(hidden, false).map_err(say("cannot make a masking mount read-only"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_shown_twice_in_one_place_is_as_closed_as_either() {
        let mut file_system = FileSystem::without(vec![PathBuf::from("/w")]);
        for is_read_only in [false, true, false] {
            file_system.show(Path::new("/w/v"), Path::new("/w/v"), is_read_only);
        }
        file_system.show(Path::new("/w/v"), Path::new("/data"), false);
        let closed: Vec<_> = file_system.mounts.iter().map(|mount| mount.is_read_only).collect();
        assert_eq!(closed, [true, false]);
        assert!(file_system.hides(Path::new("/w/v")) && !file_system.hides(Path::new("/ww")));
    }

    #[test]
    fn links_lead_nowhere() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let root = directory.path().canonicalize().expect("a directory");
        fs::create_dir(root.join("a")).expect("made");
        std::os::unix::fs::symlink("a", root.join("link")).expect("a link");
        open(&root.join("a")).expect("a directory");
        let error = open(&root.join("link")).expect_err("a link");
        assert!(error.contains("contains a symlink"), "{error}");
    }
}
