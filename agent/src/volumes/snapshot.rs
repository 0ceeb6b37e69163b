//! Copies one instant of volumes while their tasks run, and stores that copy with restic.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use agent_containers::containerizer::hooks;
use agent_model::volume::Volume;
use agent_sys::file::optional;
use backup::orders;
use backup::program::{Running, Watch};
use backup::restic::{Repository, Snapshot};
use protocol::v1::TaskState;
use task_checks::Hook;

use super::host::{Host, RECORDS, SPARSE_FILES, component};
use super::pause::{Pause, thaw_all};
use super::rsync::Pass;
use super::work::Work;
use super::{allocation, changes, rsync, users};

const SNAPSHOTS: &str = ".snapshots";
/// How often a pause is tried while containers start or stop, and the delay between the attempts.
const ATTEMPTS_MAX: usize = 10;
const ATTEMPT_DELAY: Duration = Duration::from_millis(500);
const DUMP_TIMEOUT: Duration = Duration::from_secs(6 * 3600);

/// Removes what an earlier agent has left.
pub(super) fn clean_up(host: &Host) {
    for entry in fs::read_dir(host.path(SNAPSHOTS)).into_iter().flatten().flatten() {
        thaw_all(&host.runtime_dir);
        host.discard(&entry.path());
    }
}

pub(super) fn back_up(
    host: &Host,
    (wanted, dumps): (&[orders::Volume], &[(String, String)]),
    repository: &Repository,
    work: &Work,
) -> io::Result<Snapshot> {
    let (began, repository) = (Instant::now(), host.open(repository)?);
    wanted.iter().try_for_each(|it| host.replicas.check_complete(&it.id))?;
    work.say("opening the repository");
    let (volumes, directories): (Vec<_>, Vec<_>) = host.find_all(wanted)?.into_iter().unzip();
    volumes.iter().try_for_each(|it| host.directories.check_data(it))?;
    std::thread::scope(|scope| {
        // The disk is idle meanwhile. The snapshot flushes again, and reports any error.
        let flushing =
            || directories.iter().try_for_each(|it: &PathBuf| durable_file::sync_filesystem(it));
        std::thread::Builder::new().spawn_scoped(scope, flushing)?;
        repository.open()
    })?;
    let target = host.create(&format!("{SNAPSHOTS}/{}", uuid::Uuid::new_v4()))?;
    let mut copy = Copy { host, work, volumes, directories, target, is_sparse: false };
    copy.dump(dumps)?;
    copy.record_sparse_files()?;
    let delay_ms = copy.take()?.duration_since(began).as_millis() as u64;
    let mut names =
        copy.volumes.iter().map(|it| component(&it.id)).collect::<io::Result<Vec<_>>>()?;
    names.push(RECORDS);
    work.say(format!("storing {}MB", changes::bytes(&copy.target)? >> 20));
    // While a reflink exists, even an overwrite needs space, so the copy must not outlast that space.
    let mut watch = || work.check().and_then(|()| host.check_space(0));
    Ok(Snapshot { delay_ms, ..repository.backup(&copy.target, &names, &mut watch)? })
}

/// A copy of volumes, which is deleted when it is dropped.
struct Copy<'a> {
    host: &'a Host,
    work: &'a Work,
    volumes: Vec<Volume>,
    directories: Vec<PathBuf>,
    target: PathBuf,
    is_sparse: bool,
}

impl Drop for Copy<'_> {
    fn drop(&mut self) {
        self.host.discard(&self.target);
    }
}

impl Copy<'_> {
    fn containers(&self) -> std::collections::BTreeSet<(String, Option<String>)> {
        users::containers(&self.host.data.read().state, &self.host.replicas, &self.volumes)
    }

    /// Returns whether a task has started, and is not being killed.
    fn is_running(&self, id: &str) -> bool {
        let data = self.host.data.read();
        data.state
            .tasks
            .iter()
            .any(|(key, task)| key.task_id == id && task.state() == TaskState::TaskRunning)
    }

    fn pairs(&self) -> impl Iterator<Item = (&Path, PathBuf)> {
        self.directories
            .iter()
            .zip(&self.volumes)
            .map(|(directory, volume)| (&**directory, self.target.join(&volume.id)))
    }

    fn dump(&self, dumps: &[(String, String)]) -> io::Result<()> {
        for (prefix, command) in dumps {
            let is_own = |(_, task): &(String, Option<String>)| {
                task.as_ref().is_some_and(|it| it.starts_with(prefix) && self.is_running(it))
            };
            let Some((container, _)) = self.containers().into_iter().find(is_own) else { continue };
            self.work.say("running the dump command");
            let hook = Hook {
                command: ["/bin/sh", "-c", command].map(str::to_owned).into(),
                ..Hook::default()
            };
            let directory = self.host.runtime_dir.join(container);
            let dumped = self.work.wait(async {
                tokio::time::timeout(DUMP_TIMEOUT, hooks::run_in(&directory, &hook)).await?
            });
            dumped.map_err(|error| io::Error::other(format!("the dump has failed: {error}")))?;
        }
        Ok(())
    }

    fn record_sparse_files(&mut self) -> io::Result<()> {
        let lists = self.target.join(RECORDS).join(SPARSE_FILES);
        for (volume, directory) in self.volumes.iter().zip(&self.directories) {
            let list = allocation::sparse_files(directory)?;
            if !list.is_empty() {
                self.is_sparse = true;
                fs::create_dir_all(&lists)?;
                fs::write(lists.join(component(&volume.id)?), list)?;
            }
        }
        Ok(())
    }

    /// Returns the instant that the copy shows.
    fn take(&self) -> io::Result<Instant> {
        let since = self
            .directories
            .iter()
            .try_fold(i64::MAX, |since, it| changes::begin(it).map(|own| own.min(since)))?;
        let has_reflinks = self.has_reflinks()?;
        if !has_reflinks {
            let bytes =
                self.directories.iter().map(|it| changes::bytes(it)).sum::<io::Result<u64>>()?;
            self.host.check_space(bytes)?;
            self.work.say(format!("copying {}MB", bytes >> 20));
            let mut watch = || self.work.check().and_then(|()| self.host.check_space(0));
            let pass = Pass { is_sparse: self.is_sparse, ..Pass::FIRST };
            self.pairs().try_for_each(|(from, to)| rsync::copy(from, &to, pass, &mut watch))?;
        }
        for _ in 1..ATTEMPTS_MAX {
            let before = self.containers();
            match self.finish(Some(since).filter(|_| !has_reflinks)) {
                Err(error)
                    if error.kind() == io::ErrorKind::NotFound || self.containers() != before =>
                {
                    std::thread::sleep(ATTEMPT_DELAY);
                }
                result => return result,
            }
        }
        self.finish(Some(since).filter(|_| !has_reflinks))
    }

    fn has_reflinks(&self) -> io::Result<bool> {
        let [original, clone] = [(); 2].map(|()| tempfile::tempfile_in(&self.target));
        let (original, clone) = (original?, clone?);
        let device = original.metadata()?.dev();
        let is_beside =
            self.directories.iter().all(|it| it.metadata().is_ok_and(|it| it.dev() == device));
        Ok(is_beside && rustix::fs::ioctl_ficlone(clone, original).is_ok())
    }

    /// Pauses the containers, and updates the copy that began at `since`, or else clones all files.
    fn finish(&self, since: Option<i64>) -> io::Result<Instant> {
        let containers = self.containers();
        let pause = Pause::begin(containers.iter().map(|(id, _)| self.host.runtime_dir.join(id)))?;
        let (instant, mapped) = (Instant::now(), pause.mapped_inodes());
        let mut watch = || {
            if self.containers() != containers {
                return Err(io::Error::other(
                    "tasks keep starting or stopping during the snapshot",
                ));
            }
            self.work.check().and_then(|()| pause.check()).and_then(|()| self.host.check_space(0))
        };
        for (from, to) in self.pairs() {
            if let Some(since) = since {
                changes::each(from, (since, &mapped), |it, _| changes::invalidate(&to, it))?;
                let pass = Pass { is_sparse: self.is_sparse, ..Pass::FINAL };
                rsync::copy(from, &to, pass, &mut watch)?;
            } else {
                clone(from, &to, &mut watch)?;
            }
        }
        fs::create_dir_all(self.target.join(RECORDS))?;
        for volume in &self.volumes {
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
        Ok(instant)
    }
}

fn clone(from: &Path, to: &Path, watch: Watch<'_>) -> io::Result<()> {
    if to.exists() {
        agent_sys::remove::remove(to)?;
    }
    let mut command = Command::new("cp");
    command.args(["--archive", "--reflink=always", "--no-target-directory"]).args([from, to]);
    Running::start("cp", command.stdin(Stdio::null()))?.finish(&[], watch)
}
