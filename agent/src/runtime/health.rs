//! Detects that this agent cannot run tasks, because a disk that every launch writes to is unusable.

use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use agent_config::Flags;
use nix::sys::statvfs::{FsFlags, statvfs};
use protocol::agents::HealthFault;
use protocol::size_text;
use tokio::sync::{Mutex, watch};
use tokio::time::{sleep, timeout};

/// Interval between checks of free space.
const INTERVAL: Duration = Duration::from_secs(2);
/// One in this many checks of a healthy agent also writes to the disks.
const CHECKS_PER_WRITE: u64 = 30;
/// A disk that takes longer to check counts as unresponsive.
const PROBE_TIMEOUT: Duration = Duration::from_secs(30);
/// The default of `--min-free-disk`, unless it exceeds this fraction of the disk.
const MIN_FREE_BYTES: u64 = 16 << 20;
const MIN_FREE_DIVISOR: u64 = 20;
/// A launch needs about this many inodes for its sandbox and runtime directory.
const MIN_FREE_INODES: u64 = 32;

/// The agent's current fault, if it has one.
#[derive(Debug)]
pub(crate) struct Health {
    directories: [PathBuf; 3],
    min_free_bytes: Option<u64>,
    fault: watch::Sender<Option<HealthFault>>,
    /// Held until a probe returns, so that a hung disk blocks only one thread.
    probing: Arc<Mutex<()>>,
}

impl Health {
    pub(crate) fn new(config: &Flags) -> Self {
        let work_dir = &config.work_dir;
        Self {
            directories: [work_dir.clone(), work_dir.join("slaves"), config.runtime_dir()],
            min_free_bytes: config.min_free_disk,
            fault: watch::Sender::new(None),
            probing: Arc::default(),
        }
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Option<HealthFault>> {
        self.fault.subscribe()
    }

    /// Checks the disks periodically. Never returns.
    pub(crate) async fn monitor(&self) {
        for round in (1..=CHECKS_PER_WRITE).cycle() {
            sleep(INTERVAL).await;
            self.update(round == CHECKS_PER_WRITE).await;
        }
    }

    /// Checks the disks now, including a test write, and returns the fault.
    pub(crate) async fn check(&self) -> Option<HealthFault> {
        self.update(true).await
    }

    async fn update(&self, writes: bool) -> Option<HealthFault> {
        let probing = async {
            let guard = Arc::clone(&self.probing).lock_owned().await;
            let was_faulty = self.fault.borrow().is_some();
            let probe = Probe {
                min_free_bytes: self.min_free_bytes,
                writes: writes || was_faulty,
                was_faulty,
            };
            let directories = self.directories.clone();
            let run = move || (directories.iter().find_map(|it| probe.run(it)), guard);
            tokio::task::spawn_blocking(run).await.ok()
        };
        let (found, _guard) = if let Ok(probed) = timeout(PROBE_TIMEOUT, probing).await {
            probed.map(|(found, guard)| (found, Some(guard)))?
        } else {
            let message = format!(
                "the disk of the work or runtime directory did not respond within {PROBE_TIMEOUT:?}"
            );
            (Some(fault("DISK_UNRESPONSIVE", message)), None)
        };
        if *self.fault.borrow() != found {
            if let Some(HealthFault { cause, message }) = &found {
                tracing::error!(cause, "cannot run tasks: {message}; pausing offers");
            } else {
                tracing::info!("the disks are usable again; resuming offers");
            }
            self.fault.send_replace(found.clone());
        }
        found
    }
}

/// The parameters of one check.
#[derive(Debug, Clone, Copy)]
struct Probe {
    min_free_bytes: Option<u64>,
    writes: bool,
    was_faulty: bool,
}

impl Probe {
    /// Checks one directory. Messages omit the free space, so that a fault stays the same while it lasts.
    fn run(self, directory: &Path) -> Option<HealthFault> {
        let error = match self.shortage(directory) {
            Ok(None) if self.writes => write_unnamed_file(directory).err()?,
            Ok(found) => return found,
            Err(error) => error,
        };
        let cause = match error.kind() {
            // A launch creates a missing directory.
            ErrorKind::NotFound => return None,
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => "DISK_FULL",
            ErrorKind::ReadOnlyFilesystem => "DISK_READ_ONLY",
            _ => "WRITE_FAILED",
        };
        Some(fault(cause, format!("cannot write to {}: {error}", directory.display())))
    }

    fn shortage(self, directory: &Path) -> io::Result<Option<HealthFault>> {
        let (disk, path) = (statvfs(directory)?, directory.display());
        let size = disk.blocks().saturating_mul(disk.fragment_size());
        let free = disk.blocks_available().saturating_mul(disk.fragment_size());
        let minimum = self.min_free_bytes.unwrap_or(MIN_FREE_BYTES.min(size / MIN_FREE_DIVISOR));
        // The margin keeps a disk near the threshold from pausing and resuming offers at every check.
        let needed = minimum.saturating_add(if self.was_faulty { minimum / 10 } else { 0 });
        // Some filesystems report no size or no inode count.
        let lacks_inodes =
            minimum > 0 && disk.files() > 0 && disk.files_available() < MIN_FREE_INODES;
        Ok(if disk.flags().contains(FsFlags::ST_RDONLY) {
            Some(fault("DISK_READ_ONLY", format!("the disk of {path} is read-only")))
        } else if size > 0 && free < needed {
            let minimum = size_text::format(minimum);
            Some(fault(
                "DISK_FULL",
                format!("the disk of {path} has less than {minimum} free (--min-free-disk)"),
            ))
        } else {
            lacks_inodes
                .then(|| fault("DISK_FULL", format!("the disk of {path} has run out of inodes")))
        })
    }
}

fn fault(cause: &str, message: String) -> HealthFault {
    HealthFault { cause: cause.to_owned(), message }
}

/// Writes one block to a file that has no name, so that nothing is left behind.
fn write_unnamed_file(directory: &Path) -> io::Result<()> {
    match File::options().write(true).mode(0o600).custom_flags(libc::O_TMPFILE).open(directory) {
        // Not every filesystem supports such files.
        Err(error) if error.raw_os_error() == Some(libc::EOPNOTSUPP) => Ok(()),
        opened => opened?.write_all(&[0; 4096]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn free_space_is_compared_with_the_minimum() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let cause = |min_free_bytes, path: &Path| {
            Probe { min_free_bytes, writes: true, was_faulty: true }.run(path).map(|it| it.cause)
        };
        assert_eq!(cause(Some(0), directory.path()), None);
        assert_eq!(cause(Some(u64::MAX), directory.path()).as_deref(), Some("DISK_FULL"));
        assert_eq!(cause(Some(u64::MAX), &directory.path().join("missing")), None);
        assert_eq!(directory.path().read_dir().expect("listed").count(), 0);

        let file = directory.path().join("file");
        std::fs::write(&file, "").expect("written");
        assert_eq!(cause(Some(0), &file).as_deref(), Some("WRITE_FAILED"));
    }
}
