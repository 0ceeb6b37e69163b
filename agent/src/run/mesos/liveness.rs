//! Detects a Mesos agent or executors that still use a work directory.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use agent_sys::process;
use nix::fcntl::{FcntlArg, fcntl};

/// Reports a running Mesos agent, which locks its resource provider registry.
pub(super) fn running_agent(meta: &Path) -> Option<String> {
    let is_locked = |agent: PathBuf| {
        let mut lock =
            libc::flock { l_type: libc::F_WRLCK as _, l_whence: 0, l_start: 0, l_len: 0, l_pid: 0 };
        File::open(agent.join("resource_provider_registry/LOCK"))
            .is_ok_and(|file| fcntl(&file, FcntlArg::F_GETLK(&mut lock)).is_ok())
            && i32::from(lock.l_type) != libc::F_UNLCK
    };
    let is_running = directories(meta.join("slaves")).any(is_locked);
    is_running.then(|| "the Mesos agent is still running: drain and stop it".to_owned())
}

/// Reports the checkpointed executors that are alive. Other executors exit with their agent.
pub(super) fn running_executors(meta: &Path) -> Vec<String> {
    let text = |path: &Path| fs::read_to_string(path).ok().map(|it| it.trim().to_owned());
    let boots = text(&meta.join("boot_id")).zip(text(Path::new("/proc/sys/kernel/random/boot_id")));
    if boots.is_some_and(|(before, now)| before != now) {
        return Vec::new();
    }
    let report = |run: PathBuf| {
        let pid = text(&run.join("pids/forked.pid"))?.parse().ok()?;
        process::stat(pid).filter(|stat| stat.state != 'Z')?;
        let executor = run.ancestors().nth(2)?.file_name()?.display();
        Some(format!("executor {executor} is still running (pid {pid}): drain the Mesos agent"))
    };
    directories(meta.join("slaves"))
        .flat_map(|agent| directories(agent.join("frameworks")))
        .flat_map(|framework| directories(framework.join("executors")))
        .flat_map(|executor| directories(executor.join("runs")))
        .filter(|run| !run.join("executor.sentinel").exists())
        .filter_map(report)
        .collect()
}

/// Lists subdirectories, without the `latest` links.
fn directories(parent: PathBuf) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(parent).into_iter().flatten().flatten();
    entries.filter(|it| it.file_type().is_ok_and(|kind| kind.is_dir())).map(|it| it.path())
}
