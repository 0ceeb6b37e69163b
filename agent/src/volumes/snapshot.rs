//! Backs up volumes: runs their dump commands, [stages](super::staging) one instant of them, and stores that with restic.

use std::fs;
use std::io::{self, BufWriter, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use agent_containers::containerizer::hooks;
use agent_model::volume::Volume;
use backup::orders;
use backup::program::{Watch, concurrently};
use backup::restic::{Repository, Snapshot};
use backup::tags::{DELAY_MS, tag};
use protocol::v1::TaskState;
use task_checks::Hook;

use super::changes;
use super::host::{HOST_PATHS, Host, RECORDS, component};
use super::manifest::{Manifest, Stamps};
use super::pause::thaw_all;
use super::staging::{Stage, Taken};
use super::work::Work;

const SNAPSHOTS: &str = ".snapshots";
/// The directory with the manifest of each set of volumes, which is named after the lowest of their ids.
const MANIFESTS: &str = ".manifests";
/// The file with the paths that a base has.
const BASE_LIST: &str = ".list";
/// Another backup may still be writing a newer file among the manifests.
const DRAFT_AGE_MAX: Duration = Duration::from_secs(3600);
const DUMP_TIMEOUT: Duration = Duration::from_hours(6);
/// The order for the first backup of a volume can overtake the operation that creates it.
const CREATION_MAX: Duration = Duration::from_secs(20);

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
    let (began, mut repository) = (Instant::now(), host.open(repository)?);
    work.say("opening the repository");
    let volumes: Vec<_> =
        work.retry(CREATION_MAX, || wanted.iter().map(|it| host.find_complete(it)).collect())?;
    let ids = wanted.iter().map(|it| component(&it.id)).collect::<io::Result<Vec<_>>>()?;
    let manifest = host.create(MANIFESTS)?.join(ids.iter().min().unwrap_or(&RECORDS));
    let new_stage = |parent: Manifest| {
        let target = host.create(&format!("{SNAPSHOTS}/{}", uuid::Uuid::new_v4()));
        target.map(|target| Stage::new((host, work), volumes.clone(), target, parent))
    };
    let mut stage = new_stage(Manifest::read(&manifest))?;
    let (parent, mut lacks_parent) = (stage.parent.snapshot.clone(), false);
    // restic takes half a second to derive its key. No dump and no pause begins before it has opened the repository.
    let opened = concurrently(
        || {
            let Some(id) = &parent else { return repository.open() };
            lacks_parent = !repository.has_snapshot(id)?;
            if lacks_parent { Err(io::ErrorKind::NotFound.into()) } else { Ok(()) }
        },
        |watch| copy_ahead(&mut stage, !dumps.is_empty(), watch),
    );
    let copied_since = if lacks_parent {
        stage = new_stage(Manifest::default())?;
        None
    } else {
        opened?
    };
    record_host_paths(&stage.target, wanted)?;
    let taken = if let Some(since) = copied_since {
        stage.take(since, false)?
    } else {
        dump(&stage, dumps)?;
        take(&mut stage, &repository, &manifest)?
    };
    let delay_ms = taken.at.duration_since(began).as_millis() as u64;
    repository.tags.push(tag(DELAY_MS, delay_ms));
    work.say(format!("storing {}MB", changes::bytes(&stage.target)? >> 20));
    // After a failure, the next backup relies on nothing.
    let (stored, mut next) = store(&stage, (&repository, &ids), &taken)
        .inspect_err(|_| drop(work.check().and_then(|()| fs::remove_file(&manifest))))?;
    next.snapshot = Some(stored.id.clone());
    keep(host, &next, &manifest);
    if let Err(error) = stage.keep_skeletons(&taken) {
        tracing::warn!(%error, "cannot keep the placeholders for the next backup");
    }
    let is_on_own_disk = volumes.iter().any(|(_, data)| repository.shares_disk_with(data));
    Ok(Snapshot { delay_ms, is_on_own_disk, ..stored })
}

/// Does what needs neither the repository nor a pause. Returns the time from which changes count, if only the pause is left.
fn copy_ahead(stage: &mut Stage<'_>, has_dumps: bool, watch: Watch<'_>) -> io::Result<Option<i64>> {
    // The next flush is then short, and so is the period whose changes the pause must copy.
    stage.begin()?;
    if has_dumps || stage.has_reflinks()? {
        return Ok(None);
    }
    stage.record_sparse_files()?;
    let since = stage.begin()?;
    let need = stage.create_placeholders(since)?;
    if stage.host.check_space(need.bytes).is_err() {
        return Ok(None);
    }
    stage.copy_live(since, need.bytes, &mut || stage.work.check().and_then(|()| watch()))?;
    Ok(Some(since))
}

fn dump(stage: &Stage<'_>, dumps: &[(String, String)]) -> io::Result<()> {
    // A task that is starting or being killed is passed over.
    let is_running = |id: &str| {
        let data = stage.host.data.read();
        let mut tasks = data.state.tasks.iter();
        tasks.any(|(key, task)| key.task_id == id && task.state() == TaskState::TaskRunning)
    };
    for (prefix, command) in dumps {
        let is_own = |(_, task): &(String, Option<String>)| {
            task.as_ref().is_some_and(|it| it.starts_with(prefix) && is_running(it))
        };
        let Some((container, _)) = stage.containers().into_iter().find(is_own) else { continue };
        stage.work.say("running the dump command");
        let hook = Hook {
            command: ["/bin/sh", "-c", command].map(str::to_owned).into(),
            ..Hook::default()
        };
        let directory = stage.host.runtime_dir.join(container);
        let dumped = stage.work.wait(async {
            tokio::time::timeout(DUMP_TIMEOUT, hooks::run_in(&directory, &hook)).await?
        });
        dumped.map_err(|error| io::Error::other(format!("the dump has failed: {error}")))?;
    }
    Ok(())
}

fn record_host_paths(target: &Path, wanted: &[orders::Volume]) -> io::Result<()> {
    let records = target.join(RECORDS).join(HOST_PATHS);
    for (id, path) in wanted.iter().filter_map(|it| Some((&it.id, it.host_path.as_ref()?))) {
        fs::create_dir_all(&records)?;
        fs::write(records.join(id), path)?;
    }
    Ok(())
}

/// Fills the stage. If the files that its parent lacks do not fit, it first stores a base as the new parent.
fn take(stage: &mut Stage<'_>, repository: &Repository, manifest: &Path) -> io::Result<Taken> {
    stage.record_sparse_files()?;
    let (mut since, has_reflinks) = (stage.begin()?, stage.has_reflinks()?);
    if !has_reflinks {
        let mut need = stage.create_placeholders(since)?;
        if stage.host.check_space(need.bytes).is_err() {
            stage.host.check_space(need.unsettled_bytes)?;
            let base = store_base(stage, repository, since)?;
            keep(stage.host, &base, manifest);
            (since, stage.parent) = (stage.begin()?, base);
            need = stage.create_placeholders(since)?;
        }
        stage.copy_live(since, need.bytes, &mut || stage.work.check())?;
    }
    stage.take(since, has_reflinks)
}

/// Has restic read the running volumes, and returns the manifest of the files that have not changed meanwhile.
fn store_base(stage: &Stage<'_>, repository: &Repository, since: i64) -> io::Result<Manifest> {
    stage.work.say("storing the files that do not change");
    let mut before = Stamps::new();
    stage.scan_live(since, |it| before.extend(it.stamp.map(|stamp| (it.key, stamp))))?;
    let links = stage.host.create(&format!("{SNAPSHOTS}/{}", uuid::Uuid::new_v4()))?;
    let stored = link(&links, &stage.volumes)
        .and_then(|()| repository.backup_base(&links, BASE_LIST, &mut || stage.work.check()));
    stage.host.discard(&links);
    let mut base = Manifest::of_base(stored?)?;
    stage.scan_live(since, |it| {
        if it.stamp.is_some() && before.get(&it.key) == it.stamp.as_ref() {
            base.insert(&it);
        }
    })?;
    Ok(base)
}

/// Gives the volumes the paths that they have in a backup. restic follows a link only above the listed paths.
fn link(links: &Path, volumes: &[(Volume, PathBuf)]) -> io::Result<()> {
    let mut list = BufWriter::new(fs::File::create(links.join(BASE_LIST))?);
    for (volume, directory) in volumes {
        std::os::unix::fs::symlink(directory, links.join(&volume.id))?;
        for entry in fs::read_dir(directory)? {
            list.write_all(Path::new(&volume.id).join(entry?.file_name()).as_os_str().as_bytes())?;
            list.write_all(b"\0")?;
        }
    }
    list.flush()
}

/// Stores the stage, and returns its snapshot and its manifest.
fn store(
    stage: &Stage<'_>,
    (repository, ids): (&Repository, &[&str]),
    taken: &Taken,
) -> io::Result<(Snapshot, Manifest)> {
    let (next, expected) = stage.parent.prepare((&stage.target, ids), &taken.stamps)?;
    let names = [ids, &[RECORDS]].concat();
    // While a reflink exists, even an overwrite needs space, so the copy must not outlast that space.
    let mut watch = || stage.work.check().and_then(|()| stage.host.check_space(0));
    let parent = stage.parent.snapshot.as_deref();
    let (snapshot, new_files) =
        repository.backup(&stage.target, &names, (parent, taken.allocated_bytes), &mut watch)?;
    // restic reads the placeholders without an error if it cannot load a part of the parent.
    if parent.is_some() && new_files > expected {
        repository.mark_incomplete(&snapshot.id, &mut || stage.work.check())?;
        return Err(io::Error::other(
            "restic cannot read the previous backup; the next attempt reads all files",
        ));
    }
    Ok((snapshot, next))
}

/// Writes a manifest, and deletes those of volumes that the agent no longer has. Without it, the next backup reads all files.
fn keep(host: &Host, manifest: &Manifest, path: &Path) {
    if let Err(error) = manifest.write(path) {
        tracing::warn!(%error, "cannot record the files of a backup");
    }
    let volumes: Vec<_> =
        host.data.read().state.total.iter().filter_map(|it| Volume::of(it)).collect();
    for entry in fs::read_dir(host.path(MANIFESTS)).into_iter().flatten().flatten() {
        let age =
            entry.metadata().and_then(|it| it.modified()).ok().and_then(|it| it.elapsed().ok());
        let is_new = age.is_none_or(|it| it < DRAFT_AGE_MAX);
        if !is_new && volumes.iter().all(|it| entry.file_name() != it.id.as_str()) {
            let _ = fs::remove_file(entry.path());
        }
    }
}
