//! The two restic repositories below a cluster's backup location. Everything here blocks.
//!
//! `cluster` has the journal, the keys and the pushed images, and only masters can open it. `volumes` has a password that is
//! derived from the recovery key, so that agents do not learn that key.

pub mod files;

use std::collections::BTreeMap;
use std::io::{self, Read, Seek, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::credentials::is_credential;
use crate::pipe::Pipe;
use crate::program::{self, Running, Watch};

/// The tags of the cluster's snapshots, which are also the names of their only files.
pub const JOURNAL: &str = "journal.tar";
pub const KEYS: &str = "keys.json";
pub const BLOB: &str = "blob";

/// The tag of a snapshot of running volumes, which is no backup. It only lets the next one skip the unchanged files.
const BASE: &str = "base";

const SCHEMES: [&str; 7] = ["/", "s3:", "sftp:", "rest:", "b2:", "azure:", "gs:"];
/// How long the storage may take to respond at all. restic retries for much longer.
const OPEN_TIMEOUT: Duration = Duration::from_secs(12);
/// How often a locked repository is tried, and the pause between the attempts.
const LOCK_ATTEMPTS: usize = 20;
const LOCK_PAUSE: Duration = Duration::from_secs(3);

/// What opens a backup location.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secrets {
    /// The recovery key.
    pub key: String,
    pub environment: BTreeMap<String, String>,
}

/// One repository.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repository {
    pub url: String,
    pub password: String,
    pub environment: BTreeMap<String, String>,
    /// Whether not even a lock is written.
    pub is_read_only: bool,
    /// Without a directory, nothing is cached.
    #[serde(skip)]
    pub cache: Option<PathBuf>,
}

/// A stored snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    #[serde(rename = "snapshot_id")]
    pub id: String,
    #[serde(rename = "total_bytes_processed")]
    pub bytes: u64,
    /// For volumes, the time from the order to the instant that it shows.
    #[serde(default)]
    pub delay_ms: u64,
}

impl std::fmt::Debug for Secrets {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Secrets").finish_non_exhaustive()
    }
}

impl std::fmt::Debug for Repository {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Repository").finish_non_exhaustive()
    }
}

/// Checks the form of a backup location.
pub fn check_location(location: &str) -> Result<(), String> {
    if !SCHEMES.iter().any(|it| location.starts_with(it)) || location.contains(char::is_control) {
        return Err(format!("the repository must start with one of {}", SCHEMES.join(" ")));
    }
    let authority = location.split_once("://").and_then(|(_, rest)| rest.split('/').next());
    if authority.and_then(|it| it.split_once('@')).is_some_and(|(user, _)| user.contains(':')) {
        return Err("the repository's URL is shown and journaled, so pass its password in restic's environment variables".to_owned());
    }
    Ok(())
}

impl Repository {
    pub fn of_cluster(location: &str, secrets: &Secrets) -> Self {
        Self::new(location, "cluster", secrets.key.clone(), secrets)
    }

    pub fn of_volumes(location: &str, secrets: &Secrets) -> Self {
        Self::new(
            location,
            "volumes",
            pki::fingerprint(format!("volumes:{}", secrets.key).as_bytes()),
            secrets,
        )
    }

    fn new(location: &str, name: &str, password: String, secrets: &Secrets) -> Self {
        let mut environment = secrets.environment.clone();
        environment.retain(|name, _| is_credential(location, name));
        Self {
            url: format!("{}/{name}", location.trim_end_matches('/')),
            password,
            environment,
            is_read_only: false,
            cache: None,
        }
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new("restic");
        command
            .env_remove("RESTIC_PASSWORD_FILE")
            .env_remove("RESTIC_PASSWORD_COMMAND")
            .env_remove("RESTIC_REPOSITORY_FILE");
        command
            .envs(&self.environment)
            .env("RESTIC_REPOSITORY", &self.url)
            .env("RESTIC_PASSWORD", &self.password);
        match &self.cache {
            Some(cache) => command.arg("--cache-dir").arg(cache),
            None => command.arg("--no-cache"),
        };
        command
            .args(self.is_read_only.then_some("--no-lock"))
            .args(arguments)
            .stdin(Stdio::null())
            .stdout(Stdio::null());
        command
    }

    /// Repeats an attempt while the repository is locked, and removes the locks of dead processes.
    fn unlocked<T>(
        &self,
        watch: Watch<'_>,
        mut attempt: impl FnMut(Watch<'_>) -> io::Result<T>,
    ) -> io::Result<T> {
        for round in 1..LOCK_ATTEMPTS {
            match attempt(&mut *watch) {
                Err(error) if error.to_string().contains("already locked") => {}
                result => return result,
            }
            std::thread::sleep(if round == 1 { Duration::ZERO } else { LOCK_PAUSE });
            Running::start("restic", &mut self.command(&["unlock"]))?.finish(&[], &mut *watch)?;
        }
        attempt(watch)
    }

    fn run(&self, arguments: &[&str], watch: Watch<'_>) -> io::Result<()> {
        self.unlocked(watch, |watch| {
            Running::start("restic", &mut self.command(arguments))?.finish(&[], watch)
        })
    }

    fn run_briefly(&self, arguments: &[&str]) -> io::Result<()> {
        Running::start("restic", &mut self.command(arguments))?
            .finish_within(OPEN_TIMEOUT, "the repository does not respond")
    }

    /// Fails unless the repository exists and the password opens it.
    pub fn open(&self) -> io::Result<()> {
        self.run_briefly(&["--no-lock", "cat", "config"]).map_err(|error| {
            let is_wrong = error.to_string().contains("wrong password");
            if is_wrong {
                io::Error::new(
                    io::ErrorKind::PermissionDenied,
                    "the recovery key does not open this repository",
                )
            } else {
                error
            }
        })
    }

    /// Creates the repository. Returns false if it exists.
    pub fn create(&self) -> io::Result<bool> {
        match self.run_briefly(&["init"]) {
            Err(error) if error.to_string().contains("already") => self.open().map(|()| false),
            result => result.map(|()| true),
        }
    }

    /// Stores some entries of a directory, and returns how many files its `parent` lacks. A file that cannot be read fails it.
    /// restic does not read a file whose size and modification time are those in the parent.
    pub fn backup(
        &self,
        directory: &Path,
        names: &[&str],
        parent: Option<&str>,
        watch: Watch<'_>,
    ) -> io::Result<(Snapshot, u64)> {
        let flags = parent.map_or(vec!["--force"], |id| vec!["--parent", id, "--ignore-inode"]);
        self.store(directory, (&flags, names), watch)
    }

    /// Stores the paths in a `list`, each before a zero byte, as the parent of a backup.
    pub fn backup_base(
        &self,
        directory: &Path,
        list: &str,
        watch: Watch<'_>,
    ) -> io::Result<String> {
        let flags = ["--force", "--tag", BASE, "--files-from-raw", list];
        self.store(directory, (&flags, &[]), watch).map(|(snapshot, _)| snapshot.id)
    }

    /// Lists the snapshots of [`Self::backup_base`].
    pub fn base_ids(&self, watch: Watch<'_>) -> io::Result<Vec<String>> {
        Ok(self.list(&["--no-lock", "--tag", BASE], watch)?.into_iter().map(|it| it.0).collect())
    }

    /// Returns whether a snapshot exists. Fails like [`Self::open`].
    pub fn has_snapshot(&self, id: &str) -> io::Result<bool> {
        let found = self.run_briefly(&["--no-lock", "cat", "snapshot", id]);
        found.map(|()| true).or_else(|_| self.open().map(|()| false))
    }

    fn store(
        &self,
        directory: &Path,
        (flags, names): (&[&str], &[&str]),
        watch: Watch<'_>,
    ) -> io::Result<(Snapshot, u64)> {
        self.unlocked(watch, |watch| {
            let mut output = tempfile::tempfile()?;
            let mut command = self.command(&["backup"]);
            command.args(flags).args(["--quiet", "--json", "--"]);
            Running::start(
                "restic",
                command.args(names).current_dir(directory).stdout(output.try_clone()?),
            )?
            .finish(&[], watch)?;
            let text = program::read(&mut output)?;
            Ok((summary(&text)?, new_files(&text)?))
        })
    }

    /// Stores what `write` produces as the file `name`. After an error of `write`, no snapshot exists.
    pub fn backup_stream(
        &self,
        name: &str,
        watch: Watch<'_>,
        mut write: impl FnMut(&mut dyn Write) -> io::Result<()>,
    ) -> io::Result<Snapshot> {
        self.unlocked(watch, |watch| {
            let mut output = tempfile::tempfile()?;
            let mut command = self.command(&[
                "backup",
                "--quiet",
                "--json",
                "--stdin",
                "--stdin-filename",
                name,
                "--tag",
                name,
            ]);
            let (mut input, stdin) = Pipe::open(&mut *watch)?;
            let running =
                Running::start("restic", command.stdin(stdin).stdout(output.try_clone()?))?;
            // The command holds restic's end of the pipe.
            drop(command);
            match write(&mut input) {
                // restic has exited, and its message names the cause.
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {
                    return running.finish(&[], watch).and(Err(error));
                }
                // It is killed before its input ends.
                Err(error) => return Err(error),
                Ok(()) => drop(input),
            }
            running.finish(&[], watch)?;
            summary(&program::read(&mut output)?)
        })
    }

    /// Passes the file `name` to `read`, from a snapshot or else from the latest with that tag.
    pub fn dump<T>(
        &self,
        name: &str,
        snapshot: Option<&str>,
        read: impl FnOnce(&mut dyn Read) -> io::Result<T>,
    ) -> io::Result<T> {
        self.dump_watched(name, snapshot, &mut || Ok(()), read)
    }

    /// Like [`Self::dump`], until `watch` fails.
    pub fn dump_watched<T>(
        &self,
        name: &str,
        snapshot: Option<&str>,
        watch: Watch<'_>,
        read: impl FnOnce(&mut dyn Read) -> io::Result<T>,
    ) -> io::Result<T> {
        let mut command = self.command(&[
            "dump",
            "--tag",
            name,
            snapshot.unwrap_or("latest"),
            &format!("/{name}"),
        ]);
        let (mut output, stdout) = Pipe::open(&mut *watch)?;
        let running = Running::start("restic", command.stdout(stdout))?;
        drop(command);
        let result = read(&mut output);
        io::copy(&mut output, &mut io::sink())?;
        running.finish(&[], watch).and(result)
    }

    /// Lists the snapshots of the file `name`, newest first, each with its id and its time.
    pub fn snapshots_of(&self, name: &str) -> io::Result<Vec<(String, String)>> {
        self.list(&["--tag", name], &mut || Ok(()))
    }

    /// Lists the ids of all snapshots.
    pub fn snapshot_ids(&self, watch: Watch<'_>) -> io::Result<Vec<String>> {
        Ok(self.list(&["--no-lock"], watch)?.into_iter().map(|(id, _)| id).collect())
    }

    fn list(&self, flags: &[&str], watch: Watch<'_>) -> io::Result<Vec<(String, String)>> {
        #[derive(Deserialize)]
        struct Listed {
            id: String,
            time: String,
        }
        let mut output = tempfile::tempfile()?;
        let mut command = self.command(&["snapshots", "--json"]);
        Running::start("restic", command.args(flags).stdout(output.try_clone()?))?
            .finish(&[], watch)?;
        output.rewind()?;
        let listed: Option<Vec<Listed>> = serde_json::from_reader(io::BufReader::new(output))?;
        Ok(listed.into_iter().flatten().rev().map(|it| (it.id, it.time)).collect())
    }

    /// Extracts a snapshot into a directory. restic verifies each piece of content as it reads it.
    pub fn restore(&self, snapshot: &str, target: &Path, watch: Watch<'_>) -> io::Result<()> {
        let help = self.command(&["restore", "--help"]).stdout(Stdio::piped()).output();
        let has_sparse =
            help.is_ok_and(|it| String::from_utf8_lossy(&it.stdout).contains("--sparse"));
        self.unlocked(watch, |watch| {
            let mut command = self.command(&["restore", snapshot, "--quiet", "--target"]);
            Running::start("restic", command.arg(target).args(has_sparse.then_some("--sparse")))?
                .finish(&[], watch)
        })
    }

    /// Checks the structure, and one of `parts` equal parts of the content.
    pub fn verify(&self, (part, parts): (u64, u64), watch: Watch<'_>) -> io::Result<()> {
        self.run(
            &[
                "check",
                "--no-lock",
                "--quiet",
                &format!("--read-data-subset={}/{parts}", part % parts + 1),
            ],
            watch,
        )
    }

    /// Deletes snapshots, and the content that only they have.
    pub fn forget(&self, snapshots: &[&str], watch: Watch<'_>) -> io::Result<()> {
        if snapshots.is_empty() {
            return Ok(());
        }
        let result = self.unlocked(watch, |watch| {
            let mut command = self.command(&["forget", "--quiet", "--prune", "--"]);
            Running::start_with_cleanup("restic", command.args(snapshots))?.finish(&[], watch)
        });
        // Other hosts would wait half an hour for the exclusive lock of a killed process.
        result.inspect_err(|_| drop(self.remove_stale_locks()))
    }

    /// Removes the locks of this host's dead processes, and those that were not refreshed for 30 minutes.
    pub fn remove_stale_locks(&self) -> io::Result<()> {
        self.run_briefly(&["unlock"])
    }
}

fn summary(output: &str) -> io::Result<Snapshot> {
    let snapshot = output.lines().rev().find_map(|it| serde_json::from_str::<Snapshot>(it).ok());
    let is_id = |it: &Snapshot| !it.id.is_empty() && it.id.bytes().all(|it| it.is_ascii_hexdigit());
    snapshot.filter(is_id).ok_or_else(|| io::Error::other("restic has not named its snapshot"))
}

fn new_files(output: &str) -> io::Result<u64> {
    #[derive(Deserialize)]
    struct Counts {
        files_new: u64,
    }
    let counts = output.lines().rev().find_map(|it| serde_json::from_str::<Counts>(it).ok());
    counts
        .map(|it| it.files_new)
        .ok_or_else(|| io::Error::other("restic has not counted its files"))
}
