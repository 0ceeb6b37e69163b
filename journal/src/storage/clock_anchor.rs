//! The `clock` file, which ties the agreed time to the host's uptime. It lets a restarted member detect that its
//! system clock was stepped while it was down. After a reboot the file is ignored, so it is never synced.

use std::fs;
use std::io;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::identity::{with_checksum, without_checksum};

const FILE: &str = "clock";

/// Records that the time is now `time`.
pub(crate) fn save(dir: &Path, time: SystemTime) -> io::Result<()> {
    let (boot, uptime) =
        boot().ok_or_else(|| io::Error::other("cannot read the uptime in /proc"))?;
    let time_ms = time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
    fs::write(dir.join(FILE), with_checksum(&format!("{boot} {} {time_ms}", uptime.as_millis())))
}

/// Returns the recorded time plus the time since, if it was recorded during this boot.
pub(crate) fn load(dir: &Path) -> Option<SystemTime> {
    let content = fs::read_to_string(dir.join(FILE)).ok()?;
    let (boot, uptime) = boot()?;
    let (then, time) = without_checksum(&content)?.strip_prefix(&boot)?.trim().split_once(' ')?;
    let millis = |text: &str| text.parse().ok().map(Duration::from_millis);
    UNIX_EPOCH.checked_add(millis(time)?.checked_add(uptime.checked_sub(millis(then)?)?)?)
}

/// Returns the kernel's boot ID and the time since the boot, including suspension.
fn boot() -> Option<(String, Duration)> {
    let id = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    let seconds = fs::read_to_string("/proc/uptime").ok()?.split(' ').next()?.parse().ok()?;
    Some((id.trim().to_owned(), Duration::try_from_secs_f64(seconds).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_intact_anchor_from_this_boot_is_used() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let (path, time) = (dir.path().join(FILE), UNIX_EPOCH + Duration::from_hours(24));
        assert_eq!(load(dir.path()), None);
        save(dir.path(), time).expect("saved");
        let loaded = load(dir.path()).expect("the same boot");
        assert!((time..time + Duration::from_hours(24)).contains(&loaded));
        let content = fs::read_to_string(&path).expect("readable");
        fs::write(&path, content.replace(" 86400000", " 96400000")).expect("written");
        assert_eq!(load(dir.path()), None);
        fs::write(&path, with_checksum("another-boot 0 86400000")).expect("written");
        assert_eq!(load(dir.path()), None);
    }
}
