//! Lists the processes of a container from its `/proc`.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

use serde::{Deserialize, Serialize};

/// Maximum number of bytes read from each file.
const FILE_BYTES_MAX: u64 = 64 << 10;
/// `USER_HZ`, the unit of CPU times.
const TICKS_PER_SECOND: u64 = 100;

/// A process, with the ids of its PID namespace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listed {
    pub pid: u32,
    pub parent: u32,
    /// Its name in the container's `/etc/passwd`, or else its number.
    pub user: String,
    pub cpu_seconds: u64,
    pub resident_kb: u64,
    pub command: String,
}

/// Lists all processes but this one.
pub(super) fn list(root: &Path) -> io::Result<Vec<Listed>> {
    let users = read(&root.join("etc/passwd")).unwrap_or_default();
    let entries = fs::read_dir(root.join("proc"))?.flatten();
    let mut all: Vec<_> = entries.filter_map(|it| describe(&it.path(), &users)).collect();
    all.retain(|it| it.pid != std::process::id());
    all.sort_by_key(|it| it.pid);
    Ok(all)
}

fn describe(directory: &Path, users: &str) -> Option<Listed> {
    let pid = directory.file_name()?.to_str()?.parse().ok()?;
    let (status, times) = (read(&directory.join("status"))?, read(&directory.join("stat"))?);
    let field =
        |name: &str| status.lines().find_map(|it| it.strip_prefix(name)?.split_whitespace().next());
    let ticks = times.rsplit_once(')')?.1.split_whitespace().skip(11).take(2);
    let ticks = ticks.filter_map(|it| it.parse::<u64>().ok()).fold(0, u64::saturating_add);
    let id = field("Uid:")?;
    let account = users.lines().find(|it| it.split(':').nth(2) == Some(id));
    let words = read(&directory.join("cmdline"))?.replace('\0', " ");
    Some(Listed {
        pid,
        parent: field("PPid:")?.parse().ok()?,
        user: account.and_then(|it| it.split(':').next()).unwrap_or(id).to_owned(),
        cpu_seconds: ticks / TICKS_PER_SECOND,
        resident_kb: field("VmRSS:").and_then(|it| it.parse().ok()).unwrap_or(0),
        command: match words.trim_end() {
            "" => format!("[{}]", field("Name:").unwrap_or_default()),
            words => words.to_owned(),
        },
    })
}

fn read(path: &Path) -> Option<String> {
    let mut bytes = Vec::new();
    File::open(path).ok()?.take(FILE_BYTES_MAX).read_to_end(&mut bytes).ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}
