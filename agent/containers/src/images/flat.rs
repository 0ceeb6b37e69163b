//! Flattens an image's layers into one directory, for the `copy` and `bind` backends.

use std::collections::HashMap;
use std::ffi::{OsStr, OsString};
use std::fs::{self, DirBuilder, File, Metadata};
use std::io::{self, Read, Seek};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, FileTypeExt, MetadataExt, lchown, symlink};
use std::path::{Path, PathBuf};

use agent_shim::container::image_root;
use agent_sys::remove::{clear, remove};
use agent_sys::{cancellable, disk_space};
use ring::digest::{SHA256, digest};
use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;
use tokio_util::sync::CancellationToken;

use super::layer::{self, OPAQUE, WHITEOUT};
use super::{Images, xattrs};
use crate::download::digest_text;

/// So much is copied before anybody asks whether it is still wanted, and whether there is room.
const PIECE_BYTES: u64 = 32 << 20;

/// Containers whose images are copied at the same time.
pub(super) const COPIES: usize = 4;

/// What the directory made of these layers is called.
pub(super) fn name(layers: &[String]) -> String {
    let digest = digest_text(&digest(&SHA256, layers.join(":").as_bytes()));
    layer::name(&digest).unwrap_or(digest)
}

/// Makes a new directory of what is in those of layers, the lowest first.
pub(super) fn join(layers: &[PathBuf], directory: &Path) -> io::Result<()> {
    fs::create_dir(directory)?;
    for (number, layer) in layers.iter().enumerate() {
        // Where one comes again it covers all that it was before.
        if !layers.iter().skip(number + 1).any(|upper| upper == layer) {
            lay(layer, directory, |from, to, _| fs::rename(from, to))?;
        }
    }
    // Whoever may not change the image has them all the same.
    image_root::make_places(directory)
}

impl Images {
    /// Copies each of these directories to where a container is to have it. Whoever has cancelled it has to wait: after that
    /// nothing is written any more.
    pub(crate) async fn copy(
        &self,
        all: Vec<(PathBuf, PathBuf)>,
        cancelled: &CancellationToken,
    ) -> io::Result<()> {
        let _permit = cancelled.run_until_cancelled(self.copying.acquire()).await;
        let cancelled = cancelled.clone();
        let copy_all = move || all.iter().try_for_each(|(from, to)| copy(from, to, &cancelled));
        tokio::task::spawn_blocking(copy_all).await.map_err(io::Error::other)?
    }
}

/// Copies what was joined to a new directory.
pub(super) fn copy(from: &Path, to: &Path, cancelled: &CancellationToken) -> io::Result<()> {
    let mut linked = HashMap::new();
    // It comes to be before all else of its container. Whoever found it would be root by a program in there.
    DirBuilder::new().recursive(true).mode(0o700).create(to)?;
    lay(from, to, |from, to, metadata| {
        cancellable::check(cancelled)?;
        if metadata.nlink() > 1 {
            if let Some(first) = linked.get(&metadata.ino()) {
                return fs::hard_link(first, to);
            }
            linked.insert(metadata.ino(), to.to_owned());
        }
        if metadata.is_symlink() {
            symlink(fs::read_link(from)?, to)?;
        } else if metadata.file_type().is_fifo() {
            nix::unistd::mkfifo(to, nix::sys::stat::Mode::empty())?;
        } else {
            copy_file(&File::open(from)?, &File::create_new(to)?, cancelled)?;
        }
        take_after(metadata, to)?;
        xattrs::copy(from, to)
    })
}

/// Copies what is in a file, and none of its holes. On file systems that can, both have the same blocks until one is
/// written to.
fn copy_file(mut from: &File, mut to: &File, cancelled: &CancellationToken) -> io::Result<()> {
    to.set_len(from.metadata()?.len())?;
    let mut next = 0;
    while let Some(begin) = find_data(from, next)? {
        cancellable::check(cancelled)?;
        let end = seek(from, SeekFrom::Hole(begin))?;
        next = end.min(begin + PIECE_BYTES);
        disk_space::take((next - begin) as usize, to)?;
        from.seek(io::SeekFrom::Start(begin))?;
        to.seek(io::SeekFrom::Start(begin))?;
        io::copy(&mut from.take(next - begin), &mut to)?;
    }
    Ok(())
}

/// Where something is written in a file, from there on.
fn find_data(file: &File, from: u64) -> io::Result<Option<u64>> {
    match seek(file, SeekFrom::Data(from)) {
        Err(Errno::NXIO) => Ok(None),
        found => Ok(Some(found?)),
    }
}

/// Puts each file of a layer into the directory of those below it with `put`, and takes away what the layer hides there.
fn lay(
    layer: &Path,
    below: &Path,
    mut put: impl FnMut(&Path, &Path, &Metadata) -> io::Result<()>,
) -> io::Result<()> {
    let disk = File::open(below)?;
    // Only of the directories that it is in more is known than that they are there: an image may have millions.
    let mut inside = PathBuf::new();
    let mut open = vec![(fs::metadata(layer)?, enter(layer, below)?)];
    while let Some((metadata, left)) = open.last_mut() {
        let Some(name) = left.pop() else {
            // what was put into it has changed its time
            take_after(metadata, &below.join(&inside))?;
            inside.pop();
            open.pop();
            continue;
        };
        disk_space::take(disk_space::BLOCK_BYTES, &disk)?;
        inside.push(name);
        let (from, to) = (layer.join(&inside), below.join(&inside));
        let metadata = fs::symlink_metadata(&from)?;
        if metadata.is_dir() {
            if !fs::symlink_metadata(&to).is_ok_and(|it| it.is_dir()) {
                take_away(&to)?;
                fs::create_dir(&to)?;
            }
            open.push((metadata, enter(&from, &to)?));
        } else {
            take_away(&to)?;
            put(&from, &to, &metadata)?;
            inside.pop();
        }
    }
    Ok(())
}

/// Takes away below what a layer hides in one of its directories; the names of what it has there itself.
fn enter(from: &Path, to: &Path) -> io::Result<Vec<OsString>> {
    let names = fs::read_dir(from)?.map(|entry| Ok(entry?.file_name()));
    let names = names.collect::<io::Result<Vec<_>>>()?;
    let (marks, names): (Vec<_>, Vec<_>) =
        names.into_iter().partition(|name| name.as_bytes().starts_with(WHITEOUT));
    marks.iter().try_for_each(|mark| hide(to, mark))?;
    Ok(names)
}

/// Takes away what a mark in a layer says.
fn hide(directory: &Path, mark: &OsStr) -> io::Result<()> {
    if mark.as_bytes() == OPAQUE {
        return clear(directory);
    }
    // `..` is no file of the directory
    let hidden = mark.as_bytes().strip_prefix(WHITEOUT).map(OsStr::from_bytes);
    let hidden = hidden.and_then(|hidden| Path::new(hidden).file_name());
    hidden.map_or(Ok(()), |hidden| take_away(&directory.join(hidden)))
}

fn take_away(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Ok(metadata) if metadata.is_dir() => remove(path),
        Ok(_) => fs::remove_file(path),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

/// Gives a file or directory the owner, rights and time of another one.
fn take_after(metadata: &Metadata, path: &Path) -> io::Result<()> {
    lchown(path, Some(metadata.uid()), Some(metadata.gid()))?;
    if !metadata.is_symlink() {
        fs::set_permissions(path, metadata.permissions())?;
    }
    layer::set_modified(path, metadata.mtime(), metadata.mtime_nsec())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{FileExt, PermissionsExt};
    use std::time::SystemTime;

    use super::*;

    fn write(layer: &Path, files: &[(&str, &str)]) {
        for (name, content) in files {
            let file = layer.join(name);
            fs::create_dir_all(file.parent().expect("a directory")).expect("made");
            fs::write(file, content).expect("written");
        }
    }

    fn files(directory: &Path) -> Vec<String> {
        let mut found = Vec::new();
        let mut left = vec![directory.to_owned()];
        while let Some(next) = left.pop() {
            for path in fs::read_dir(next).expect("listed").map(|it| it.expect("listed").path()) {
                let name = path.strip_prefix(directory).expect("inside").display().to_string();
                if path.is_dir() && !path.is_symlink() {
                    left.push(path);
                } else {
                    found.push(name);
                }
            }
        }
        found.retain(|name| !name.starts_with("etc/"));
        found.sort();
        found
    }

    #[test]
    fn upper_layers_cover_and_hide() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let [lower, upper, flat] = ["lower", "upper", "flat"].map(|name| work.path().join(name));
        write(
            &lower,
            &[("a/gone", ""), ("a/old", "1"), ("b/c/d", ""), ("dir/x", ""), ("file", "")],
        );
        symlink("a", lower.join("link")).expect("a link");
        let marks = [("a/.wh.gone", ""), ("b/.wh..wh..opq", ""), (".wh...", ""), (".wh.", "")];
        write(&upper, &marks);
        write(
            &upper,
            &[("a/old", "2"), ("b/new", ""), ("dir", ""), ("file/y", ""), ("link/z", "")],
        );
        join(&[upper.clone(), lower, upper], &flat).expect("joined");
        assert_eq!(files(&flat), ["a/old", "b/new", "dir", "file/y", "link/z"]);
        assert_eq!(fs::read_to_string(flat.join("a/old")).expect("read"), "2");
        assert!(flat.join("proc").is_dir() && flat.join("etc/hosts").is_file());
    }

    #[test]
    fn copies_are_like_what_they_are_made_of() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let [from, to] = ["from", "container/to"].map(|name| work.path().join(name));
        write(&from, &[("bin/busybox", "program")]);
        fs::hard_link(from.join("bin/busybox"), from.join("bin/sh")).expect("a link");
        symlink("/nowhere", from.join("bin/link")).expect("a link");
        let then = SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(1000);
        for (name, mode) in [("bin/busybox", 0o4711), ("bin", 0o1750)] {
            let path = from.join(name);
            fs::set_permissions(&path, fs::Permissions::from_mode(mode)).expect("changed");
            File::open(path).expect("opened").set_modified(then).expect("changed");
        }
        let awaited = CancellationToken::new();
        copy(&from, &to, &awaited).expect("copied");
        for (name, mode) in [("bin/sh", 0o4711), ("bin", 0o1750)] {
            let metadata = fs::metadata(to.join(name)).expect("copied");
            assert_eq!(metadata.permissions().mode() & 0o7777, mode);
            assert_eq!(metadata.modified().expect("known"), then);
        }
        let above = fs::metadata(work.path().join("container")).expect("made");
        assert_eq!(above.permissions().mode() & 0o7777, 0o700, "nobody else finds its programs");
        let inode = |name: &str| fs::metadata(to.join(name)).expect("copied").ino();
        assert_eq!(inode("bin/sh"), inode("bin/busybox"));
        assert_eq!(fs::read_link(to.join("bin/link")).expect("a link"), Path::new("/nowhere"));
        awaited.cancel();
        copy(&from, &work.path().join("late"), &awaited).expect_err("nobody waits for it");
    }

    #[test]
    fn holes_take_no_room_in_copies() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let [from, to] = ["from", "to"].map(|name| work.path().join(name));
        write(&from, &[("file", "begin")]);
        let file = File::options().write(true).open(from.join("file")).expect("opened");
        file.write_all_at(b"middle", 1 << 30).expect("written");
        file.set_len(3 << 30).expect("grown");
        copy(&from, &to, &CancellationToken::new()).expect("copied");
        let copied = File::open(to.join("file")).expect("copied");
        let metadata = copied.metadata().expect("known");
        assert_eq!(metadata.len(), 3 << 30);
        assert!(metadata.blocks() * 512 < 1 << 20, "{} blocks", metadata.blocks());
        for (place, expected) in [(0, b"begin\0"), (1 << 30, b"middle")] {
            let mut found = [0; 6];
            copied.read_exact_at(&mut found, place).expect("read");
            assert_eq!(&found, expected);
        }
    }
}
