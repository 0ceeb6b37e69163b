//! Garbage-collects the sandboxes of terminated containers by age, and sooner as the disk fills.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use agent_config::Flags;
use agent_containers::containerizer::nested::remove_sandbox;
use agent_containers::containerizer::{Containerizer, nested_isolated};
use agent_core::state::Executor;
use agent_model::container_id;
use agent_model::error_text::error_chain;
use agent_model::sandbox_layout::{self, ARCHIVE_RECORDS, LATEST, STANDALONE};
use agent_shim::runtime_directory::RuntimeDirectory;
use agent_sys::file;
use agent_sys::remove::remove_within;
use nix::sys::statvfs::statvfs;
use task_usage::is_job_task;
use tokio::time::sleep;

use super::event_loop::SharedData;
use super::sandboxes::{Sandbox, Sandboxes, entries};

/// Time limit for removing one sandbox. The next scan continues the removal.
const REMOVAL_LIMIT: Duration = Duration::from_secs(10);

/// Counters for the `gc/` metrics.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    /// Sandboxes of terminated containers that are not old enough to remove.
    pub(crate) pending: AtomicU64,
    pub(crate) succeeded: AtomicU64,
    pub(crate) failed: AtomicU64,
}

/// Scans for old sandboxes periodically. Never returns.
pub(crate) async fn run(
    config: &Flags,
    data: SharedData,
    sandboxes: Sandboxes,
    counts: Arc<Counts>,
) {
    let with_clients = config.gc.gc_non_executor_container_sandboxes;
    loop {
        sleep(config.gc.disk_watch_interval).await;
        let usage = disk_usage(&config.work_dir);
        let age = allowed_age(config.gc.gc_delay, config.gc.gc_disk_headroom, usage);
        // Eviction frees the disk then, and spares results.
        let results_age = if config.eviction.is_enabled() { config.gc.gc_delay } else { age };
        let (work_dir, runtime_dir) = (config.work_dir.clone(), config.runtime_dir());
        let (counts, data, sandboxes) = (Arc::clone(&counts), data.clone(), sandboxes.clone());
        let scan = move || {
            let nested = if with_clients { nested(&data) } else { Vec::new() };
            let mut count = collect_nested(&runtime_dir, nested, age, &counts);
            if with_clients {
                count += collect_of_groups(&work_dir, &data, age, &counts);
            }
            Ok(count
                + collect(&sandboxes, || used(&data, with_clients), (age, results_age), &counts)?)
        };
        match tokio::task::spawn_blocking(scan).await {
            Ok(Ok(0)) => {}
            Ok(Ok(count)) => tracing::info!(count, "removed old sandboxes"),
            Ok(Err(error)) => {
                let error: io::Error = error;
                tracing::warn!(%error, "cannot remove old sandboxes");
            }
            Err(error) => tracing::error!(%error, "sandbox garbage collection panicked"),
        }
    }
}

/// Removes unused images whenever too little of the disk is free, if `--image-gc-config` is set.
pub(crate) async fn prune_images(config: &Flags, containerizer: Arc<dyn Containerizer>) {
    let Some(gc) = &config.images.image_gc_config else { return std::future::pending().await };
    loop {
        sleep(gc.watch_interval).await;
        if 1.0 - disk_usage(&config.work_dir) >= gc.headroom {
            continue;
        }
        match containerizer.prune_images(Vec::new()).await {
            Ok(()) => tracing::info!("removed unused images"),
            Err(error) => {
                tracing::warn!(error = error_chain(&error), "cannot remove images");
            }
        }
    }
}

/// Returns the maximum age of a terminated container's sandbox.
pub(crate) fn allowed_age(delay: Duration, headroom: f64, usage: f64) -> Duration {
    delay.mul_f64((1.0 - headroom - usage).max(0.0))
}

/// Returns the used fraction of the disk's bytes or inodes, whichever is higher, or 0 if it is unknown.
pub(crate) fn disk_usage(directory: &Path) -> f64 {
    let Ok(disk) = statvfs(directory) else { return 0.0 };
    let used = |free: u64, all: u64| if all > 0 { 1.0 - free as f64 / all as f64 } else { 0.0 };
    let bytes = used(disk.blocks_available(), disk.blocks());
    bytes.max(used(disk.files_available(), disk.files()))
}

/// Returns the containers whose sandboxes are in use: active executors, even before they start, and client containers
/// that have not been removed. With `with_clients`, terminated client containers do not count.
fn used(data: &SharedData, with_clients: bool) -> BTreeSet<String> {
    let data = data.read();
    let executors = data.state.executors.values().filter(|executor| !executor.has_ended);
    let executors = executors.map(|executor| &executor.container_id);
    let client_containers = data.state.client_containers.iter();
    let client_containers =
        client_containers.filter(|(_, client)| !with_clients || client.end.is_none());
    executors.chain(client_containers.map(|(id, _)| id)).cloned().collect()
}

/// Returns the nested client containers that have sandboxes, and whether each has terminated.
fn nested(data: &SharedData) -> Vec<(String, bool)> {
    let data = data.read();
    let client_containers =
        data.state.client_containers.iter().filter(|(_, client)| !client.is_session);
    let client_containers = client_containers.filter(|(id, _)| container_id::parent(id).is_some());
    client_containers.map(|(id, client)| (id.clone(), client.end.is_some())).collect()
}

/// Removes the old sandboxes of terminated nested containers and returns their number. The parent container may have
/// replaced them with symlinks, which are not followed.
fn collect_nested(
    runtime_dir: &Path,
    nested: Vec<(String, bool)>,
    age: Duration,
    counts: &Counts,
) -> u64 {
    let mut count = 0;
    let spec_of = |id: &str| RuntimeDirectory(runtime_dir.join(id)).read_spec().ok();
    for (id, has_ended) in nested {
        let parent = container_id::parent(&id).and_then(spec_of);
        let inside = parent.map(|parent| sandbox_layout::nested(&parent.directory, &id));
        let own = nested_isolated::place(&id, spec_of).filter(|own| own.is_dir());
        let Some(sandbox) = own.or(inside) else { continue };
        let Ok(opened) = file::open(&sandbox) else { continue };
        let place = file::proc_fd_path(&opened).join(".");
        if !has_ended {
            touch(&place);
        } else if is_old(&place, age) {
            match remove_sandbox(&sandbox) {
                Ok(()) => count += 1,
                Err(error) => {
                    tracing::warn!(sandbox = %sandbox.display(), %error, "cannot remove sandbox");
                    counts.failed.fetch_add(1, Ordering::Relaxed);
                }
            }
        }
    }
    counts.succeeded.fetch_add(count, Ordering::Relaxed);
    count
}

/// Removes the old sandboxes of terminated tasks under a running default executor, and the symlinks to them.
fn collect_of_groups(work_dir: &Path, data: &SharedData, age: Duration, counts: &Counts) -> u64 {
    let executors: Vec<_> = {
        let state = &data.read().state;
        let running = state.executors.iter().filter(|(_, it)| it.is_default() && !it.has_ended);
        let place = |key, id| sandbox_layout::path(work_dir, state.agent_id(), key, id);
        running
            .map(|(key, it)| (key.clone(), it.container_id.clone(), place(key, &it.container_id)))
            .collect()
    };
    let mut count = 0;
    for (key, id, executor_sandbox) in executors {
        let open = |name| file::open(&executor_sandbox.join(name));
        let (Ok(containers), Ok(tasks)) = (open("containers"), open("tasks")) else { continue };
        let sandboxes = entries(&file::proc_fd_path(&containers)).unwrap_or_default();
        // Read after the listing, since a container is in the state before it has a sandbox.
        let running = data.read().state.executors.get(&key).map(Executor::running_containers);
        let running: BTreeSet<_> = running.into_iter().flatten().collect();
        let runs = |id: String| {
            running.contains(&id)
                || data.read().state.client_containers.get(&id).is_some_and(|it| it.end.is_none())
        };
        for sandbox in sandboxes {
            let name = sandbox.file_name().unwrap_or_default().to_string_lossy();
            if runs(format!("{id}.{name}")) {
                touch(&sandbox);
            } else if is_old(&sandbox, age) {
                count += u64::from(remove_old(&sandbox, counts));
            }
        }
        let links = entries(&file::proc_fd_path(&tasks)).unwrap_or_default();
        for link in links.iter().filter(|link| !link.exists()) {
            let _ = fs::remove_file(link);
        }
    }
    counts.succeeded.fetch_add(count, Ordering::Relaxed);
    count
}

/// Returns whether a sandbox has reached the age. One without a valid timestamp starts aging now.
fn is_old(sandbox: &Path, age: Duration) -> bool {
    let old = age_of(sandbox);
    if old.is_none() {
        touch(sandbox);
    }
    old.is_some_and(|old| old >= age)
}

/// Returns whether a listed sandbox has reached the age. Only one that has by its last known change is read again.
fn has_expired(sandbox: &Sandbox, age: Duration) -> bool {
    let mut changed_at = sandbox.changed_at();
    if changed_at.and_then(|time| time.elapsed().ok()).is_some_and(|old| old < age) {
        return false;
    }
    let old = age_of(&sandbox.path);
    if old.is_none() && sandbox.verify() {
        touch(&sandbox.path);
    }
    *changed_at = old.and_then(|old| SystemTime::now().checked_sub(old));
    old.is_some_and(|old| old >= age)
}

/// Removes a sandbox and returns whether that succeeded. A remainder stays old.
fn remove_old(sandbox: &Path, counts: &Counts) -> bool {
    let Err(error) = remove_within(sandbox, REMOVAL_LIMIT) else { return true };
    set_modified(sandbox, UNIX_EPOCH);
    tracing::warn!(sandbox = %sandbox.display(), %error, "cannot remove sandbox");
    counts.failed.fetch_add(1, Ordering::Relaxed);
    false
}

/// Removes the sandboxes that are not `used` and older than `age`, or `results_age` for a job's, and returns their
/// number. A failed removal is retried in the next scan.
fn collect(
    sandboxes: &Sandboxes,
    used: impl Fn() -> BTreeSet<String>,
    (age, results_age): (Duration, Duration),
    counts: &Counts,
) -> io::Result<u64> {
    let (mut pending, mut count) = (0, 0);
    let listing = sandboxes.list()?;
    // Read after the listing, since a container is in the state before it has a sandbox.
    let at_first = used();
    for sandbox in &listing.sandboxes {
        let (Some(runs), Some(name)) = (sandbox.path.parent(), sandbox.path.file_name()) else {
            continue;
        };
        let name = name.to_string_lossy();
        // Only clients choose and reuse ids.
        let is_relaunched = || runs.ends_with(STANDALONE) && used().contains(&*name);
        let is_job = sandbox_layout::executor_of(runs).is_some_and(|(_, id)| is_job_task(id));
        if at_first.contains(&*name) {
            touch(&sandbox.path);
        } else if !has_expired(sandbox, if is_job { results_age } else { age }) {
            pending += u64::from(sandbox.is_present());
        } else if !is_relaunched() {
            count += u64::from(sandbox.delete(|path| remove_old(path, counts)) == Some(true));
            remove_if_empty(runs);
        }
    }
    for runs in &listing.vacant {
        remove_if_empty(runs);
    }
    counts.pending.store(pending, Ordering::Relaxed);
    counts.succeeded.fetch_add(count, Ordering::Relaxed);
    Ok(count)
}

/// Refreshes a running container's sandbox, so that its age counts from the termination. On failure it is only removed
/// sooner.
fn touch(sandbox: &Path) {
    set_modified(sandbox, SystemTime::now());
}

/// Sets a directory's modification time. Other file types are not opened, since a FIFO would block.
fn set_modified(sandbox: &Path, time: SystemTime) {
    let opened =
        File::options().read(true).custom_flags(libc::O_DIRECTORY | libc::O_NOFOLLOW).open(sandbox);
    let _ = opened.and_then(|it| it.set_modified(time));
}

/// Returns the time since the last change to a sandbox directory or its output files. Future timestamps are ignored.
fn age_of(sandbox: &Path) -> Option<Duration> {
    let outputs = ["stdout", "stderr", ARCHIVE_RECORDS].map(|name| sandbox.join(name));
    let files = outputs.into_iter().chain([sandbox.to_owned()]);
    let changed = files.filter_map(|file| file.symlink_metadata().ok()?.modified().ok());
    let now = SystemTime::now();
    changed.filter_map(|changed| now.duration_since(changed).ok()).min()
}

/// Removes the directories of an executor that has no sandbox left. This cannot race with a launch, since only empty
/// directories can be removed.
fn remove_if_empty(runs: &Path) {
    let latest = runs.join(LATEST);
    if entries(runs).is_ok_and(|left| left == [latest.clone()]) {
        let _ = fs::remove_file(latest).and_then(|()| fs::remove_dir(runs));
        let _ = runs.parent().map(fs::remove_dir);
    }
}

#[cfg(test)]
mod tests {
    use agent_shim::container::spec::Spec;

    use super::*;

    fn sandboxes_in(work_dir: &Path) -> Sandboxes {
        Sandboxes::new(work_dir, SharedData::default())
    }

    #[test]
    fn a_sandbox_is_read_again_only_when_it_is_due() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let (sandbox, hour) = (Sandbox::new(work.path().to_owned()), Duration::from_secs(3600));
        set_modified(work.path(), SystemTime::now() - 2 * hour);
        assert!(!has_expired(&sandbox, 3 * hour));
        set_modified(work.path(), UNIX_EPOCH);
        assert!(!has_expired(&sandbox, 3 * hour), "it was not read");
        touch(work.path());
        assert!(!has_expired(&sandbox, hour), "it has changed since");
        assert!(has_expired(&sandbox, Duration::ZERO));
    }

    #[test]
    fn a_full_disk_shortens_the_age() {
        let week = Duration::from_hours(168);
        assert_eq!(allowed_age(week, 0.1, 0.0), week.mul_f64(0.9));
        assert_eq!(allowed_age(week, 0.1, 0.9), Duration::ZERO);
        assert_eq!(allowed_age(week, 0.1, 1.0), Duration::ZERO);
    }

    #[test]
    fn results_have_their_own_age() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let sandboxes = ["ct~1~0~a~1.0", "a.instance-1"]
            .map(|id| work.path().join(format!("slaves/a/frameworks/f/executors/{id}/runs/c")));
        for sandbox in &sandboxes {
            fs::create_dir_all(sandbox).expect("created");
            set_modified(sandbox, UNIX_EPOCH);
        }
        let ages = (Duration::ZERO, Duration::MAX);
        collect(&sandboxes_in(work.path()), BTreeSet::new, ages, &Counts::default())
            .expect("collected");
        assert_eq!(sandboxes.map(|sandbox| sandbox.exists()), [true, false]);
    }

    #[test]
    fn relaunched_standalone_container_keeps_its_sandbox() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let own = sandbox_layout::standalone(work.path(), "again");
        fs::create_dir_all(&own).expect("created");
        set_modified(&own, UNIX_EPOCH);
        let is_relaunched = std::cell::Cell::new(false);
        let used = || is_relaunched.replace(true).then(|| "again".to_owned()).into_iter().collect();
        collect(&sandboxes_in(work.path()), used, Default::default(), &Counts::default())
            .expect("collected");
        assert!(own.exists());
    }

    #[test]
    fn nested_sandboxes_are_removed_after_termination() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let work = work.path().canonicalize().expect("a path");
        let hour = Duration::from_secs(3600);
        let outside = work.join("outside");
        fs::create_dir(&outside).expect("created");
        for own in ["ended", "runs", "moved"] {
            let directory = work.join("host/containers").join(own);
            fs::create_dir_all(&directory).expect("created");
            File::open(&directory)
                .expect("opened")
                .set_modified(SystemTime::now() - hour)
                .expect("aged");
        }
        // Terminated nested containers have no spec of their own.
        fs::create_dir_all(work.join("run/host")).expect("created");
        let spec = Spec { directory: work.join("host"), ..Spec::default() };
        RuntimeDirectory(work.join("run/host")).write_spec(&spec).expect("written");
        let left = || entries(&work.join("host/containers")).expect("listed").len();
        let all = |moved| [("ended", true), ("runs", false), ("moved", moved)];
        let collect = |all: [(&str, bool); 3]| {
            let all = all.map(|(own, has_ended)| (format!("host.{own}"), has_ended)).to_vec();
            collect_nested(&work.join("run"), all, hour, &Counts::default())
        };
        assert_eq!((collect(all(false)), left()), (1, 2));
        assert_eq!((collect(all(true)), left()), (0, 2), "it ran until now");
        fs::remove_dir(work.join("host/containers/moved")).expect("removed");
        std::os::unix::fs::symlink(&outside, work.join("host/containers/moved")).expect("a link");
        File::open(&outside).expect("opened").set_modified(SystemTime::now() - hour).expect("aged");
        assert_eq!(collect(all(true)), 0);
        assert!(outside.exists());
    }

    #[test]
    fn only_old_sandboxes_of_terminated_containers_are_removed() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let runs = work.path().join("slaves/a/frameworks/f/executors/e/runs");
        let hour = Duration::from_secs(3600);
        let standalone = work.path().join(STANDALONE).join(LATEST);
        for sandbox in [runs.join("ended"), runs.join("silent"), standalone.clone()] {
            fs::create_dir_all(&sandbox).expect("created");
            let sandbox = File::open(sandbox).expect("opened");
            sandbox.set_modified(SystemTime::now() - 2 * hour).expect("aged");
        }
        fs::write(work.path().join("slaves/notes.txt"), "").expect("written");
        std::os::unix::fs::symlink("silent", runs.join(LATEST)).expect("linked");
        let (sandboxes, counts) = (sandboxes_in(work.path()), Counts::default());
        let collect = |used: &[&str], age| {
            let used = || used.iter().map(|name| (*name).to_owned()).collect();
            let count = collect(&sandboxes, used, (age, age), &counts).expect("collected");
            (count, counts.pending.load(Ordering::Relaxed))
        };
        assert_eq!(collect(&["silent"], 3 * hour), (0, 2), "two are terminated but too young");
        assert_eq!(collect(&["silent"], hour), (2, 0));
        assert!(!standalone.exists());
        assert_eq!(collect(&[], hour), (0, 1), "it has only just ended");
        assert_eq!(collect(&[], Duration::ZERO), (1, 0));
        assert!(!runs.exists(), "nothing is left of the executor");
        assert_eq!(counts.succeeded.load(Ordering::Relaxed), 3);
        assert_eq!(counts.failed.load(Ordering::Relaxed), 0);
    }
}
