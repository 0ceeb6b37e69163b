//! The files by which an agent and a shim talk: one directory per container,
//! `<runtime_dir>/<container_id>`.
//!
//! | file | written by | holds |
//! |---|---|---|
//! | `spec` | agent | a [`Spec`]: what to run |
//! | `control` | agent | a fifo of [`Order`]s, one line each |
//! | `claim` | shim | the shim's [`Process`]; whoever is first to write to it runs the container |
//! | | | from byte 128 the container's first [`Process`], and from 256 its [`Exit`], durable before anybody hears of it |
//! | `started` | older shims | those two, from byte 0 and 128 |
//! | `streams` | shim | a socket for [`Frame`](super::frame::Frame)s, if the container has [`Streams`] |
//! | `limitation` | agent | what the container has used too much of, if it is ended for that |
//! | `exit` | shim | the [`Exit`] of a container that never ran |

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use nix::sys::stat::fstat;
use nix::unistd::geteuid;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::capabilities::Capabilities;
use super::file_system::{FileSystem, open};
use super::image_root::SANDBOX;
use super::log::Rotations;
use super::process::Process;
use super::seccomp::Filter;
use crate::cgroups::tree::Tree;
use crate::containerizer::Limitation;

/// What a shim is to run. Everything is resolved: the shim looks nothing up but the program in
/// the `PATH` of `environment`.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub(crate) struct Spec {
    /// Where the agent is reached that launched it.
    #[serde(default)]
    pub(crate) agent: String,
    /// What is run; the first of the arguments when unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) program: Option<String>,
    /// The name by which the program calls itself, and its arguments; never empty.
    pub(crate) arguments: Vec<String>,
    /// The whole environment, nothing is inherited.
    pub(crate) environment: Vec<(String, String)>,
    /// The sandbox, as the machine has it.
    pub(crate) directory: PathBuf,
    /// The device and the inode of that, as its shim finds it: in the container something else may have its name.
    #[serde(skip)]
    pub(crate) sandbox_inode: Option<Inode>,
    /// Where the container finds its sandbox, if that is another's, or in another's.
    #[serde(default)]
    pub(crate) sandbox_inside: Option<PathBuf>,
    /// The first process of the container that it lives in, with whose namespaces it makes do and with which it
    /// ends. It has its own when unset.
    #[serde(default)]
    pub(crate) host: Option<Process>,
    /// The container with which it ends, though it has namespaces of its own.
    #[serde(default)]
    pub(crate) ends_with: Option<Above>,
    /// Whom its program talks to, if it does not only write to its sandbox.
    #[serde(default)]
    pub(crate) streams: Option<Streams>,
    /// How long the files may grow that it writes to, if it has streams.
    #[serde(default)]
    pub(crate) rotations: Rotations,
    /// Where the program starts, in the container; in the sandbox when unset.
    #[serde(default)]
    pub(crate) working_directory: Option<PathBuf>,
    /// Who the container runs as; as the agent itself when unset.
    pub(crate) user: Option<Credentials>,
    /// Files by which the container enters its cgroups before anything of it runs, by writing `0`.
    #[serde(default)]
    pub(crate) cgroups: Vec<PathBuf>,
    /// All of its processes as the kernel counts them, if it does.
    #[serde(default)]
    pub(crate) tree: Option<Tree>,
    /// Whether it has process ids of its own, and a first process that ends all others with it.
    #[serde(default)]
    pub(crate) has_own_pids: bool,
    /// The file system that it has to itself; the machine's when unset.
    #[serde(default)]
    pub(crate) file_system: Option<FileSystem>,
    /// The persistent volumes that it starts with.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) volumes: Vec<(ShownVolume, Inode)>,
    /// The file that stands for its network namespace; the machine's network when unset.
    #[serde(default)]
    pub(crate) network: Option<PathBuf>,
    /// Whether the machine does not share its queues, semaphores and shared memory of System V.
    #[serde(default)]
    pub(crate) has_own_ipc: bool,
    /// The file that stands for the namespace of these, if it shares them with other containers.
    #[serde(default)]
    pub(crate) ipc: Option<PathBuf>,
    /// What it calls the machine, if that is not the machine's name.
    #[serde(default)]
    pub(crate) hostname: Option<String>,
    /// Whether no program can give it more rights than it starts with, whomever that belongs to.
    #[serde(default)]
    pub(crate) no_new_privileges: bool,
    /// What it may do beyond its user's rights; as its user has it when unset.
    #[serde(default)]
    pub(crate) capabilities: Option<Capabilities>,
    /// Which system calls it can make; of what they say the strictest counts.
    #[serde(default)]
    pub(crate) seccomp: Vec<Filter>,
    /// The profile that these were made from, if the container has named one.
    #[serde(default)]
    pub(crate) seccomp_profile: Option<String>,
    /// How soon the kernel kills it when the machine has no memory left (`oom_score_adj`); as the shim
    /// when unset.
    #[serde(default)]
    pub(crate) oom_score: Option<i32>,
    /// Resource limits, in the order given.
    pub(crate) limits: Vec<Limit>,
    /// The container is killed, and its exit marked so, when it runs for longer.
    pub(crate) max_completion_ms: Option<u64>,
    /// The signal by which its program is asked to end; all of its processes get SIGTERM when unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) stop_signal: Option<i32>,
    /// Grace of a kill that the shim decides on by itself.
    pub(crate) grace_ms: u64,
}

impl Spec {
    /// Where the container finds its sandbox.
    pub(crate) fn sandbox(&self) -> &Path {
        let is_image = self.file_system.as_ref().is_some_and(FileSystem::is_image);
        let own = if is_image { Path::new(SANDBOX) } else { &self.directory };
        self.sandbox_inside.as_deref().unwrap_or(own)
    }

    /// Looks which directory its sandbox is, before anything else can be there.
    pub(super) fn find_sandbox(&mut self) {
        self.sandbox_inode = open(&self.directory).ok().as_ref().and_then(inode);
    }

    pub(super) fn is_sandbox(&self, found: &OwnedFd) -> bool {
        self.sandbox_inode.is_some() && inode(found) == self.sandbox_inode
    }

    /// Where its programs start.
    pub(crate) fn start(&self) -> &Path {
        self.working_directory.as_deref().unwrap_or(self.sandbox())
    }

    /// Whether the container starts as root.
    pub(crate) fn is_root(&self) -> bool {
        self.user.as_ref().map_or_else(|| geteuid().as_raw(), |user| user.user) == 0
    }
}

/// A persistent volume in a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ShownVolume {
    /// Where the machine has it.
    pub(crate) directory: PathBuf,
    /// Relative to the sandbox, or absolute.
    pub(crate) inside: String,
    pub(crate) is_read_only: bool,
}

/// The device and the number by which a file is known, whatever it is called.
pub(crate) type Inode = (u64, u64);

pub(crate) fn inode(file: impl AsFd) -> Option<Inode> {
    fstat(file).ok().map(|found| (found.st_dev, found.st_ino))
}

/// A container in which another one has a place of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Above {
    pub(crate) first: Process,
    /// Whether both have the same process ids.
    pub(crate) shares_pids: bool,
    /// Whether both have the same queues, semaphores and shared memory.
    #[serde(default)]
    pub(crate) shares_ipc: bool,
}

/// Standard streams that others can take part in while the program runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct Streams {
    /// The size of its terminal; it has pipes when unset.
    pub(crate) terminal: Option<WindowSize>,
    /// Whether the container is for one client, who reads all that it writes: the shim's standard input is a
    /// connection to that one, and the container ends with it. Nothing is written to its sandbox.
    pub(crate) is_session: bool,
    /// Whether the program finds the end of its input at once.
    #[serde(default)]
    pub(crate) has_no_input: bool,
}

/// How large a terminal is, in characters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct WindowSize {
    pub(crate) rows: u16,
    pub(crate) columns: u16,
}

/// Numeric identity of a user, as the kernel wants it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Credentials {
    pub(crate) user: u32,
    pub(crate) group: u32,
    /// Supplementary groups.
    pub(crate) groups: Vec<u32>,
}

/// One resource limit by its Linux number (`RLIMIT_*`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Limit {
    pub(crate) resource: u32,
    pub(crate) soft: u64,
    pub(crate) hard: u64,
}

/// How a container ended.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct Exit {
    /// Raw wait status of the container's first process; unset if it never ran or was lost.
    pub(crate) status: Option<i32>,
    /// What ended it, if it did not end by itself.
    pub(crate) killed: Option<Killed>,
    /// Why it could not be run, or how it was lost.
    pub(crate) failure: Option<String>,
    /// What it used too much of. The shim does not know: the agent finds out.
    #[serde(skip)]
    pub(crate) limitation: Option<Limitation>,
}

/// Why a container was killed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Killed {
    /// The agent ordered it.
    Ordered,
    /// It ran for longer than `max_completion_ms`.
    MaxCompletionTime,
    /// The machine was restarted, or is about to be.
    Reboot,
}

/// What the agent tells a running shim.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Order {
    /// SIGTERM to every process, SIGKILL when the grace is over. Repeating it never lengthens the
    /// grace; a shorter one counts from the first kill (semantics 262).
    Kill { grace_ms: u64 },
    /// This signal to the program alone.
    Signal { number: i32 },
}

/// Who decides about a container.
#[derive(Debug, Serialize, Deserialize)]
struct Claim {
    #[serde(flatten)]
    process: Process,
    /// It is an agent, and nothing of the container will ever run.
    #[serde(default)]
    gives_up: bool,
}

/// What a [`Claim`] takes of its file, and the first process after it.
const RECORD_BYTES: usize = 128;

/// Files of one container's runtime directory.
#[derive(Debug, Clone)]
pub(crate) struct RuntimeDirectory(pub(crate) PathBuf);

impl RuntimeDirectory {
    pub(crate) fn spec(&self) -> PathBuf {
        self.0.join("spec")
    }

    pub(crate) fn control(&self) -> PathBuf {
        self.0.join("control")
    }

    pub(crate) fn streams(&self) -> PathBuf {
        self.0.join("streams")
    }

    /// Takes the right to decide about this container, for a shim that runs it or an agent that
    /// gives it up. False when somebody else has it already.
    pub(crate) fn claim(&self, claimant: &Process, gives_up: bool) -> io::Result<bool> {
        let claim = record(&Claim { process: *claimant, gives_up })?;
        let file = self.open_claim()?;
        file.lock()?;
        let found = file.metadata()?;
        // An agent that has no room for its claim removes the directory instead.
        let is_free = found.len() == 0 && found.nlink() > 0;
        if is_free {
            // Readers see all of it or nothing, as with `add`.
            file.write_all_at(claim.as_bytes(), 0)?;
        }
        file.unlock().map(|()| is_free)
    }

    /// Opens the file for the claim, or makes it. Who has just made the directory can do that faster than a shim.
    pub(crate) fn open_claim(&self) -> io::Result<File> {
        OpenOptions::new().write(true).create(true).truncate(false).open(self.claim_file())
    }

    fn claim_file(&self) -> PathBuf {
        self.0.join("claim")
    }

    pub(crate) fn has_claim(&self) -> bool {
        self.read_claim().is_ok_and(|claim| claim.is_some())
    }

    /// The shim that runs the container, unless an agent has given it up.
    pub(crate) fn claimant(&self) -> io::Result<Option<Process>> {
        Ok(self.read_claim()?.filter(|claim| !claim.gives_up).map(|claim| claim.process))
    }

    fn read_claim(&self) -> io::Result<Option<Claim>> {
        let claim = read_all(&self.claim_file())?.filter(|claim| !claim.is_empty());
        claim.as_deref().map(first_record).transpose()
    }

    /// What its shim has written since it claimed the container: nothing, or its first process and perhaps its exit.
    fn after_claim(&self) -> io::Result<Option<Vec<u8>>> {
        match read_all(&self.claim_file())? {
            Some(mut all) if all.len() > RECORD_BYTES => Ok(Some(all.split_off(RECORD_BYTES))),
            _ => read_all(&self.0.join("started")),
        }
    }

    /// Adds to the claim. Readers see all of it or nothing: a file is longer only once what was added to its page is there.
    fn add(&self, records_before: usize, bytes: &[u8]) -> io::Result<File> {
        let file = OpenOptions::new().write(true).open(self.claim_file())?;
        file.write_all_at(bytes, (records_before * RECORD_BYTES) as u64).map(|()| file)
    }

    /// For the shim that has claimed the container.
    pub(crate) fn record_started(&self, process: &Process) -> io::Result<()> {
        self.add(1, record(process)?.as_bytes()).map(drop)
    }

    pub(crate) fn started(&self) -> io::Result<Option<Process>> {
        self.after_claim()?.as_deref().map(first_record).transpose()
    }

    /// Writes why an agent ends the container: the next one may have to tell it.
    pub(crate) fn record_limitation(&self, limitation: &Limitation) -> io::Result<()> {
        replace(&self.0.join("limitation"), limitation, Durability::Volatile)
    }

    pub(crate) fn limitation(&self) -> io::Result<Option<Limitation>> {
        read(&self.0.join("limitation"))
    }

    /// Writes how the container ended; on return it survives a power cut. What has run has its room on the disk from the
    /// beginning: it may itself have filled all the rest.
    pub(crate) fn record_exit(&self, exit: &Exit) -> io::Result<()> {
        if self.claim_file().metadata().is_ok_and(|claim| claim.len() > RECORD_BYTES as u64) {
            return self.add(2, &serde_json::to_vec(exit)?)?.sync_all();
        }
        replace(&self.0.join("exit"), exit, Durability::Durable)
    }

    pub(crate) fn exit(&self) -> io::Result<Option<Exit>> {
        // Of one that never ran, or ran under an older shim.
        if let Some(exit) = read(&self.0.join("exit"))? {
            return Ok(Some(exit));
        }
        let started = self.after_claim()?.unwrap_or_default();
        let exit = started.get(RECORD_BYTES..).filter(|exit| !exit.is_empty());
        Ok(exit.map(serde_json::from_slice).transpose()?)
    }

    pub(crate) fn record_volumes(&self, volumes: &[(ShownVolume, Inode)]) -> io::Result<()> {
        replace(&self.0.join("volumes"), &volumes, Durability::Volatile)
    }

    /// Those that the container has now; nothing while these are the ones that it started with.
    pub(crate) fn volumes(&self) -> io::Result<Option<Vec<(ShownVolume, Inode)>>> {
        read(&self.0.join("volumes"))
    }

    pub(crate) fn write_spec(&self, spec: &Spec) -> io::Result<()> {
        replace(&self.spec(), spec, Durability::Volatile)
    }

    pub(crate) fn read_spec(&self) -> io::Result<Spec> {
        read(&self.spec())?.ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "no spec file"))
    }
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Durability {
    /// Survives the death of any process, not of the machine (after which no container runs
    /// anyway).
    Volatile,
    Durable,
}

/// JSON, and blanks up to where the next one begins.
fn record(value: &impl Serialize) -> io::Result<String> {
    Ok(format!("{:RECORD_BYTES$}", serde_json::to_string(value)?))
}

fn first_record<T: DeserializeOwned>(all: &[u8]) -> io::Result<T> {
    Ok(serde_json::from_slice(all.get(..RECORD_BYTES).unwrap_or(all))?)
}

fn replace<T: Serialize>(path: &Path, value: &T, durability: Durability) -> io::Result<()> {
    let draft = path.with_extension("draft");
    write_file(&draft, &serde_json::to_vec(value)?, durability)?;
    fs::rename(&draft, path)?;
    match durability {
        Durability::Volatile => Ok(()),
        Durability::Durable => File::open(path.parent().unwrap_or(path))?.sync_all(),
    }
}

/// Writes a file, and uses what it takes on the disk already.
pub(crate) fn write_file(path: &Path, content: &[u8], durability: Durability) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create(true).truncate(false).open(path)?;
    file.write_all(content)?;
    if file.metadata()?.len() > content.len() as u64 {
        file.set_len(content.len() as u64)?;
    }
    if durability == Durability::Durable {
        file.sync_all()?;
    }
    Ok(())
}

fn read<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    Ok(read_all(path)?.as_deref().map(serde_json::from_slice).transpose()?)
}

fn read_all(path: &Path) -> io::Result<Option<Vec<u8>>> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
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
    fn of_many_who_claim_at_once_one_gets_it() {
        for round in 0..200 {
            let (_temporary, directory) = directory();
            if round % 2 == 0 {
                directory.open_claim().expect("made");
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
        let is_there = directory.1.0.join("exit").exists();
        assert!(!is_there, "a full disk may have no room for another file");
    }

    fn check_exit(start: impl FnOnce(&RuntimeDirectory)) -> (tempfile::TempDir, RuntimeDirectory) {
        let (temporary, directory) = directory();
        start(&directory);
        assert_eq!(directory.exit().expect("read"), None);
        let exit = Exit { status: Some(256), killed: Some(Killed::Ordered), ..Exit::default() };
        directory.record_exit(&exit).expect("write");
        assert_eq!(directory.exit().expect("read"), Some(exit));
        (temporary, directory)
    }

    #[test]
    fn a_damaged_file_is_an_error_and_not_an_absence() {
        let (temporary, directory) = directory();
        fs::write(temporary.path().join("exit"), b"{\"status\":").expect("write");
        assert!(directory.exit().is_err());
    }
}
