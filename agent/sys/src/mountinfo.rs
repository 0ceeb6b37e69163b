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
    /// The mount in which its place is.
    parent: u64,
    /// The numbers of its device, and which directory of that is at its place.
    pub device: String,
    pub root: PathBuf,
    pub place: PathBuf,
    /// Its file system's.
    pub kind: String,
    /// Whether what is mounted in there can be seen by others.
    pub is_shared: bool,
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
            place: path(own.get(4)?),
            kind: text(of_file_system.get(1)?),
            is_shared: own.iter().skip(6).any(|word| word.starts_with(b"shared:")),
        })
    }
}

/// Paths need not be text. Blanks and backslashes in them are written as a backslash and three octal digits.
fn path(word: &[u8]) -> PathBuf {
    let mut pieces = word.split(|byte| *byte == b'\\');
    let mut bytes = pieces.next().unwrap_or_default().to_vec();
    for (digits, rest) in pieces.filter_map(|piece| piece.split_at_checked(3)) {
        bytes.extend(u8::from_str_radix(&String::from_utf8_lossy(digits), 8));
        bytes.extend(rest);
    }
    OsString::from_vec(bytes).into()
}

/// All of them, the newest last.
pub fn all() -> io::Result<Vec<Mount>> {
    let lines = fs::read("/proc/self/mountinfo")?;
    Ok(lines.split(|byte| *byte == b'\n').filter_map(Mount::read).collect())
}

/// The mount that a path without links leads into. Others on its way may have been covered.
pub fn mount_at<'a>(path: &Path, all: &'a [Mount]) -> Option<&'a Mount> {
    let on_way: Vec<_> = all.iter().filter(|mount| path.starts_with(&mount.place)).collect();
    let first_of = |is_next: &dyn Fn(&Mount) -> bool| {
        on_way.iter().copied().filter(|it| is_next(it)).min_by_key(|it| it.place.as_os_str().len())
    };
    let is_top = |it: &Mount| on_way.iter().all(|above| above.id != it.parent || above.id == it.id);
    // What is mounted on `/` does not change where ways begin.
    let below =
        |above: &&Mount| first_of(&|it| it.parent == above.id && it.place.parent().is_some());
    // The file is not read at one moment, and may say anything of mounts that were moved meanwhile.
    successors(first_of(&is_top), below).take(on_way.len()).last()
}

/// Where else a directory is found, or a part of it, each with that part's own path.
pub fn elsewhere(directory: &Path, all: &[Mount]) -> Vec<(PathBuf, PathBuf)> {
    let Some(own) = mount_at(directory, all) else { return Vec::new() };
    let on_device = own.root.join(directory.strip_prefix(&own.place).unwrap_or(directory));
    let found = |mount: &Mount| {
        let (place, part) = match on_device.strip_prefix(&mount.root) {
            Ok(rest) => (mount.place.join(rest), directory.to_owned()),
            Err(_) => {
                (mount.place.clone(), directory.join(mount.root.strip_prefix(&on_device).ok()?))
            }
        };
        let is_other = !place.starts_with(directory) && mount_at(&place, all)?.id == mount.id;
        is_other.then_some((place, part))
    };
    all.iter().filter(|mount| mount.device == own.device).filter_map(found).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mounts_are_read_as_the_kernel_writes_them() {
        let line = b"36 35 98:0 /\xe9 /a\\040b\\134 rw,noatime shared:1 master:2 - proc proc rw";
        let (root, place) = (OsString::from_vec(b"/\xe9".to_vec()).into(), r"/a b\".into());
        let (device, kind) = ("98:0".to_owned(), "proc".to_owned());
        let mount = Mount { id: 36, parent: 35, device, root, place, kind, is_shared: true };
        assert_eq!(Mount::read(line), Some(mount));
        assert_eq!(Mount::read(b"36 35"), None);
    }

    /// Mounts are their id, that of their parent, device, root and place.
    fn check(mounts: &[&str], directory: &str, expected: &[&str]) {
        let read = |it: &&str| Mount::read(format!("{it} rw - ext4 /dev/x rw").as_bytes());
        let all: Vec<_> = mounts.iter().map(|it| read(it).expect("a mount")).collect();
        let found = elsewhere(Path::new(directory), &all);
        let places: Vec<_> = found.iter().map(|(place, _)| place.as_path()).collect();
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
    fn it_is_not_found_where_something_else_covers_it() {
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
