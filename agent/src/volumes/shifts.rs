//! Undoes, at a restore, the changes of modification times with which a backup makes restic read a file.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use super::changes;

/// Seconds and nanoseconds.
pub(super) type Modified = (i64, i64);

/// Adds a file's own time to a list, as `SECONDS NANOSECONDS PATH` and a zero byte. Backups store this format.
pub(super) fn append(list: &mut Vec<u8>, path: &Path, (seconds, nanos): Modified) {
    list.extend(format!("{seconds} {nanos} ").bytes());
    list.extend(path.as_os_str().as_bytes().iter().chain(&[0]));
}

/// Gives the listed files of a restored volume their own times.
pub(super) fn undo(root: &Path, list: &[u8]) -> io::Result<()> {
    for (path, time) in list.split(|it| *it == 0).filter_map(parse) {
        if let Some((path, _)) = changes::find(root, path)? {
            changes::set_modified(&path, time)?;
        }
    }
    Ok(())
}

fn parse(entry: &[u8]) -> Option<(&Path, Modified)> {
    let mut fields = entry.splitn(3, |it| *it == b' ');
    let mut number = || str::from_utf8(fields.next()?).ok()?.parse::<i64>().ok();
    let time = (number()?, number()?);
    Some((Path::new(OsStr::from_bytes(fields.next()?)), time))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn only_listed_files_inside_the_volume_get_their_times() {
        let root = tempfile::tempdir().expect("a directory");
        let volume = root.path().join("volume");
        fs::create_dir(&volume).expect("created");
        let files = [volume.join("a b\n"), volume.join("other"), root.path().join("outside")];
        for file in &files {
            fs::write(file, "x").expect("written");
        }
        let mut list = b"corrupt\0".to_vec();
        for path in ["a b\n", "missing", "../outside"] {
            append(&mut list, Path::new(path), (7, 999_999_999));
        }
        undo(&volume, &list).expect("undone");
        let times = files.map(|it| it.metadata().map(|it| (it.mtime(), it.mtime_nsec())).ok());
        assert_eq!(times.map(|it| it == Some((7, 999_999_999))), [true, false, false]);
    }
}
