//! The file through which the agent passes the end of a lease to shims, and a shim's watch over it.
//!
//! The file has the deadline in milliseconds of `CLOCK_BOOTTIME`, which no correction of the date moves and which counts
//! during a suspension. A check value ties it to this boot. Each shim holds a shared lock on it while its container exists.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::sys::timerfd::{ClockId, Expiration, TimerFd, TimerFlags, TimerSetTimeFlags};

/// How often a shim reads the file, because a lease can also end early.
const POLL_MS: u64 = 500;

/// Returns the time since the boot. If the clock fails, every limited lease has ended.
pub fn now_ms() -> u64 {
    let now = nix::time::clock_gettime(nix::time::ClockId::CLOCK_BOOTTIME);
    now.map_or(u64::MAX - 1, |now| Duration::from(now).as_millis() as u64)
}

/// Returns a number that differs in every boot.
fn boot() -> io::Result<u64> {
    // FNV-1a, which every release computes alike.
    let mix = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
    Ok(fs::read("/proc/sys/kernel/random/boot_id")?.into_iter().fold(0xcbf2_9ce4_8422_2325, mix))
}

/// Returns `None` for a file of another boot, or one that is being written.
fn read(file: &File, boot: u64) -> Option<u64> {
    let mut bytes = [0; 16];
    file.read_exact_at(&mut bytes, 0).ok()?;
    let both = u128::from_le_bytes(bytes);
    let (deadline_ms, check) = (both as u64, (both >> 64) as u64);
    (deadline_ms ^ boot == check).then_some(deadline_ms)
}

/// The file of one lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseFile(pub PathBuf);

impl LeaseFile {
    /// Returns the file of a lease in the agent's directory of leases.
    pub fn of(directory: &Path, name: &str) -> Self {
        Self(directory.join(format!("lease{}", name.replace('/', "_"))))
    }

    /// Returns the end of the lease, or 0 if it has none in this boot.
    pub fn deadline_ms(&self) -> u64 {
        File::open(&self.0).ok().and_then(|file| read(&file, boot().ok()?)).unwrap_or(0)
    }

    /// Overwrites the deadline in place, which needs neither free space nor a flush.
    pub fn write(&self, deadline_ms: u64) -> io::Result<()> {
        let both = u128::from(deadline_ms ^ boot()?) << 64 | u128::from(deadline_ms);
        let mut options = OpenOptions::new();
        let file = options.write(true).create(true).truncate(false).mode(0o600).open(&self.0)?;
        file.write_all_at(&both.to_le_bytes(), 0)
    }

    /// Returns whether a container may depend on the lease. One that starts later reads the current deadline first.
    pub fn is_used(&self) -> bool {
        match File::open(&self.0) {
            Ok(file) => {
                matches!(file.try_lock(), Err(TryLockError::WouldBlock | TryLockError::Error(_)))
            }
            Err(error) => error.kind() != io::ErrorKind::NotFound,
        }
    }
}

/// A shim's watch over the lease of its container.
#[derive(Debug)]
pub(crate) struct Watch {
    file: File,
    boot: u64,
    deadline_ms: u64,
    timer: TimerFd,
}

impl Watch {
    /// Fails unless the lease is valid.
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        let ended = || io::Error::other("its host does not have the lease on its volumes");
        let file = File::open(path).map_err(|_| ended())?;
        file.lock_shared()?;
        let flags = TimerFlags::TFD_CLOEXEC | TimerFlags::TFD_NONBLOCK;
        let timer = TimerFd::new(ClockId::CLOCK_BOOTTIME, flags)?;
        let mut watch = Self { file, boot: boot()?, deadline_ms: 0, timer };
        if watch.is_valid() { Ok(watch) } else { Err(ended()) }
    }

    /// Reads the deadline, and sets the timer to the next check.
    pub(crate) fn is_valid(&mut self) -> bool {
        self.deadline_ms = read(&self.file, self.boot).unwrap_or(self.deadline_ms);
        let now_ms = now_ms();
        let next = Duration::from_millis(self.deadline_ms.min(now_ms.saturating_add(POLL_MS)));
        let (next, flags) =
            (Expiration::OneShot(next.into()), TimerSetTimeFlags::TFD_TIMER_ABSTIME);
        now_ms < self.deadline_ms && self.timer.set(next, flags).is_ok()
    }

    /// Returns the descriptor that is readable when the next check is due.
    pub(crate) fn timer(&self) -> BorrowedFd<'_> {
        self.timer.as_fd()
    }

    /// Stops the timer. The lock stays until the watch is dropped.
    pub(crate) fn stop(&self) {
        let _ = self.timer.unset();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_watch_follows_the_deadlines_of_this_boot() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let lease = LeaseFile::of(directory.path(), "/shop/db#0");
        assert!(Watch::open(&lease.0).is_err() && !lease.is_used());
        fs::write(&lease.0, [0xff; 16]).expect("written");
        assert!(Watch::open(&lease.0).is_err(), "the deadline is from another boot");
        lease.write(u64::MAX).expect("written");
        let mut watch = Watch::open(&lease.0).expect("valid");
        assert!(lease.is_used() && watch.is_valid());
        lease.write(now_ms()).expect("written");
        assert!(!watch.is_valid() && lease.is_used());
    }
}
