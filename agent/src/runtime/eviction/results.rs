//! Tells a slot's finished indexes from its running one, and records why the sandbox of a job's task was deleted.

use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use agent_model::sandbox_layout::{LATEST, executor_of};
use agent_sys::remove::remove_within;
use task_usage::{TOMBSTONE, is_job_task};

use crate::runtime::sandboxes::Sandbox;

/// Removes and returns the newest of a container's sandboxes. A slot has one for each index.
pub(super) fn take_newest(
    sandboxes: &mut Vec<Arc<Sandbox>>,
    is_known_old: impl Fn(&Sandbox) -> bool,
) -> Vec<Arc<Sandbox>> {
    if sandboxes.len() < 2 {
        return std::mem::take(sandboxes);
    }
    // Nothing changes the link, unlike the directories. One that is missing is about to be created, unless the slot has
    // renamed the sandbox for its next index.
    let created = |sandbox: &Sandbox| {
        let link = || sandbox.path.with_file_name(LATEST).symlink_metadata();
        (!is_known_old(sandbox) && sandbox.path.exists())
            .then(|| link().map_or((i64::MAX, 0), |link| (link.mtime(), link.mtime_nsec())))
    };
    let all: Vec<_> = sandboxes.drain(..).map(|sandbox| (created(&sandbox), sandbox)).collect();
    let newest = all.iter().filter_map(|(time, _)| *time).max();
    let (new, old): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|(time, _)| time.is_some() && *time == newest);
    sandboxes.extend(old.into_iter().map(|(_, sandbox)| sandbox));
    new.into_iter().map(|(_, sandbox)| sandbox).collect()
}

/// Returns whether a sandbox only records its own deletion.
pub(super) fn is_tombstone(sandbox: &Path) -> bool {
    sandbox.join(TOMBSTONE).symlink_metadata().is_ok()
}

/// Deletes a sandbox. One of a job is replaced by one with the cause, which `job fetch` and `job logs` show.
pub(super) fn delete(sandbox: &Path, cause: &str, timeout: Duration) -> io::Result<()> {
    let is_job = executor_of(sandbox).is_some_and(|(_, task)| is_job_task(task));
    if !is_job || is_tombstone(sandbox) {
        return remove_within(sandbox, timeout);
    }
    // A partly deleted sandbox must not pass for the results. On a full disk, this name may not fit.
    let (owner, draft) = (sandbox.symlink_metadata()?, sandbox.with_extension("deleted"));
    let moved = if fs::rename(sandbox, &draft).is_ok() { &draft } else { sandbox };
    remove_within(moved, timeout)?;
    fs::create_dir(&draft)?;
    fs::write(draft.join(TOMBSTONE), format!("the agent deleted this sandbox: {cause}\n"))?;
    fs::hard_link(draft.join(TOMBSTONE), draft.join("stderr"))?;
    for path in [&draft.join(TOMBSTONE), &draft] {
        chown(path, Some(owner.uid()), Some(owner.gid()))?;
    }
    fs::rename(draft, sandbox)
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use nix::fcntl::AT_FDCWD;
    use nix::sys::stat::{UtimensatFlags, utimensat};
    use nix::sys::time::TimeSpec;

    use super::*;

    fn create(work: &Path, task: &str, seconds: i64) -> PathBuf {
        let runs = work.join("slaves/a/frameworks/f/executors").join(task).join("runs");
        fs::create_dir_all(runs.join("c")).expect("created");
        fs::write(runs.join("c/result"), "1").expect("written");
        std::os::unix::fs::symlink("c", runs.join(LATEST)).expect("linked");
        let (time, flags) = (TimeSpec::new(seconds, 0), UtimensatFlags::NoFollowSymlink);
        utimensat(AT_FDCWD, &runs.join(LATEST), &time, &time, flags).expect("set");
        runs.join("c")
    }

    #[test]
    fn only_the_running_index_belongs_to_a_slot() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let [first, running, second] = [(7, 1), (8, 3), (9, 2)]
            .map(|(index, seconds)| create(work.path(), &format!("ct~1~0~a~1.{index}"), seconds));
        delete(&first, "a test", Duration::MAX).expect("deleted");
        let mut all = [&first, &running, &second].map(|it| Sandbox::new(it.clone())).to_vec();
        let paths = |all: &[Arc<Sandbox>]| all.iter().map(|it| it.path.clone()).collect::<Vec<_>>();
        assert_eq!(paths(&take_newest(&mut all, |_| false)), [running]);
        assert_eq!(paths(&all), [first, second]);
    }

    #[test]
    fn a_sandbox_is_not_the_running_one_under_its_former_name() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let running = create(work.path(), "ct~1~0~a~1.8", 1);
        let former = work.path().join("slaves/a/frameworks/f/executors/ct~1~0~a~1.7/runs/c");
        let mut all = vec![Sandbox::new(former), Sandbox::new(running.clone())];
        let newest = take_newest(&mut all, |_| false);
        assert_eq!(newest.iter().map(|it| it.path.clone()).collect::<Vec<_>>(), [running]);
    }

    #[test]
    fn deleted_results_leave_their_cause() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let [job, service] = ["ct~1~0~a~1.0", "a.instance-1"].map(|it| create(work.path(), it, 1));
        for sandbox in [&job, &service] {
            delete(sandbox, "a test", Duration::MAX).expect("deleted");
        }
        assert!(!service.exists() && !job.join("result").exists());
        let cause = fs::read_to_string(job.join(TOMBSTONE)).expect("read");
        assert_eq!(cause, "the agent deleted this sandbox: a test\n");
        delete(&job, "a test", Duration::MAX).expect("deleted");
        assert!(!job.exists());
    }
}
