//! Copies one instant of volumes while their tasks run.
//!
//! A file that the previous snapshot has is not copied. A *placeholder* stands for it: a hole with its size and time, which rsync
//! and restic both take for unchanged. The placeholders are [kept](super::skeleton) for the next backup.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use agent_containers::containerizer::launch_gate::{Hold, LAUNCHES};
use agent_model::volume::Volume;
use agent_shim::runtime_directory::RuntimeDirectory;
use agent_sys::file::optional;
use backup::program::{Running, Watch};
use nix::unistd::geteuid;

use super::host::{Host, RECORDS, SHIFTED_FILES, SPARSE_FILES, component};
use super::manifest::{Found, Horizon, Manifest, Stamps, scan};
use super::pause::{self, Pause, mapped_inodes};
use super::rsync::Pass;
use super::skeleton::{self, SKELETONS, Skeleton};
use super::work::Work;
use super::{allocation, changes, rsync, shifts, users};

/// How long a pause is tried while containers finish their launches or stop, and the delay between the attempts.
const ATTEMPTS_TIMEOUT: Duration = Duration::from_secs(30);
const ATTEMPTS_MIN: usize = 3;
const ATTEMPT_DELAY: Duration = Duration::from_millis(500);
const RESTLESS: &str = "a task has started or stopped during the snapshot";
/// No pause begins that is expected to take longer.
const EXPECTED_PAUSE_MAX: Duration = Duration::from_secs(pause::LIMIT.as_secs() * 5 / 6);

/// A copy of volumes, which is deleted when it is dropped.
pub(super) struct Stage<'a> {
    pub(super) host: &'a Host,
    pub(super) work: &'a Work,
    /// Each with the directory of its data.
    pub(super) volumes: Vec<(Volume, PathBuf)>,
    pub(super) target: PathBuf,
    pub(super) parent: Manifest,
    is_sparse: bool,
    /// The inodes of the placeholders that this backup has created.
    placeholders: BTreeSet<u64>,
    /// One for each volume.
    skeletons: Vec<RefCell<Skeleton>>,
}

/// The disk space of the files that must be copied.
#[derive(Default)]
pub(super) struct Need {
    pub(super) bytes: u64,
    /// The part that no parent could spare.
    pub(super) unsettled_bytes: u64,
}

/// The volumes at the instant that a copy shows.
pub(super) struct Taken {
    pub(super) at: Instant,
    pub(super) stamps: Stamps,
    pub(super) allocated_bytes: u64,
    is_cloned: bool,
}

impl Drop for Stage<'_> {
    fn drop(&mut self) {
        self.host.discard(&self.target);
    }
}

impl<'a> Stage<'a> {
    pub(super) fn new(
        (host, work): (&'a Host, &'a Work),
        volumes: Vec<(Volume, PathBuf)>,
        target: PathBuf,
        parent: Manifest,
    ) -> Self {
        let take_skeleton = |(volume, _): &(Volume, PathBuf)| {
            let taken = target.join(uuid::Uuid::new_v4().to_string());
            if fs::rename(host.path(SKELETONS).join(&volume.id), &taken).is_err() {
                return RefCell::default();
            }
            let skeleton = Skeleton::open(&taken, &target.join(&volume.id));
            host.discard(&taken);
            RefCell::new(skeleton)
        };
        Self {
            skeletons: volumes.iter().map(take_skeleton).collect(),
            host,
            work,
            volumes,
            target,
            parent,
            is_sparse: false,
            placeholders: BTreeSet::new(),
        }
    }

    /// Lists the containers that can write to the volumes, each with its task. One that waits for its launch cannot.
    pub(super) fn containers(&self) -> BTreeSet<(String, Option<String>)> {
        let volumes: Vec<_> = self.volumes.iter().map(|it| it.0.clone()).collect();
        let mut all =
            users::containers(&self.host.data.read().state, &self.host.replicas, &volumes);
        all.retain(|(id, _)| {
            LAUNCHES.is_launching(id)
                || RuntimeDirectory(self.host.runtime_dir.join(id)).spec().exists()
        });
        all
    }

    /// Keeps further containers from starting on the volumes.
    fn hold_launches(&self) -> Hold<'static> {
        let volumes: Vec<_> = self.volumes.iter().map(|it| it.0.clone()).collect();
        let (data, replicas) = (self.host.data.clone(), self.host.replicas.clone());
        LAUNCHES.hold(move |container_id| {
            let users = users::containers(&data.read().state, &replicas, &volumes);
            users.iter().any(|(id, _)| id == container_id)
        })
    }

    fn mapped_inodes(&self) -> BTreeSet<u64> {
        mapped_inodes(self.containers().iter().map(|(id, _)| self.host.runtime_dir.join(id)))
    }

    /// Flushes the volumes, and returns the time from which changes count.
    pub(super) fn begin(&self) -> io::Result<i64> {
        let mut directories = self.volumes.iter().map(|it| &it.1);
        directories.try_fold(i64::MAX, |since, it| changes::begin(it).map(|own| own.min(since)))
    }

    /// Visits the regular files while the tasks run.
    pub(super) fn scan_live(&self, since: i64, mut visit: impl FnMut(Found<'_>)) -> io::Result<()> {
        let horizon = Horizon { since, mapped: &self.mapped_inodes(), is_paused: false };
        self.volumes.iter().try_for_each(|(volume, directory)| {
            scan((&volume.id, directory), horizon, |entry| {
                if entry.metadata.is_file() {
                    visit(entry);
                }
                self.work.check()
            })
        })
    }

    pub(super) fn record_sparse_files(&mut self) -> io::Result<()> {
        let lists = self.target.join(RECORDS).join(SPARSE_FILES);
        for (volume, directory) in &self.volumes {
            let list = allocation::sparse_files(directory)?;
            if !list.is_empty() {
                self.is_sparse = true;
                fs::create_dir_all(&lists)?;
                fs::write(lists.join(component(&volume.id)?), list)?;
            }
        }
        Ok(())
    }

    pub(super) fn has_reflinks(&self) -> io::Result<bool> {
        let [original, clone] = [(); 2].map(|()| tempfile::tempfile_in(&self.target));
        let (original, clone) = (original?, clone?);
        let device = original.metadata()?.dev();
        let is_beside =
            self.volumes.iter().all(|(_, it)| it.metadata().is_ok_and(|it| it.dev() == device));
        Ok(is_beside && rustix::fs::ioctl_ficlone(clone, original).is_ok())
    }

    /// Creates the missing placeholders. It must precede rsync, which copies symbolic links.
    pub(super) fn create_placeholders(&mut self, since: i64) -> io::Result<Need> {
        let (mut need, mut inodes) = (Need::default(), Vec::new());
        let horizon = Horizon { since, mapped: &self.mapped_inodes(), is_paused: false };
        for ((volume, from), skeleton) in self.volumes.iter().zip(&self.skeletons) {
            let to = self.target.join(&volume.id);
            let (places, known) = ((&*volume.id, &**from, &*to), (&self.parent, horizon));
            skeleton.borrow_mut().scan(places, known, |file, is_current| {
                let is_missing = file.metadata.is_file() && !is_current;
                // rsync copies a file whose placeholder is missing or lacks its time.
                if is_missing
                    && (!self.parent.has(file)
                        || create_placeholder(&to, file, &mut inodes).is_err())
                {
                    need.bytes += file.allocated_bytes();
                    need.unsettled_bytes += file.stamp.map_or(file.allocated_bytes(), |_| 0);
                }
                self.work.check()
            })?;
        }
        self.placeholders.extend(inodes);
        Ok(need)
    }

    /// Copies the other files while the tasks run, and fails if a pause would be too short for those that change meanwhile.
    pub(super) fn copy_live(&self, since: i64, bytes: u64, watch: Watch<'_>) -> io::Result<()> {
        self.host.check_space(bytes)?;
        self.work.say(format!("copying {}MB", bytes >> 20));
        let (began, pass) = (Instant::now(), Pass { is_sparse: self.is_sparse, ..Pass::FIRST });
        let mut watch = || watch().and_then(|()| self.host.check_space(0));
        for ((volume, from), skeleton) in self.volumes.iter().zip(&self.skeletons) {
            let (to, skeleton) = (self.target.join(&volume.id), skeleton.borrow());
            match skeleton.outdated(true).as_deref() {
                Some([]) => {}
                paths => rsync::update(from, (&to, paths), pass, &mut watch)?,
            }
        }
        let (elapsed, mut changed) = (began.elapsed(), 0);
        if elapsed <= EXPECTED_PAUSE_MAX || self.containers().is_empty() {
            return Ok(());
        }
        self.scan_live(since, |it| changed += u64::from(it.is_changed) * it.allocated_bytes())?;
        let expected = elapsed.mul_f64(changed.min(bytes) as f64 / bytes.max(1) as f64);
        if expected <= EXPECTED_PAUSE_MAX {
            return Ok(());
        }
        let cause = format!(
            "{}MB of files keep changing, and copying them would pause their services for about {} seconds, so nothing was paused; \
             use a filesystem with reflinks",
            changed >> 20,
            expected.as_secs()
        );
        Err(io::Error::new(io::ErrorKind::TimedOut, cause))
    }

    /// Completes the copy that began at `since` in a pause.
    pub(super) fn take(&self, since: i64, has_reflinks: bool) -> io::Result<Taken> {
        let (_hold, began, mut attempts) = (self.hold_launches(), Instant::now(), 0);
        loop {
            let before = self.containers();
            let error = match self.finish(since, has_reflinks) {
                Ok(taken) => return Ok(taken),
                Err(error) => error,
            };
            attempts += 1;
            let is_passing =
                matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::Interrupted)
                    || self.containers() != before;
            if !is_passing || attempts >= ATTEMPTS_MIN && began.elapsed() > ATTEMPTS_TIMEOUT {
                let cause = format!("cannot take the snapshot in {attempts} attempts: {error}");
                return Err(if is_passing { io::Error::other(cause) } else { error });
            }
            self.work.check()?;
            std::thread::sleep(ATTEMPT_DELAY);
        }
    }

    /// Pauses the containers, and updates the copy or else clones all files.
    fn finish(&self, since: i64, has_reflinks: bool) -> io::Result<Taken> {
        let containers = self.containers();
        let directories = || containers.iter().map(|(id, _)| self.host.runtime_dir.join(id));
        let pause = Pause::begin(directories())?;
        let mut taken = Taken {
            at: Instant::now(),
            stamps: Stamps::new(),
            allocated_bytes: 0,
            is_cloned: has_reflinks,
        };
        let horizon = Horizon { since, mapped: &mapped_inodes(directories()), is_paused: true };
        let mut watch = || {
            if self.containers() != containers {
                return Err(io::Error::other(RESTLESS));
            }
            self.work.check().and_then(|()| pause.check()).and_then(|()| self.host.check_space(0))
        };
        for ((volume, from), skeleton) in self.volumes.iter().zip(&self.skeletons) {
            let (to, mut skeleton) = (self.target.join(&volume.id), skeleton.borrow_mut());
            skeleton.scan((&volume.id, from, &to), (&self.parent, horizon), |file, _| {
                taken.stamps.extend(file.stamp.map(|stamp| (file.key, stamp)));
                taken.allocated_bytes += file.allocated_bytes();
                let is_copied = !has_reflinks && file.metadata.is_file() && !self.parent.has(file);
                if is_copied { self.renew(&to, file) } else { Ok(()) }
            })?;
            if has_reflinks {
                clone(from, &to, &mut watch)?;
            } else {
                let pass = Pass { is_sparse: self.is_sparse, ..Pass::FINAL };
                rsync::update(from, (&to, skeleton.outdated(false).as_deref()), pass, &mut watch)?;
            }
        }
        fs::create_dir_all(self.target.join(RECORDS))?;
        for (volume, _) in &self.volumes {
            optional(fs::copy(
                self.host.directories.merge_record(volume),
                self.target.join(RECORDS).join(&volume.id),
            ))?;
        }
        watch()?;
        tracing::info!(
            pause_ms = pause.elapsed().as_millis(),
            containers = containers.len(),
            "took a snapshot of volumes"
        );
        Ok(taken)
    }

    /// Keeps the copies, whose snapshot is stored, as skeletons. Only root can update a copy whatever its permissions.
    pub(super) fn keep_skeletons(&self, taken: &Taken) -> io::Result<()> {
        if taken.is_cloned
            || taken.stamps.is_empty()
            || !geteuid().is_root()
            || !skeleton::fit(self.host)
        {
            return Ok(());
        }
        for ((Volume { id, .. }, _), skeleton) in self.volumes.iter().zip(&self.skeletons) {
            let (copy, draft) =
                (self.target.join(id), self.target.join(uuid::Uuid::new_v4().to_string()));
            let shifted =
                optional(fs::read(self.target.join(RECORDS).join(SHIFTED_FILES).join(id)))?;
            shifts::undo(&copy, &shifted.unwrap_or_default())?;
            fs::create_dir(&draft)?;
            skeleton.borrow().store((id, &copy), &taken.stamps, &draft)?;
            fs::rename(draft, self.host.create(SKELETONS)?.join(id))?;
        }
        Ok(())
    }

    /// Makes rsync copy a file that the parent lacks, unless the copy has its content.
    fn renew(&self, copy: &Path, file: &Found<'_>) -> io::Result<()> {
        // rsync may have linked a new name to a placeholder.
        if !self.placeholders.is_empty()
            && let Some((path, it)) = changes::find(copy, file.path)?
            && self.placeholders.contains(&it.ino())
        {
            return fs::remove_file(path);
        }
        if file.is_changed { changes::invalidate(copy, file.path) } else { Ok(()) }
    }
}

fn create_placeholder(copy: &Path, file: &Found<'_>, inodes: &mut Vec<u64>) -> io::Result<()> {
    let path = copy.join(file.path);
    let created = File::create(&path).or_else(|_| {
        fs::create_dir_all(path.parent().unwrap_or(copy)).and_then(|()| File::create(&path))
    })?;
    inodes.push(created.metadata()?.ino());
    created.set_len(file.metadata.len())?;
    created.set_modified(file.metadata.modified()?)
}

fn clone(from: &Path, to: &Path, watch: Watch<'_>) -> io::Result<()> {
    if to.exists() {
        agent_sys::remove::remove(to)?;
    }
    let mut command = Command::new("cp");
    command.args(["--archive", "--reflink=always", "--no-target-directory"]).args([from, to]);
    Running::start("cp", command.stdin(Stdio::null()))?.finish(&[], watch)
}
