//! Keeps the network of one index from affecting the next: its sockets, its files in `/etc` and its host name.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use nix::fcntl::AT_FDCWD;
use nix::sched::{CloneFlags, setns};

use super::snapshot::Stamp;
use crate::container::spec::Spec;
use crate::counters;

/// The length of a host name that the agent derives from the container's id.
const HOSTNAME_DIGITS: usize = 12;

/// The network of a container before its first index.
pub(super) struct Network {
    /// `sockstat` and `sockstat6` of its own namespace.
    statistics: Vec<File>,
    /// The agent may listen in that namespace.
    sockets: Option<u64>,
    /// Such as `/etc/hosts`, which an index may write.
    files: Vec<Stamp>,
    /// The position and the text of each of those that contain the host name, once that has changed.
    named: Option<Vec<(usize, File, String)>>,
    /// Its host name, if that is generated.
    hostname: Option<u64>,
}

impl Network {
    pub(super) fn of(spec: &Spec) -> io::Result<Self> {
        let statistics =
            spec.network.as_deref().map(open_statistics).transpose()?.unwrap_or_default();
        let files = spec.file_system.iter().flat_map(|file_system| &file_system.own_files);
        let id = spec.directory.file_name().unwrap_or_default().to_string_lossy().replace('-', "");
        let generated =
            spec.hostname.as_deref().filter(|name| id.get(..HOSTNAME_DIGITS) == Some(*name));
        Ok(Self {
            sockets: count_sockets(&statistics),
            statistics,
            files: files.map(|path| Stamp::take(AT_FDCWD, path)).collect::<io::Result<_>>()?,
            named: None,
            hostname: generated.and_then(|name| u64::from_str_radix(name, 16).ok()),
        })
    }

    /// Returns whether the last index has changed no file, and left no TCP socket that still holds its port.
    pub(super) fn is_unchanged(&mut self) -> bool {
        self.sockets.is_some()
            && count_sockets(&self.statistics) == self.sockets
            && self.files.iter_mut().all(|stamp| stamp.is_unchanged(AT_FDCWD))
    }

    /// Replaces a generated host name. Programs build unique file names from it and their PID, which is always the same.
    pub(super) fn rename(&mut self, spec: &mut Spec) -> io::Result<()> {
        let Some(number) = &mut self.hostname else { return Ok(()) };
        *number = (*number + 1) % (1 << (4 * HOSTNAME_DIGITS));
        let new = format!("{:0HOSTNAME_DIGITS$x}", *number);
        let old = spec.hostname.replace(new.clone()).unwrap_or_default();
        for (_, value) in spec.environment.iter_mut().filter(|(_, value)| *value == old) {
            value.clone_from(&new);
        }
        let named = self.named.take().map_or_else(|| open_containing(&self.files, &old), Ok)?;
        for (position, file, text) in self.named.insert(named) {
            // Writing all of it also undoes an edit that has kept the size, within one tick of the ctime's clock.
            *text = text.replace(&old, &new);
            file.write_all_at(text.as_bytes(), 0)?;
            self.files[*position] = Stamp::take(AT_FDCWD, self.files[*position].path())?;
        }
        Ok(())
    }
}

/// Opens the files that contain a host name, and returns each with its position and text.
fn open_containing(files: &[Stamp], name: &str) -> io::Result<Vec<(usize, File, String)>> {
    let mut found = Vec::new();
    for (position, stamp) in files.iter().enumerate() {
        let file = File::options().read(true).write(true).open(stamp.path())?;
        let text = io::read_to_string(&file)?;
        if text.contains(name) {
            found.push((position, file, text));
        }
    }
    Ok(found)
}

/// Opens files of `/proc/self/net`, which describe the namespace in which they were opened.
fn open_in(namespace: &Path, names: [&str; 2]) -> io::Result<[io::Result<File>; 2]> {
    let own = File::open("/proc/self/ns/net")?;
    setns(File::open(namespace)?, CloneFlags::CLONE_NEWNET)?;
    let files = names.map(|name| File::open(Path::new("/proc/self/net").join(name)));
    setns(own, CloneFlags::CLONE_NEWNET)?;
    Ok(files)
}

fn open_statistics(namespace: &Path) -> io::Result<Vec<File>> {
    let [v4, v6] = open_in(namespace, ["sockstat", "sockstat6"])?;
    Ok(std::iter::once(v4?).chain(v6.ok()).collect())
}

/// Returns whether a namespace has no socket, and has never sent or received a packet. Such a namespace has no tracked
/// flow, no peer that knows it, and no traffic that would count for another task.
pub(super) fn is_unused(namespace: &Path) -> io::Result<bool> {
    let [sockets, interfaces] = open_in(namespace, ["sockstat", "dev"])?;
    Ok(counters::number(&sockets?, "sockets: used ") == Some(0)
        && has_no_traffic(&io::read_to_string(interfaces?)?))
}

/// Returns whether all counters in the text of `/proc/net/dev` are 0.
fn has_no_traffic(interfaces: &str) -> bool {
    let lines = interfaces.lines().filter_map(|line| Some(line.split_once(':')?.1));
    lines.flat_map(str::split_whitespace).all(|counter| counter == "0")
}

/// Counts the TCP sockets, including those in `TIME_WAIT`. The line's other numbers are those of the whole host.
fn count_sockets(statistics: &[File]) -> Option<u64> {
    let count = |line: &str| -> Option<u64> {
        let pairs = line.split(' ').zip(line.split(' ').skip(1));
        let own = pairs.filter(|(name, _)| matches!(*name, "inuse" | "tw"));
        own.map(|(_, number)| number.parse::<u64>().ok()).sum()
    };
    statistics.iter().map(|file| counters::parse(file, "TCP", count)).sum()
}
