//! The files through which the agent and a shim communicate, in `<runtime_dir>/<container_id>`.
//!
//! | file | writer | content |
//! |---|---|---|
//! | `spec` | agent | the [`Spec`] to run |
//! | `memory/` | agent | secrets and files, and the `environment` of a spec that has secrets |
//! | `control` | agent | a FIFO of commands, one per line |
//! | `claim` | shim | the shim's [`Process`]; the first writer runs the container |
//! | | | at byte 128 the container's first [`Process`]; at byte 256 its [`Exit`] |
//! | `slot` | shim | the [progress](crate::progress_file) of a task slot |
//! | `streams` | shim | the switchboard socket, if the container has one |
//! | `limitation` | agent | the exceeded limit for which the container is killed |
//! | `exit` | shim | the [`Exit`] of a container that never started |

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use agent_model::exit::{Exit, Limitation};
use agent_model::launch::Process;
use agent_sys::process::ProcessExt;
use durable_file::{Durability, Writer};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::container::spec::{Inode, MountedVolume, Spec};
use crate::memory_directory;

/// The file in the memory directory that holds a spec's variables.
const ENVIRONMENT: &str = "environment";

/// The process that owns a container.
#[derive(Debug, Serialize, Deserialize)]
struct Claim {
    #[serde(flatten)]
    process: Process,
    /// Whether it is an agent, in which case the container never runs.
    #[serde(default)]
    gives_up: bool,
    /// The user and system CPU time of a reused shim and its earlier containers, in clock ticks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    ticks: Option<(u64, u64)>,
}

/// The last record of the claim file.
#[derive(Debug, Serialize, Deserialize)]
struct ExitRecord<E> {
    #[serde(flatten)]
    exit: E,
    /// The directory's name. After a power failure, a reused directory may have the record of its previous container.
    #[serde(default)]
    container: Option<String>,
}

/// The size of the [`Claim`] record and of the init process's record after it.
const RECORD_BYTES: usize = 128;

/// The files of one container's runtime directory.
#[derive(Debug, Clone)]
pub struct RuntimeDirectory(pub PathBuf);

impl RuntimeDirectory {
    pub fn spec(&self) -> PathBuf {
        self.0.join("spec")
    }

    pub fn control(&self) -> PathBuf {
        self.0.join("control")
    }

    pub fn streams(&self) -> PathBuf {
        self.0.join("streams")
    }

    /// Claims the container, for a shim that runs it or an agent that abandons it. Returns false if it is already
    /// claimed.
    pub fn claim(&self, claimant: &Process, gives_up: bool) -> io::Result<bool> {
        self.write_claim(&Claim { process: *claimant, gives_up, ticks: None })
    }

    /// Claims the container for a shim that has already used `ticks` of CPU time, if it has run others.
    pub(crate) fn claim_to_run(
        &self,
        shim: Process,
        ticks: Option<(u64, u64)>,
    ) -> io::Result<bool> {
        self.write_claim(&Claim { process: shim, gives_up: false, ticks })
    }

    /// Returns the user and system CPU time, in clock ticks, that the shim had used before this container.
    pub fn earlier_ticks(&self) -> (u64, u64) {
        self.read_claim().ok().flatten().and_then(|claim| claim.ticks).unwrap_or_default()
    }

    fn write_claim(&self, claim: &Claim) -> io::Result<bool> {
        let claim = record(claim)?;
        let file = self.open_claim()?;
        file.lock()?;
        let found = file.metadata()?;
        // An agent that cannot write its claim to a full disk removes the directory instead.
        let is_free = found.len() == 0 && found.nlink() > 0;
        if is_free {
            // Atomic for readers, as in `add`.
            file.write_all_at(claim.as_bytes(), 0)?;
        }
        file.unlock().map(|()| is_free)
    }

    /// Opens or creates the claim file. The agent creates it faster, right after the directory, than a shim could.
    pub fn open_claim(&self) -> io::Result<File> {
        OpenOptions::new().write(true).create(true).truncate(false).open(self.claim_file())
    }

    fn claim_file(&self) -> PathBuf {
        self.0.join("claim")
    }

    pub fn has_claim(&self) -> bool {
        self.read_claim().is_ok_and(|claim| claim.is_some())
    }

    /// Returns the container's shim, unless an agent has abandoned the container.
    pub fn claimant(&self) -> io::Result<Option<Process>> {
        Ok(self.read_claim()?.filter(|claim| !claim.gives_up).map(|claim| claim.process))
    }

    /// Returns the container's shim if it is alive. After the container's exit, the shim may be running another.
    pub fn live_shim(&self) -> Option<Process> {
        let shim = self.claimant().ok()?.filter(Process::is_alive);
        shim.filter(|_| !matches!(self.exit(), Ok(Some(_))))
    }

    fn read_claim(&self) -> io::Result<Option<Claim>> {
        let claim = read_all(&self.claim_file())?.filter(|claim| !claim.is_empty());
        claim.as_deref().map(first_record).transpose()
    }

    /// Returns the records after the claim: none, or the init process and possibly the exit.
    fn after_claim(&self) -> io::Result<Option<Vec<u8>>> {
        let longer = read_all(&self.claim_file())?.filter(|all| all.len() > RECORD_BYTES);
        Ok(longer.map(|mut all| all.split_off(RECORD_BYTES)))
    }

    /// Appends a record to the claim file. It is atomic for readers, because the size grows only after the page is
    /// written.
    fn add(&self, records_before: usize, bytes: &[u8]) -> io::Result<File> {
        let file = OpenOptions::new().write(true).open(self.claim_file())?;
        file.write_all_at(bytes, (records_before * RECORD_BYTES) as u64).map(|()| file)
    }

    /// Records the init process. Only the claiming shim calls this.
    pub fn record_started(&self, process: &Process) -> io::Result<()> {
        self.add(1, record(process)?.as_bytes()).map(drop)
    }

    pub fn started(&self) -> io::Result<Option<Process>> {
        self.after_claim()?.as_deref().map(first_record).transpose()
    }

    /// Records why the agent kills the container, in case the next agent has to report it.
    pub fn record_limitation(&self, limitation: &Limitation) -> io::Result<()> {
        replace(&self.0.join("limitation"), limitation, Durability::Volatile)
    }

    pub fn limitation(&self) -> io::Result<Option<Limitation>> {
        read(&self.0.join("limitation"))
    }

    /// Records the container's exit durably. A container that ran uses the claim file's existing block, because it may
    /// have filled the disk.
    pub fn record_exit(&self, exit: &Exit) -> io::Result<()> {
        if self.claim_file().metadata().is_ok_and(|claim| claim.len() > RECORD_BYTES as u64) {
            return self.add_exit(exit)?.sync_all();
        }
        replace(&self.0.join("exit"), exit, Durability::Durable)
    }

    /// Records the exit of a container that ran, and returns the file without syncing it.
    pub(crate) fn add_exit(&self, exit: &Exit) -> io::Result<File> {
        self.add(2, &serde_json::to_vec(&ExitRecord { exit, container: self.name() })?)
    }

    fn name(&self) -> Option<String> {
        self.0.file_name().map(|name| name.to_string_lossy().into_owned())
    }

    pub fn exit(&self) -> io::Result<Option<Exit>> {
        // Written for a container that never ran.
        if let Some(exit) = read(&self.0.join("exit"))? {
            return Ok(Some(exit));
        }
        let started = self.after_claim()?.unwrap_or_default();
        let exit = started.get(RECORD_BYTES..).filter(|exit| !exit.is_empty());
        let record: Option<ExitRecord<Exit>> = exit.map(serde_json::from_slice).transpose()?;
        let own = record.filter(|it| it.container.is_none() || it.container == self.name());
        Ok(own.map(|record| record.exit))
    }

    pub fn record_volumes(&self, volumes: &[(MountedVolume, Inode)]) -> io::Result<()> {
        replace(&self.0.join("volumes"), &volumes, Durability::Volatile)
    }

    /// Returns the container's current volumes, or `None` if they are unchanged since its start.
    pub fn volumes(&self) -> io::Result<Option<Vec<(MountedVolume, Inode)>>> {
        read(&self.0.join("volumes"))
    }

    pub fn write_spec(&self, spec: &Spec) -> io::Result<()> {
        if !spec.has_secrets {
            return replace(&self.spec(), spec, Durability::Volatile);
        }
        let environment = memory_directory::create(&self.0)?.join(ENVIRONMENT);
        replace(&environment, &spec.environment, Durability::Volatile)?;
        replace(
            &self.spec(),
            &Spec { environment: Vec::new(), ..spec.clone() },
            Durability::Volatile,
        )
    }

    /// Empties the spec and the claim of a directory that has been moved from its container's path.
    pub fn clear(&self) -> io::Result<()> {
        let empty = |path| OpenOptions::new().write(true).truncate(true).open(path).map(drop);
        empty(self.spec()).and_then(|()| empty(self.claim_file()))
    }

    /// Writes the spec of a [cleared](Self::clear) directory, before that is moved to its next container's path.
    pub fn refill(&self, spec: &Spec) -> io::Result<()> {
        OpenOptions::new().write(true).open(self.spec())?.write_all(&serde_json::to_vec(spec)?)
    }

    pub fn read_spec(&self) -> io::Result<Spec> {
        let missing = || io::Error::new(io::ErrorKind::NotFound, "no spec file");
        let mut spec: Spec = read(&self.spec())?.ok_or_else(missing)?;
        if spec.has_secrets {
            // It is gone after the container's exit, when only the cleanup reads the spec.
            let environment = read(&memory_directory::path(&self.0).join(ENVIRONMENT))?;
            spec.environment = environment.unwrap_or_default();
        }
        Ok(spec)
    }
}

/// Formats a record as JSON, padded with spaces.
fn record(value: &impl Serialize) -> io::Result<String> {
    Ok(format!("{:RECORD_BYTES$}", serde_json::to_string(value)?))
}

fn first_record<T: DeserializeOwned>(all: &[u8]) -> io::Result<T> {
    Ok(serde_json::from_slice(all.get(..RECORD_BYTES).unwrap_or(all))?)
}

fn replace<T: Serialize>(path: &Path, value: &T, durability: Durability) -> io::Result<()> {
    Writer::new(durability).replace(path, &serde_json::to_vec(value)?)
}

fn read<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    Ok(read_all(path)?.as_deref().map(serde_json::from_slice).transpose()?)
}

fn read_all(path: &Path) -> io::Result<Option<Vec<u8>>> {
    // If the directory was recycled meanwhile, the content may be another container's.
    agent_sys::file::optional(fs::read(path).and_then(|bytes| path.metadata().map(|_| bytes)))
}

#[cfg(test)]
mod tests {
    use agent_model::exit::KillReason;

    use super::*;

    fn directory() -> (tempfile::TempDir, RuntimeDirectory) {
        let temporary = tempfile::tempdir().expect("a temporary directory");
        let directory = RuntimeDirectory(temporary.path().to_owned());
        (temporary, directory)
    }

    #[test]
    fn a_container_is_claimed_once() {
        let (_temporary, directory) = directory();
        let first = Process { pid: 10, start_time_ticks: 1 };
        let second = Process { pid: 11, start_time_ticks: 2 };
        assert!(directory.claim(&first, false).expect("claim"));
        assert!(!directory.claim(&second, false).expect("claim"));
        assert_eq!(directory.claimant().expect("read"), Some(first));
    }

    #[test]
    fn a_reused_shim_states_its_earlier_cpu_time() {
        let (_temporary, directory) = directory();
        let shim = Process { pid: i32::MAX, start_time_ticks: u64::MAX };
        assert_eq!(directory.earlier_ticks(), (0, 0));
        assert!(directory.claim_to_run(shim, Some((3, 2))).expect("claim"));
        directory.record_started(&shim).expect("written");
        assert_eq!(directory.earlier_ticks(), (3, 2));
    }

    #[test]
    fn exactly_one_concurrent_claim_succeeds() {
        for round in 0..200 {
            let (_temporary, directory) = directory();
            if round % 2 == 0 {
                directory.open_claim().expect("created");
            }
            assert!(!directory.has_claim());
            let (directory, gate) = (&directory, &std::sync::Barrier::new(4));
            let claim = move |pid| {
                let process = Process { pid, start_time_ticks: 1 };
                gate.wait();
                directory.claim(&process, false).expect("claim").then_some(process)
            };
            let winners: Vec<_> = std::thread::scope(|scope| {
                let threads = [1, 2, 3, 4].map(|pid| scope.spawn(move || claim(pid)));
                threads.into_iter().filter_map(|it| it.join().expect("no panic")).collect()
            });
            assert_eq!(winners, Vec::from_iter(directory.claimant().expect("read")));
            assert_eq!(winners.len(), 1);
        }
    }

    #[test]
    fn an_exit_is_read_back() {
        check_exit(|_| ());
        let first = Process { pid: i32::MAX, start_time_ticks: u64::MAX };
        let directory = check_exit(|directory| {
            assert!(directory.claim(&first, false).expect("claim"));
            assert_eq!(directory.started().expect("read"), None);
            directory.record_started(&first).expect("write");
        });
        assert_eq!(directory.1.claimant().expect("read"), Some(first));
        assert_eq!(directory.1.started().expect("read"), Some(first));
        let exists = directory.1.0.join("exit").exists();
        assert!(!exists, "a full disk may have no space for another file");
    }

    fn check_exit(start: impl FnOnce(&RuntimeDirectory)) -> (tempfile::TempDir, RuntimeDirectory) {
        let (temporary, directory) = directory();
        start(&directory);
        assert_eq!(directory.exit().expect("read"), None);
        let exit = Exit { status: Some(256), killed: Some(KillReason::Ordered), ..Exit::default() };
        directory.record_exit(&exit).expect("write");
        assert_eq!(directory.exit().expect("read"), Some(exit));
        (temporary, directory)
    }

    #[test]
    fn the_exit_of_a_previous_container_is_ignored() {
        let (_temporary, parent) = directory();
        let [first, second] = ["a", "b"].map(|id| RuntimeDirectory(parent.0.join(id)));
        fs::create_dir(&first.0).expect("created");
        let process = Process { pid: 10, start_time_ticks: 1 };
        first.claim(&process, false).and_then(|_| first.record_started(&process)).expect("write");
        first.record_exit(&Exit { status: Some(0), ..Exit::default() }).expect("write");
        fs::rename(&first.0, &second.0).expect("moved");
        assert_eq!(second.exit().expect("read"), None);
    }

    #[test]
    fn a_corrupt_file_is_an_error() {
        let (temporary, directory) = directory();
        fs::write(temporary.path().join("exit"), b"{\"status\":").expect("write");
        assert!(directory.exit().is_err());
    }
}
