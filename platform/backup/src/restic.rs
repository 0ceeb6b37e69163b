//! The two restic repositories below a cluster's backup location. Everything here blocks.
//!
//! `cluster` has the journal, the keys and the pushed images, and only masters can open it. `volumes` has a password that is
//! derived from the recovery key, so that agents do not learn that key.

mod creation;
pub mod files;
#[cfg(test)]
mod tests;
mod tree;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use self::tree::Node;
use crate::credentials::{Pruning, is_credential, with_login};
use crate::measure::measure;
use crate::pipe::Pipe;
use crate::program::{self, Running, Watch};
use crate::tags::{ALLOCATED_BYTES, BYTES, SEAL, tag};
use crate::version::{self, BINARY_LINKS, Requirement};

/// The tags of the cluster's snapshots, which are also the names of their only files.
pub const JOURNAL: &str = "journal.tar";
pub const KEYS: &str = "keys.json";
pub const BLOB: &str = "blob";

/// The tag of a snapshot of running volumes, which is no backup. It only lets the next one skip the unchanged files.
const BASE: &str = "base";

const SCHEMES: [&str; 7] = ["/", "s3:", "sftp:", "rest:", "b2:", "azure:", "gs:"];
/// How long the storage may take to respond at all. restic retries for much longer.
const OPEN_TIMEOUT: Duration = Duration::from_secs(12);
const SILENT: &str = "the repository does not respond";
/// How often a locked repository is tried, and the pause between the attempts.
const LOCK_ATTEMPTS: usize = 20;
const LOCK_PAUSE: Duration = Duration::from_secs(3);

/// What opens a backup location.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secrets {
    /// The recovery key.
    pub key: String,
    pub environment: BTreeMap<String, String>,
    /// What deletes from append-only storage. Only masters use it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pruning: Option<Pruning>,
}

/// One repository.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repository {
    pub url: String,
    pub password: String,
    pub environment: BTreeMap<String, String>,
    /// Whether not even a lock is written.
    pub is_read_only: bool,
    /// The [tags](crate::tags::tag) of the snapshots that are stored through it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tags: Vec<String>,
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
    /// For volumes, the disk space that their files occupy. A snapshot without a description does not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub allocated_bytes: Option<u64>,
    /// Whether the repository is on a disk that also has the saved data.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_on_own_disk: bool,
    /// For a restore, its first id, if `restic copy` or `restic tag` has changed that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub original: Option<String>,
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
            tags: Vec::new(),
            cache: None,
        }
    }

    /// Returns its location as restic receives it, with the password of a REST server.
    pub fn url_with_login(&self) -> String {
        with_login(&self.url, &self.environment)
    }

    pub(crate) fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new("restic");
        command
            .env_remove("RESTIC_PASSWORD_FILE")
            .env_remove("RESTIC_PASSWORD_COMMAND")
            .env_remove("RESTIC_REPOSITORY_FILE");
        command
            .envs(&self.environment)
            .env("RESTIC_REPOSITORY", self.url_with_login())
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

    /// Returns the command that stores a snapshot with its tags. The caller adds the files.
    fn backup_command(&self, flags: &[&str]) -> Command {
        let mut command = self.command(&["backup"]);
        command.args(flags).args(["--quiet", "--json"]);
        command.args(self.tags.iter().map(|tag| format!("--tag={tag}")));
        command
    }

    /// Repeats an attempt while the repository is locked, and removes the locks of dead processes.
    pub(crate) fn unlocked<T>(
        &self,
        watch: Watch<'_>,
        mut attempt: impl FnMut(Watch<'_>) -> io::Result<T>,
    ) -> io::Result<T> {
        for round in 1..LOCK_ATTEMPTS {
            match attempt(&mut *watch) {
                Err(error) if is_locked(&error) => {}
                result => return result,
            }
            std::thread::sleep(if round == 1 { Duration::ZERO } else { LOCK_PAUSE });
            Running::start("restic", &mut self.command(&["unlock"]))?.finish(&[], &mut *watch)?;
        }
        attempt(watch)
    }

    pub(crate) fn run(&self, arguments: &[&str], watch: Watch<'_>) -> io::Result<()> {
        self.unlocked(watch, |watch| {
            Running::start("restic", &mut self.command(arguments))?.finish(&[], watch)
        })
    }

    pub(crate) fn run_briefly(&self, arguments: &[&str]) -> io::Result<()> {
        briefly(Running::start("restic", &mut self.command(arguments))?)
    }

    /// Runs a command that `finish` waits for, and returns a temporary file with its output.
    pub(crate) fn output(
        &self,
        arguments: &[&str],
        finish: impl FnOnce(Running) -> io::Result<()>,
    ) -> io::Result<File> {
        let mut output = tempfile::tempfile()?;
        finish(Running::start("restic", self.command(arguments).stdout(output.try_clone()?))?)?;
        output.rewind().map(|()| output)
    }

    /// Fails unless the repository exists and the password opens it. A wrong one is [`io::ErrorKind::PermissionDenied`], and
    /// silent storage [`io::ErrorKind::TimedOut`].
    pub fn open(&self) -> io::Result<()> {
        self.format().map(drop)
    }

    /// Returns the version of the repository's format.
    pub fn format(&self) -> io::Result<u32> {
        #[derive(Deserialize)]
        struct Config {
            version: u32,
        }
        self.check_version()?;
        let mut output =
            self.output(&["--no-lock", "cat", "config"], briefly).map_err(|error| {
                let is_wrong = error.to_string().contains("wrong password");
                if is_wrong {
                    io::Error::new(
                        io::ErrorKind::PermissionDenied,
                        "the recovery key does not open this repository",
                    )
                } else {
                    version::explain(error)
                }
            })?;
        // Releases before 0.14 print a line of text first.
        let text = program::read(&mut output)?;
        Ok(serde_json::from_str::<Config>(&text[text.find('{').unwrap_or(0)..])?.version)
    }

    /// Fails if this host's restic would ignore one of the credentials.
    fn check_version(&self) -> io::Result<()> {
        Requirement::of(0, self.environment.keys()).map_or(Ok(()), Requirement::check_installed)
    }

    /// Stores some entries of a directory, and returns how many files its `parent` lacks. A file that cannot be read fails it.
    /// restic does not read a file whose size and modification time are those in the parent.
    pub fn backup(
        &self,
        directory: &Path,
        names: &[&str],
        (parent, allocated_bytes): (Option<&str>, u64),
        watch: Watch<'_>,
    ) -> io::Result<(Snapshot, u64)> {
        let size = measure(names.iter().map(|name| directory.join(name)).collect(), &mut *watch)?;
        if let Some(link) = &size.binary_link {
            let link = link.strip_prefix(directory).unwrap_or(link).display();
            let failed = |error| io::Error::other(format!("{error}, or remove {link}"));
            BINARY_LINKS.check_installed().map_err(failed)?;
        }
        let mut tagged = self.clone();
        tagged.tags.extend([tag(BYTES, size.bytes), tag(ALLOCATED_BYTES, allocated_bytes)]);
        let flags = parent.map_or(vec!["--force"], |id| vec!["--parent", id, "--ignore-inode"]);
        let (snapshot, new_files) = tagged.store(directory, (&flags, names), watch)?;
        let is_described = self.tags.iter().any(|it| it.starts_with(&tag(SEAL, "")));
        let allocated_bytes = is_described.then_some(allocated_bytes);
        Ok((Snapshot { allocated_bytes, ..snapshot }, new_files))
    }

    /// Stores the paths in a `list`, each before a zero byte, as the parent of a backup.
    pub fn backup_base(
        &self,
        directory: &Path,
        list: &str,
        watch: Watch<'_>,
    ) -> io::Result<String> {
        let flags = ["--force", "--tag", BASE, "--files-from-raw", list];
        // It is no backup, so it must not be described as one.
        let untagged = Self { tags: Vec::new(), ..self.clone() };
        untagged.store(directory, (&flags, &[]), watch).map(|(snapshot, _)| snapshot.id)
    }

    /// Lists the snapshots of [`Self::backup_base`].
    pub fn base_ids(&self, watch: Watch<'_>) -> io::Result<Vec<String>> {
        let all = self.snapshots(watch)?.into_iter();
        Ok(all.filter(|it| it.tags.iter().any(|tag| tag == BASE)).map(|it| it.id).collect())
    }

    /// Lists the top directory of a snapshot, for which it reads a key, the index and a pack of data.
    pub fn probe(&self, id: &str, watch: Watch<'_>) -> io::Result<()> {
        self.open()?;
        let output =
            self.output(&["ls", "--no-lock", "--", id, "/"], |it| it.finish(&[], watch))?;
        // Some versions only warn of a missing snapshot.
        let exists = output.metadata()?.len() > 0;
        exists
            .then_some(())
            .ok_or_else(|| io::Error::other(format!("the repository lacks snapshot {id}")))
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
            let mut command = self.backup_command(flags);
            command.arg("--").args(names).current_dir(directory).stdout(output.try_clone()?);
            let result = Running::start("restic", &mut command)?.finish(&[], &mut *watch);
            let text = program::read(&mut output)?;
            if let (Err(_), Ok(incomplete), false) = (&result, summary(&text), self.tags.is_empty())
            {
                // The backup's own error says more than one of this.
                let _ = self.mark_incomplete(&incomplete.id, watch);
            }
            result?;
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
            let mut command =
                self.backup_command(&["--stdin", "--stdin-filename", name, "--tag", name]);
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
        let result = self.unlocked(&mut *watch, |watch| {
            let mut command = self.command(&["forget", "--quiet", "--prune", "--"]);
            Running::start_with_cleanup("restic", command.args(snapshots))?.finish(&[], watch)
        });
        // Other hosts would wait half an hour for the exclusive lock of a killed process.
        result.inspect_err(|_| drop(self.remove_stale_locks()))?;
        // Some versions of restic exit with 0 after the storage has denied the deletion.
        let left = self.snapshot_ids(watch)?;
        if left.iter().any(|it| snapshots.iter().any(|id| it.starts_with(id))) {
            return Err(io::Error::other(
                "the storage has kept them; if it is append-only, see `mesolith backup enable --help`",
            ));
        }
        Ok(())
    }

    /// Removes the locks of this host's dead processes, and those that were not refreshed for 30 minutes.
    pub fn remove_stale_locks(&self) -> io::Result<()> {
        self.run_briefly(&["unlock"])
    }
}

/// Waits for a command that only needs the storage to respond.
fn briefly(running: Running) -> io::Result<()> {
    running.finish_within(OPEN_TIMEOUT, SILENT)
}

fn is_locked(error: &io::Error) -> bool {
    error.to_string().contains("already locked")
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
