//! Garbage-collects the sandboxes of terminated containers by age, and sooner as the disk fills.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::io::ErrorKind::{NotADirectory, NotFound};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use agent_config::Config;
use agent_containers::containerizer::nested::remove_sandbox;
use agent_containers::containerizer::{Containerizer, nested_isolated};
use agent_core::state::Executor;
use agent_model::container_id;
use agent_model::error_text::error_chain;
use agent_model::sandbox_layout::{self, LATEST, STANDALONE};
use agent_shim::runtime_directory::RuntimeDirectory;
use agent_sys::file;
use agent_sys::remove::remove_within;
use nix::sys::statvfs::statvfs;
use tokio::time::sleep;

use super::event_loop::SharedData;

/// How long one sandbox may keep others waiting. The next look goes on with it.
const REMOVAL_LIMIT: Duration = Duration::from_secs(10);

/// What became of sandboxes, for metrics.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    /// Those of ended containers that are not old enough to go.
    pub(crate) pending: AtomicU64,
    pub(crate) succeeded: AtomicU64,
    pub(crate) failed: AtomicU64,
}

/// Looks at the disk from time to time, for as long as the agent runs.
pub(crate) async fn run(config: &Config, known: SharedData, counts: Arc<Counts>) {
    let with_clients = config.gc.gc_non_executor_container_sandboxes;
    loop {
        sleep(config.gc.disk_watch_interval).await;
        let usage = disk_usage(&config.work_dir);
        let age = allowed_age(config.gc.gc_delay, config.gc.gc_disk_headroom, usage);
        let (work_dir, runtime_dir) = (config.work_dir.clone(), config.runtime_dir());
        let (counts, known) = (Arc::clone(&counts), known.clone());
        let look = move || {
            let nested = if with_clients { nested(&known) } else { Vec::new() };
            let mut count = collect_nested(&runtime_dir, nested, age, &counts);
            if with_clients {
                count += collect_of_groups(&work_dir, &known, age, &counts);
            }
            Ok(count + collect(&work_dir, || used(&known, with_clients), age, &counts)?)
        };
        match tokio::task::spawn_blocking(look).await {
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

/// Removes the images that no container needs, each time that too little of the disk is free, if the flags ask for it.
pub(crate) async fn prune_images(config: &Config, containerizer: Arc<dyn Containerizer>) {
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

/// How old the sandbox of an ended container may grow.
pub(crate) fn allowed_age(delay: Duration, headroom: f64, usage: f64) -> Duration {
    delay.mul_f64((1.0 - headroom - usage).max(0.0))
}

/// Share of the disk that is used, of its bytes or of the files that it can hold; none if the disk does not say.
pub(crate) fn disk_usage(directory: &Path) -> f64 {
    let Ok(disk) = statvfs(directory) else { return 0.0 };
    let used = |free: u64, all: u64| if all > 0 { 1.0 - free as f64 / all as f64 } else { 0.0 };
    let bytes = used(disk.blocks_available(), disk.blocks());
    bytes.max(used(disk.files_available(), disk.files()))
}

/// The containers of executors that have not ended, even if nothing of them runs yet, and those that clients have not
/// removed, unless they go `with_clients` that forget them.
fn used(known: &SharedData, with_clients: bool) -> BTreeSet<String> {
    let known = known.read();
    let executors = known.state.executors.values().filter(|executor| !executor.has_ended);
    let executors = executors.map(|executor| &executor.container_id);
    let guests = known.state.guests.iter();
    let guests = guests.filter(|(_, guest)| !with_clients || guest.end.is_none());
    executors.chain(guests.map(|(id, _)| id)).cloned().collect()
}

/// The containers with sandboxes that clients launched in others, and whether each has ended.
fn nested(known: &SharedData) -> Vec<(String, bool)> {
    let known = known.read();
    let guests = known.state.guests.iter().filter(|(_, guest)| !guest.is_session);
    let guests = guests.filter(|(id, _)| container_id::parent(id).is_some());
    guests.map(|(id, guest)| (id.clone(), guest.end.is_some())).collect()
}

/// Removes the old ones of sandboxes that lie in others' and of which the container has ended; how many. Who lives there
/// may have put links in their place: none is followed.
fn collect_nested(
    runtime_dir: &Path,
    nested: Vec<(String, bool)>,
    age: Duration,
    counts: &Counts,
) -> u64 {
    let mut count = 0;
    let spec_of = |id: &str| RuntimeDirectory(runtime_dir.join(id)).read_spec().ok();
    for (id, has_ended) in nested {
        let host = container_id::parent(&id).and_then(spec_of);
        let inside = host.map(|host| sandbox_layout::nested(&host.directory, &id));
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

/// The same for those of tasks that have ended while their default executor goes on, with the links to them.
fn collect_of_groups(work_dir: &Path, known: &SharedData, age: Duration, counts: &Counts) -> u64 {
    let executors: Vec<_> = {
        let state = &known.read().state;
        let running = state.executors.iter().filter(|(_, it)| it.is_default() && !it.has_ended);
        let place = |key, id| sandbox_layout::path(work_dir, state.agent_id(), key, id);
        running
            .map(|(key, it)| (key.clone(), it.container_id.clone(), place(key, &it.container_id)))
            .collect()
    };
    let mut count = 0;
    for (key, id, whole) in executors {
        let open = |name| file::open(&whole.join(name));
        let (Ok(containers), Ok(tasks)) = (open("containers"), open("tasks")) else { continue };
        let sandboxes = entries(&file::proc_fd_path(&containers)).unwrap_or_default();
        // Asked last: a container is known before it has a sandbox.
        let running = known.read().state.executors.get(&key).map(Executor::running_containers);
        let running: BTreeSet<_> = running.into_iter().flatten().collect();
        let runs = |id: String| {
            running.contains(&id)
                || known.read().state.guests.get(&id).is_some_and(|it| it.end.is_none())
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

/// The age of one that has none begins now.
fn is_old(sandbox: &Path, age: Duration) -> bool {
    let old = age_of(sandbox);
    if old.is_none() {
        touch(sandbox);
    }
    old.is_some_and(|old| old >= age)
}

/// Whether all of it is gone. What is left is as old as before.
fn remove_old(sandbox: &Path, counts: &Counts) -> bool {
    let Err(error) = remove_within(sandbox, REMOVAL_LIMIT) else { return true };
    set_modified(sandbox, UNIX_EPOCH);
    tracing::warn!(sandbox = %sandbox.display(), %error, "cannot remove sandbox");
    counts.failed.fetch_add(1, Ordering::Relaxed);
    false
}

/// Removes sandboxes older than `age` that are not `used`; how many. One that cannot be removed is tried again at the
/// next look.
fn collect(
    work_dir: &Path,
    used: impl Fn() -> BTreeSet<String>,
    age: Duration,
    counts: &Counts,
) -> io::Result<u64> {
    let (mut pending, mut count) = (0, 0);
    // slaves/<agent>/frameworks/<framework>/executors/<executor>/runs/<container>
    let runs = ["slaves", "*", "frameworks", "*", "executors", "*", "runs"];
    let mut found = descend(work_dir, &runs)?;
    found.push(work_dir.join(STANDALONE));
    let found = found.into_iter().map(|runs| Ok((entries(&runs)?, runs)));
    let found = found.collect::<io::Result<Vec<_>>>()?;
    // Asked last: a container is known before it has a sandbox.
    let at_first = used();
    for (sandboxes, runs) in found {
        // Only clients use an id twice, or choose it.
        let is_clients = runs.ends_with(STANDALONE);
        let is_back = |id: &str| is_clients && used().contains(id);
        for sandbox in sandboxes {
            let name = sandbox.file_name().unwrap_or_default().to_string_lossy();
            if name == LATEST && !is_clients {
                continue;
            }
            if at_first.contains(&*name) {
                touch(&sandbox);
            } else if !is_old(&sandbox, age) {
                pending += 1;
            } else if !is_back(&name) {
                count += u64::from(remove_old(&sandbox, counts));
            }
        }
        remove_if_empty(&runs);
    }
    counts.pending.store(pending, Ordering::Relaxed);
    counts.succeeded.fetch_add(count, Ordering::Relaxed);
    Ok(count)
}

/// Directories below `root` along a path in which `*` stands for every name.
fn descend(root: &Path, path: &[&str]) -> io::Result<Vec<PathBuf>> {
    let mut level = vec![root.to_owned()];
    for part in path {
        let mut next = Vec::new();
        for directory in level {
            if *part == "*" {
                next.extend(entries(&directory)?);
            } else {
                next.push(directory.join(part));
            }
        }
        level = next;
    }
    Ok(level)
}

fn entries(directory: &Path) -> io::Result<Vec<PathBuf>> {
    match fs::read_dir(directory) {
        Ok(entries) => entries.map(|entry| entry.map(|entry| entry.path())).collect(),
        // Somebody may have left a file there.
        Err(error) if [NotFound, NotADirectory].contains(&error.kind()) => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

/// The age of a sandbox begins when its container ends, however long that has been silent. What cannot be touched only goes
/// sooner.
fn touch(sandbox: &Path) {
    set_modified(sandbox, SystemTime::now());
}

/// Nothing is opened but a directory: a pipe would be waited for.
fn set_modified(sandbox: &Path, time: SystemTime) {
    let opened =
        File::options().read(true).custom_flags(libc::O_DIRECTORY | libc::O_NOFOLLOW).open(sandbox);
    let _ = opened.and_then(|it| it.set_modified(time));
}

/// Age of the last change in a sandbox's own directory or of its output. What a task has dated later than today does not
/// count.
fn age_of(sandbox: &Path) -> Option<Duration> {
    let files = [sandbox.to_owned(), sandbox.join("stdout"), sandbox.join("stderr")];
    let changed = files.iter().filter_map(|file| file.symlink_metadata().ok()?.modified().ok());
    let now = SystemTime::now();
    changed.filter_map(|changed| now.duration_since(changed).ok()).min()
}

/// An executor without any sandbox left needs no directories. One that gets a sandbox just now
/// keeps them, since only empty ones can be removed.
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

    /// semantics 275
    #[test]
    fn a_full_disk_shortens_the_age() {
        let week = Duration::from_secs(7 * 86_400);
        assert_eq!(allowed_age(week, 0.1, 0.0), week.mul_f64(0.9));
        assert_eq!(allowed_age(week, 0.1, 0.9), Duration::ZERO);
        assert_eq!(allowed_age(week, 0.1, 1.0), Duration::ZERO);
    }

    #[test]
    fn a_standalone_container_that_is_launched_again_meanwhile_keeps_its_sandbox() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let own = sandbox_layout::standalone(work.path(), "again");
        fs::create_dir_all(&own).expect("made");
        set_modified(&own, UNIX_EPOCH);
        let is_back = std::cell::Cell::new(false);
        let used = || is_back.replace(true).then(|| "again".to_owned()).into_iter().collect();
        collect(work.path(), used, Duration::ZERO, &Counts::default()).expect("collected");
        assert!(own.exists());
    }

    /// gaps 73
    #[test]
    fn sandboxes_in_others_go_when_their_containers_are_over() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let work = work.path().canonicalize().expect("a path");
        let hour = Duration::from_secs(3600);
        let outside = work.join("outside");
        fs::create_dir(&outside).expect("made");
        for own in ["ended", "runs", "moved"] {
            let directory = work.join("host/containers").join(own);
            fs::create_dir_all(&directory).expect("made");
            File::open(&directory)
                .expect("opened")
                .set_modified(SystemTime::now() - hour)
                .expect("aged");
        }
        // Nothing else is known of those that have ended.
        fs::create_dir_all(work.join("run/host")).expect("made");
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
    fn only_old_sandboxes_of_ended_containers_go() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let runs = work.path().join("slaves/a/frameworks/f/executors/e/runs");
        let hour = Duration::from_secs(3600);
        let standalone = work.path().join(STANDALONE).join(LATEST);
        for sandbox in [runs.join("ended"), runs.join("silent"), standalone.clone()] {
            fs::create_dir_all(&sandbox).expect("made");
            let sandbox = File::open(sandbox).expect("opened");
            sandbox.set_modified(SystemTime::now() - 2 * hour).expect("aged");
        }
        fs::write(work.path().join("slaves/notes.txt"), "").expect("written");
        std::os::unix::fs::symlink("silent", runs.join(LATEST)).expect("linked");
        let counts = Counts::default();
        let collect = |used: &[&str], age| {
            let used = || used.iter().map(|name| (*name).to_owned()).collect();
            let count = collect(work.path(), used, age, &counts).expect("collected");
            (count, counts.pending.load(Ordering::Relaxed))
        };
        assert_eq!(collect(&["silent"], 3 * hour), (0, 2), "two are over, and too young to go");
        assert_eq!(collect(&["silent"], hour), (2, 0));
        assert!(!standalone.exists());
        assert_eq!(collect(&[], hour), (0, 1), "it has only just ended");
        assert_eq!(collect(&[], Duration::ZERO), (1, 0));
        assert!(!runs.exists(), "nothing is left of the executor");
        assert_eq!(counts.succeeded.load(Ordering::Relaxed), 3);
        assert_eq!(counts.failed.load(Ordering::Relaxed), 0);
    }
}
