//! Parses `/proc/self/mountinfo` (proc(5)).

use std::ffi::OsString;
use std::fs;
use std::io;
use std::iter::successors;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

/// One mount.
#[derive(Debug, PartialEq)]
pub struct Mount {
    pub id: u64,
    /// The id of the parent mount.
    parent: u64,
    /// The device's `major:minor`. `root` is the directory of the device that is mounted.
    pub device: String,
    pub root: PathBuf,
    pub mount_point: PathBuf,
    /// The filesystem type.
    pub kind: String,
    /// Whether it has shared propagation.
    pub is_shared: bool,
    pub is_read_only: bool,
    /// Whether it ignores setuid bits and file capabilities.
    is_nosuid: bool,
}

impl Mount {
    fn read(line: &[u8]) -> Option<Self> {
        let words: Vec<_> = line.split(|byte| *byte == b' ').collect();
        let (own, of_file_system) = words.split_at(words.iter().position(|word| *word == b"-")?);
        let text = |word: &[u8]| String::from_utf8_lossy(word).into_owned();
        Some(Self {
            id: text(own.first()?).parse().ok()?,
            parent: text(own.get(1)?).parse().ok()?,
            device: text(own.get(2)?),
            root: path(own.get(3)?),
            mount_point: path(own.get(4)?),
            kind: text(of_file_system.get(1)?),
            is_read_only: own.get(5)?.starts_with(b"ro"),
            is_nosuid: own.get(5)?.split(|byte| *byte == b',').any(|option| option == b"nosuid"),
            is_shared: own.iter().skip(6).any(|word| word.starts_with(b"shared:")),
        })
    }
}

/// Decodes a path, which need not be UTF-8. Whitespace and backslashes are escaped as three octal digits.
fn path(word: &[u8]) -> PathBuf {
    let mut parts = word.split(|byte| *byte == b'\\');
    let mut bytes = parts.next().unwrap_or_default().to_vec();
    for (digits, rest) in parts.filter_map(|part| part.split_at_checked(3)) {
        bytes.extend(u8::from_str_radix(&String::from_utf8_lossy(digits), 8));
        bytes.extend(rest);
    }
    OsString::from_vec(bytes).into()
}

/// Returns all mounts, newest last.
pub fn all() -> io::Result<Vec<Mount>> {
    Ok(parse(&fs::read("/proc/self/mountinfo")?))
}

pub(crate) fn parse(table: &[u8]) -> Vec<Mount> {
    table.split(|byte| *byte == b'\n').filter_map(Mount::read).collect()
}

/// Returns the mount that contains a path without symlinks, ignoring covered mounts.
pub fn mount_at<'a>(path: &Path, all: &'a [Mount]) -> Option<&'a Mount> {
    let on_path: Vec<_> = all.iter().filter(|mount| path.starts_with(&mount.mount_point)).collect();
    let first_of = |is_next: &dyn Fn(&Mount) -> bool| {
        on_path
            .iter()
            .copied()
            .filter(|it| is_next(it))
            .min_by_key(|it| it.mount_point.as_os_str().len())
    };
    let is_top =
        |it: &Mount| on_path.iter().all(|parent| parent.id != it.parent || parent.id == it.id);
    // A mount on `/` does not change where path resolution starts.
    let below = |parent: &&Mount| {
        first_of(&|it| it.parent == parent.id && it.mount_point.parent().is_some())
    };
    // The file is not read atomically, so moved mounts can appear to form a cycle.
    successors(first_of(&is_top), below).take(on_path.len()).last()
}

/// Returns whether a setuid program could be written and run at or below a path without symlinks.
pub fn allows_setuid(path: &Path, all: &[Mount]) -> bool {
    let inner = all.iter().map(|it| it.mount_point.as_path()).filter(|it| it.starts_with(path));
    let mut mounts = inner.chain([path]).map(|it| mount_at(it, all));
    mounts.any(|mount| mount.is_none_or(|it| !it.is_nosuid && !it.is_read_only))
}

/// Returns the other paths at which a directory or a part of it is mounted, each with that part's own path.
pub fn elsewhere(directory: &Path, all: &[Mount]) -> Vec<(PathBuf, PathBuf)> {
    let Some(own) = mount_at(directory, all) else { return Vec::new() };
    let on_device = own.root.join(directory.strip_prefix(&own.mount_point).unwrap_or(directory));
    let found = |mount: &Mount| {
        let (mount_point, part) = match on_device.strip_prefix(&mount.root) {
            Ok(rest) => (mount.mount_point.join(rest), directory.to_owned()),
            Err(_) => (
                mount.mount_point.clone(),
                directory.join(mount.root.strip_prefix(&on_device).ok()?),
            ),
        };
        let is_other =
            !mount_point.starts_with(directory) && mount_at(&mount_point, all)?.id == mount.id;
        is_other.then_some((mount_point, part))
    };
    all.iter().filter(|mount| mount.device == own.device).filter_map(found).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mountinfo_lines_are_parsed() {
        let line = b"36 35 98:0 /\xe9 /a\\040b\\134 rw,noatime shared:1 master:2 - proc proc rw";
        let (root, mount_point) = (OsString::from_vec(b"/\xe9".to_vec()).into(), r"/a b\".into());
        let (device, kind) = ("98:0".to_owned(), "proc".to_owned());
        let mount = Mount {
            id: 36,
            parent: 35,
            device,
            root,
            mount_point,
            kind,
            is_shared: true,
            is_read_only: false,
            is_nosuid: false,
        };
        assert_eq!(Mount::read(line), Some(mount));
        assert_eq!(Mount::read(b"36 35"), None);
    }

    #[test]
    fn setuid_programs_need_a_writable_mount_without_nosuid() {
        let all = parse(
            b"1 0 8:1 / / rw - ext4 a rw
2 1 8:2 / /nfs rw,nosuid,nodev - nfs b rw
3 2 8:3 / /nfs/blog/disk rw - ext4 c rw
4 2 8:4 / /nfs/shop/archive ro - ext4 d ro
5 1 8:1 /srv/shop /srv/shop rw,nosuid - ext4 a rw",
        );
        let paths = ["/srv", "/srv/shop", "/nfs/shop", "/nfs/blog"];
        let found = paths.map(|path| allows_setuid(Path::new(path), &all));
        assert_eq!(found, [true, false, false, true]);
    }

    /// Each mount is given as its id, parent id, device, root and mount point.
    fn check(mounts: &[&str], directory: &str, expected: &[&str]) {
        let read = |it: &&str| Mount::read(format!("{it} rw - ext4 /dev/x rw").as_bytes());
        let all: Vec<_> = mounts.iter().map(|it| read(it).expect("a mount")).collect();
        let found = elsewhere(Path::new(directory), &all);
        let places: Vec<_> = found.iter().map(|(mount_point, _)| mount_point.as_path()).collect();
        assert_eq!(places, expected.iter().map(Path::new).collect::<Vec<_>>(), "{directory}");
    }

    #[test]
    fn a_directory_is_found_wherever_it_is_mounted() {
        let all = [
            "1 0 8:1 / /",
            "2 1 8:2 / /data",
            "3 1 8:2 /agent /var/lib/agent",
            "4 1 8:2 /agent/slaves /part",
            "5 1 8:2 /other /other",
            "6 1 8:1 / /host",
        ];
        check(&all, "/data/agent", &["/var/lib/agent", "/part"]);
        check(&all, "/var/lib/agent", &["/data/agent", "/part"]);
        check(&all, "/home/x", &["/host/home/x"]);
        check(&all, "/other", &["/data/other"]);
    }

    #[test]
    fn covered_mounts_are_ignored() {
        let (root, second) = ("1 1 8:1 / /", "2 1 8:1 /agent /m/agent");
        check(&[root, second], "/agent", &["/m/agent"]);
        check(&[root, second, "3 2 8:2 / /m/agent"], "/agent", &[]);
        check(&[root, second, "3 1 8:2 / /m"], "/agent", &[]);
        check(&[root, second, "3 1 8:2 / /"], "/agent", &["/m/agent"]);
        check(&[root, "3 1 8:2 / /m", "2 3 8:1 /agent /m/agent"], "/agent", &["/m/agent"]);
        check(
            &[root, "2 1 8:2 / /agent/x", "3 1 8:3 / /agent", "4 1 8:3 / /m"],
            "/agent/x",
            &["/m/x"],
        );
    }
}
