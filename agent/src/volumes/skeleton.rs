//! Keeps the staged copy of a volume between backups as a *skeleton*, in which each regular file is a placeholder. The next backup
//! then updates only the entries whose [stamps](super::manifest) have changed.
//!
//! A backup moves the skeleton into its stage, and moves it back only after its snapshot is stored. So a backup that fails or is
//! interrupted leaves none.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use agent_model::volume::Volume;

use super::host::Host;
use super::manifest::{Found, Horizon, Manifest, Stamps, boot, key, scan};
use super::{allocation, changes};

/// The directory, beside the volumes, with a directory for each skeleton, which is named after the volume's id.
pub(super) const SKELETONS: &str = ".skeletons";
/// The names of a skeleton's copy, and of the file with its boot id and its stamps.
const COPY: &str = "copy";
const INDEX: &str = "index";
/// How long a skeleton waits for the next backup.
const AGE_MAX: Duration = Duration::from_hours(8 * 24);

/// The state of a volume's copy. The default stands for a copy that began empty.
#[derive(Debug, Default)]
pub(super) struct Skeleton {
    is_reused: bool,
    /// The entries that are as the previous backup left them. An entry is removed before anything changes it or its content.
    stamps: Stamps,
    /// The entries that the latest scan found outdated, each with whether it is a regular file. The root always is, and is not listed.
    outdated: Vec<(PathBuf, bool)>,
}

impl Skeleton {
    /// Moves the skeleton in the directory `stored` to `copy`, if it is of this boot.
    pub(super) fn open(stored: &Path, copy: &Path) -> Self {
        let open = || {
            let index = fs::read(stored.join(INDEX)).ok()?;
            let (written_in, stamps): (String, Stamps) = rmp_serde::from_slice(&index).ok()?;
            (written_in == boot().ok()?).then(|| fs::rename(stored.join(COPY), copy).ok())??;
            Some(Self { is_reused: true, stamps, outdated: Vec::new() })
        };
        open().unwrap_or_default()
    }

    /// Visits the entries of a volume, each with whether the copy has it from the previous backup. It
    /// removes from the copy what the volume no longer has, and what rsync would wrongly take for unchanged.
    pub(super) fn scan(
        &mut self,
        (id, volume, copy): (&str, &Path, &Path),
        (parent, horizon): (&Manifest, Horizon<'_>),
        mut visit: impl FnMut(&Found<'_>, bool) -> io::Result<()>,
    ) -> io::Result<()> {
        let (mut found, mut directories) = (BTreeSet::new(), Vec::new());
        self.outdated.clear();
        scan((id, volume), horizon, |entry| {
            let is_current = self.has(&entry) && (!entry.metadata.is_file() || parent.has(&entry));
            if self.is_reused {
                found.insert(entry.key);
                if !is_current {
                    directories.extend(entry.metadata.is_dir().then(|| entry.path.to_owned()));
                    self.outdate((id, copy), &entry)?;
                }
            }
            visit(&entry, is_current)
        })?;
        for directory in directories {
            // A task may have replaced the directory during the scan.
            if !changes::find_entry(copy, &directory)?.is_some_and(|(_, it)| it.is_dir()) {
                continue;
            }
            for child in fs::read_dir(copy.join(&directory))? {
                let child = child?;
                let path = directory.join(child.file_name());
                if !found.contains(&key(id, &path)) {
                    self.remove((id, copy), &path, &child.metadata()?)?;
                }
            }
        }
        Ok(())
    }

    /// Returns the paths that rsync must update after a scan, or `None` for all.
    pub(super) fn outdated(&self, only_files: bool) -> Option<Vec<&Path>> {
        let wanted = self.outdated.iter().filter(|(_, is_file)| *is_file || !only_files);
        self.is_reused.then(|| wanted.map(|(path, _)| path.as_path()).collect())
    }

    fn has(&self, entry: &Found<'_>) -> bool {
        // rsync links only the names that it is given together.
        let has_one_name = entry.metadata.is_dir() || entry.metadata.nlink() == 1;
        has_one_name && entry.stamp.is_some() && self.stamps.get(&entry.key) == entry.stamp.as_ref()
    }

    /// Prepares the copy for an entry. A directory is then a directory in the copy too, so no path below it crosses a symbolic link.
    fn outdate(&mut self, (id, copy): (&str, &Path), entry: &Found<'_>) -> io::Result<()> {
        let (wanted, is_old) = (entry.metadata, self.stamps.contains_key(&entry.key));
        // rsync updates the directories above a path too.
        for path in entry.path.ancestors() {
            self.stamps.remove(&key(id, path));
        }
        match changes::find_entry(copy, entry.path)? {
            Some((_, it)) if it.is_dir() && wanted.is_dir() => {}
            Some((_, it)) if it.is_file() && wanted.is_file() && !is_old => {}
            other => {
                other.map_or(Ok(()), |(_, it)| self.remove((id, copy), entry.path, &it))?;
                if wanted.is_dir() {
                    fs::create_dir_all(copy.join(entry.path))?;
                }
            }
        }
        if entry.path.file_name().is_some() {
            self.outdated.push((entry.path.to_owned(), wanted.is_file()));
        }
        Ok(())
    }

    fn remove(&mut self, (id, copy): (&str, &Path), path: &Path, it: &Metadata) -> io::Result<()> {
        self.stamps.remove(&key(id, path));
        if !it.is_dir() {
            return fs::remove_file(copy.join(path));
        }
        // A directory can return under its old name, with the stamps of its entries.
        changes::entries(&copy.join(path), (i64::MAX, true), |inner, _, _| {
            self.stamps.remove(&key(id, &path.join(inner)));
            Ok(())
        })?;
        fs::remove_dir_all(copy.join(path))
    }

    /// Turns a complete copy, whose volume had these `stamps`, into a skeleton in the empty directory `stored`.
    pub(super) fn store(
        &self,
        (id, copy): (&str, &Path),
        stamps: &Stamps,
        stored: &Path,
    ) -> io::Result<()> {
        let mut index = Stamps::new();
        changes::entries(copy, (i64::MAX, true), |path, it, _| {
            let key = key(id, path);
            // Some filesystems change the time of a directory that is moved.
            let stamp = stamps.get(&key).filter(|_| path.file_name().is_some());
            let is_ready = !it.is_file() || self.stamps.contains_key(&key);
            match stamp {
                Some(stamp) if is_ready || make_placeholder(&copy.join(path), it)? => {
                    index.insert(key, *stamp);
                }
                _ if it.is_dir() => {}
                _ => fs::remove_file(copy.join(path))?,
            }
            Ok(())
        })?;
        let index = rmp_serde::to_vec(&(boot()?, index)).map_err(io::Error::other)?;
        fs::write(stored.join(INDEX), index)?;
        fs::rename(copy, stored.join(COPY))
    }
}

/// Drops the content of a file. Returns `false` if that would change its attributes, or another name.
fn make_placeholder(path: &Path, before: &Metadata) -> io::Result<bool> {
    let file = File::options().write(true).open(path)?;
    let is_privileged =
        before.mode() & (libc::S_ISUID | libc::S_ISGID) != 0 || allocation::has_capabilities(&file);
    if is_privileged || before.nlink() > 1 {
        return Ok(false);
    }
    file.set_len(0)?;
    file.set_len(before.len())?;
    file.set_modified(before.modified()?).map(|()| true)
}

/// Returns whether the disk can spare the inodes and the directories of skeletons.
pub(super) fn fit(host: &Host) -> bool {
    let volumes = host.path("");
    let has_inodes = rustix::fs::statvfs(&volumes).is_ok_and(|it| it.f_favail >= it.f_files / 4);
    has_inodes && !host.is_short(&volumes)
}

/// Deletes the skeletons that are old or whose volumes the agent no longer has, or all if they do not [`fit`].
pub(super) fn prune(host: &Host) {
    let stored: Vec<_> =
        fs::read_dir(host.path(SKELETONS)).into_iter().flatten().flatten().collect();
    let mut wanted = BTreeSet::<OsString>::new();
    if !stored.is_empty() && fit(host) {
        let data = host.data.read();
        wanted
            .extend(data.state.total.iter().filter_map(|it| Volume::of(it)).map(|it| it.id.into()));
    }
    for entry in stored {
        // A backup may have taken it meanwhile.
        let Ok(stored_at) = entry.metadata().and_then(|it| it.modified()) else { continue };
        if !wanted.contains(&entry.file_name()) || stored_at.elapsed().is_ok_and(|it| it > AGE_MAX)
        {
            host.discard(&entry.path());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::process::Command;

    use super::super::rsync::{self, Pass};
    use super::*;

    fn run(directory: &Path, script: &str) {
        // The clock of a filesystem advances in ticks.
        std::thread::sleep(Duration::from_millis(20));
        let status = Command::new("sh").args(["-ec", script]).current_dir(directory).status();
        assert!(status.expect("a shell").success(), "{script}");
    }

    /// Returns what restic takes from a copy, except for the content of files.
    fn describe(root: &Path) -> BTreeMap<PathBuf, String> {
        let mut all = BTreeMap::new();
        changes::entries(root, (i64::MAX, true), |path, it, _| {
            let file = it.is_file().then(|| (it.len(), it.nlink()));
            let facts = (it.mode(), it.modified()?, file, fs::read_link(root.join(path)).ok());
            all.insert(path.to_owned(), format!("{facts:?}"));
            Ok(())
        })
        .expect("read");
        all
    }

    /// Stages the volume in `site`. One script runs before the first pass, and one between the passes.
    fn back_up(site: &Path, parent: &mut Manifest, scripts: [&str; 2]) -> io::Result<Vec<PathBuf>> {
        let [volume, copy, stored] = ["volume", "copy", "stored"].map(|it| site.join(it));
        let (mut skeleton, mut stamps) = (Skeleton::open(&stored, &copy), Stamps::new());
        let (mut next, mut unknown) = (Manifest::default(), Vec::new());
        for (script, pass) in scripts.into_iter().zip([Pass::FIRST, Pass::FINAL]) {
            run(&volume, script);
            let horizon =
                Horizon { since: i64::MAX, mapped: &BTreeSet::new(), is_paused: pass.is_final };
            skeleton.scan(("id", &volume, &copy), (parent, horizon), |entry, _| {
                if pass.is_final {
                    stamps.extend(entry.stamp.map(|it| (entry.key, it)));
                    next.insert(entry);
                    if entry.metadata.is_file() && !parent.has(entry) {
                        unknown.push(entry.path.to_owned());
                    }
                }
                Ok(())
            })?;
            let paths = skeleton.outdated(!pass.is_final);
            rsync::update(&volume, (&copy, paths.as_deref()), pass, &mut || Ok(()))?;
        }
        assert_eq!(describe(&copy), describe(&volume), "{scripts:?}");
        for path in unknown {
            assert_eq!(fs::read(copy.join(&path))?, fs::read(volume.join(&path))?, "{scripts:?}");
        }
        fs::create_dir_all(&stored)?;
        skeleton.store(("id", &copy), &stamps, &stored)?;
        *parent = next;
        Ok(skeleton.outdated.into_iter().map(|(path, _)| path).collect())
    }

    #[test]
    fn a_skeleton_follows_every_change_of_its_volume() {
        let site = tempfile::tempdir().expect("a directory");
        let (site, mut parent) = (site.path(), Manifest::default());
        let horizon = Horizon { since: i64::MAX, mapped: &BTreeSet::new(), is_paused: true };
        let has_stamps =
            scan(("id", site), horizon, |it| it.stamp.map(drop).ok_or(io::ErrorKind::Other.into()));
        if rsync::check().is_err() || has_stamps.is_err() {
            return agent_sys::testing::skip(
                "requires rsync, and a filesystem with reliable ctimes",
            );
        }
        run(site, "mkdir volume outside");
        let mut back_up = |scripts| back_up(site, &mut parent, scripts).expect("staged");
        let files = "mkdir -p a/x b/x; echo 1 >a/x/f; echo 2 >b/x/f; echo 3 >'#*['; touch -r a/x/f b/x/f; ln -s \"$PWD/../outside\" link";
        back_up([files, ""]);
        assert_eq!(back_up(["", ""]), Vec::<PathBuf>::new());
        let rewritten = back_up(["echo 4 >a/x/f; touch -r b/x/f a/x/f", ""]);
        assert_eq!(rewritten, ["a", "a/x", "a/x/f"].map(PathBuf::from));
        let swap = "mv a c; mv b a; mv c b";
        for scripts in [
            [swap, ""],
            [swap, swap],
            ["mv a c", "mv c a"],
            ["echo 5 >a/x/new", "rm a/x/new"],
            ["", "chmod 700 ."],
            ["", "chmod 4755 '#*['; chmod 700 b/x"],
            ["ln a/x/f b/hard; mkfifo b/pipe", ""],
            ["", "rm a/x/f"],
            ["rm link; mkdir -p link/x; echo 6 >link/x/f", ""],
            ["", "rm -r link; echo 7 >link"],
            ["rm -r a", "mv link a"],
            ["", "rm -r ./*"],
        ] {
            back_up(scripts);
            back_up(["", ""]);
        }
        assert_eq!(fs::read_dir(site.join("outside")).expect("read").count(), 0);
    }
}
