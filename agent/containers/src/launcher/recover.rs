//! Classifies containers after an agent restart as running, terminated, never started or unknown.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::Path;

use agent_model::container_id;
use agent_model::exit::{Exit, KillReason};
use agent_model::launch::{Process, RecoveredContainer};
use agent_shim::memory_directory;
use agent_shim::runtime_directory::RuntimeDirectory;
use agent_sys::kernel::is_shortage;
use agent_sys::process::ProcessExt;
use agent_sys::remove::remove;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::shim::kill_orphans;

/// Classifies one container. Afterwards, a delayed shim can no longer start it.
pub fn recover(directory: &RuntimeDirectory, is_same_boot: bool) -> io::Result<RecoveredContainer> {
    if !is_same_boot {
        let why = "The host rebooted, or the agent's runtime directory changed";
        let failure = Some(why.to_owned());
        let lost = Exit { failure, killed: Some(KillReason::Reboot), ..Exit::default() };
        // An exit status that was persisted before the reboot is still valid.
        return Ok(RecoveredContainer::Gone(directory.exit().ok().flatten().unwrap_or(lost)));
    }
    match claim_or_adopt(directory) {
        // The container is unclaimed, which a full disk does not hide. Without its directory no shim can claim it.
        Err(error)
            if error.kind() == io::ErrorKind::StorageFull && remove(&directory.0).is_ok() =>
        {
            Ok(RecoveredContainer::NeverRan)
        }
        Err(error) if !is_shortage(&error) => {
            let failure = format!("Cannot read the container's runtime state: {error}");
            tracing::warn!(directory = %directory.0.display(), failure, "cannot isolate container; killing it");
            kill_container(directory);
            Ok(RecoveredContainer::Gone(Exit { failure: Some(failure), ..Exit::default() }))
        }
        result => result,
    }
}

fn claim_or_adopt(directory: &RuntimeDirectory) -> io::Result<RecoveredContainer> {
    if directory.0.is_dir() {
        let agent = Process::find(std::process::id() as i32)
            .ok_or_else(|| io::Error::other("cannot find this process in /proc"))?;
        // A stopped shim may still hold the claim's lock.
        let is_claimed = directory.has_claim() || !directory.claim(&agent, true)?;
        // A previous agent may have claimed it and died before recording that.
        if is_claimed && directory.claimant()?.is_some() {
            return Ok(RecoveredContainer::Adopted { process: directory.started()? });
        }
    }
    Ok(RecoveredContainer::NeverRan)
}

/// Kills and removes the containers that are in the runtime directory but not in `known`.
pub fn remove_unknown(runtime_dir: &Path, known: &BTreeSet<String>) -> io::Result<()> {
    let entries = match fs::read_dir(runtime_dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let is_known = entry.file_name().to_str().is_some_and(|name| {
            known.contains(name) || name == agent_model::layout::CONFINED_SOCKETS
        });
        if is_known || !entry.file_type()?.is_dir() {
            continue;
        }
        let directory = RuntimeDirectory(entry.path());
        // Clients choose their own ids, so a control FIFO also identifies a container.
        let has_our_name = entry.file_name().to_str().is_some_and(container_id::is_one);
        if !has_our_name && !directory.control().exists() {
            tracing::warn!(directory = %entry.path().display(), "ignoring runtime directory entry that is not a container");
            continue;
        }
        tracing::warn!(directory = %entry.path().display(), "removing unknown container");
        kill_container(&directory);
        if let Err(error) = memory_directory::remove(&directory.0).and(remove(&directory.0)) {
            // Not fatal, since the directory conflicts with nothing.
            let directory = directory.0.display();
            tracing::warn!(%directory, %error, "cannot clean up unknown container");
        }
    }
    Ok(())
}

fn kill_container(directory: &RuntimeDirectory) {
    if let Some(shim) = directory.live_shim()
        && shim.pid != std::process::id() as i32
    {
        // The init process dies with its shim; the rest of its session is killed below.
        let _ = kill(Pid::from_raw(shim.pid), Signal::SIGKILL);
    }
    kill_orphans(directory);
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    fn directory() -> (tempfile::TempDir, RuntimeDirectory) {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let directory = RuntimeDirectory(temporary.path().join("c"));
        (temporary, directory)
    }

    #[test]
    fn a_container_that_no_shim_claimed_never_ran_and_never_will() {
        let (_temporary, directory) = directory();
        assert_eq!(recover(&directory, true).expect("inspected"), RecoveredContainer::NeverRan);
        fs::create_dir(&directory.0).expect("created");
        assert_eq!(recover(&directory, true).expect("inspected"), RecoveredContainer::NeverRan);
        let late = Process { pid: 1, start_time_ticks: 1 };
        assert!(!directory.claim(&late, false).expect("claim"), "a late shim comes too late");
    }

    #[test]
    fn a_claimed_container_is_adopted() {
        let (_temporary, directory) = directory();
        fs::create_dir(&directory.0).expect("created");
        let shim = Process { pid: 1, start_time_ticks: 1 };
        assert!(directory.claim(&shim, false).expect("claim"));
        let held = directory.open_claim().expect("a file");
        held.lock().expect("locked, as by a stopped shim");
        let expected = RecoveredContainer::Adopted { process: None };
        assert_eq!(recover(&directory, true).expect("inspected"), expected);
    }

    #[test]
    fn a_persisted_exit_survives_a_reboot() {
        let (_temporary, directory) = directory();
        fs::create_dir(&directory.0).expect("created");
        let exit = Exit { status: Some(0), ..Exit::default() };
        directory.record_exit(&exit).expect("written");
        assert_eq!(recover(&directory, false).expect("inspected"), RecoveredContainer::Gone(exit));
    }

    #[test]
    fn unknown_containers_are_removed() {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let (known, unknown) = (Uuid::new_v4().to_string(), Uuid::new_v4().to_string());
        let names = [
            known.clone(),
            unknown.clone(),
            container_id::within(&unknown, &Uuid::new_v4().to_string()),
            "docs".into(),
        ];
        for name in &names {
            fs::create_dir(temporary.path().join(name)).expect("created");
        }
        remove_unknown(temporary.path(), &BTreeSet::from([known])).expect("removed");
        let left = names.map(|name| temporary.path().join(name).exists());
        assert_eq!(left, [true, false, false, true], "other directories are kept");
    }
}
