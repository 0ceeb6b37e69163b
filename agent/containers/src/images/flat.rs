//! Flattens an image's layers into one directory, for the `copy` and `bind` backends.

use std::collections::HashMap;
use std::ffi::{OsStr, OsString};
use std::fs::{self, DirBuilder, File, Metadata};
use std::io::{self, Read, Seek};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, lchown, symlink};
use std::path::{Path, PathBuf};

use agent_shim::container::image_root;
use agent_sys::remove::{clear, remove};
use agent_sys::{cancellable, disk_space};
use nix::sys::stat::{SFlag, mknod};
use ring::digest::{SHA256, digest};
use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;
use tokio_util::sync::CancellationToken;

use super::implied;
use super::layer::{self, OPAQUE, WHITEOUT};
use super::{Images, xattrs};
use crate::download::digest_text;

/// Bytes copied between checks for cancellation and free space.
const CHUNK_BYTES: u64 = 32 << 20;

/// Maximum number of containers whose images are copied concurrently.
pub(super) const COPIES: usize = 4;

/// Returns the name of the directory flattened from these layers.
pub(super) fn name(layers: &[String]) -> String {
    let digest = digest_text(&digest(&SHA256, layers.join(":").as_bytes()));
    layer::name(&digest).unwrap_or(digest)
}

/// Flattens the layers, lowest first, into a new directory.
pub(super) fn join(layers: &[PathBuf], directory: &Path) -> io::Result<()> {
    fs::create_dir(directory)?;
    for (number, layer) in layers.iter().enumerate() {
        // A repeated layer overrides its earlier occurrence completely.
        if !layers.iter().skip(number + 1).any(|upper| upper == layer) {
            place_files(layer, directory, enter, |from, to, _| fs::rename(from, to))?;
        }
    }
    // A read-only root filesystem needs the mount points too.
    image_root::create_mount_points(directory)
}

impl Images {
    /// Copies each source directory to its destination. After cancellation, the caller must await the result, so that
    /// nothing is written later.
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

/// Copies a directory without whiteouts, such as a flattened image, to a new one.
pub(crate) fn copy(from: &Path, to: &Path, cancelled: &CancellationToken) -> io::Result<()> {
    let mut linked = HashMap::new();
    // This creates the container's directory too. Its setuid programs would make any user with access root.
    DirBuilder::new().recursive(true).mode(0o700).create(to)?;
    place_files(
        from,
        to,
        |from, _| names_in(from),
        |from, to, metadata| {
            cancellable::check(cancelled)?;
            if metadata.nlink() > 1 {
                if let Some(first) = linked.get(&(metadata.dev(), metadata.ino())) {
                    return fs::hard_link(first, to);
                }
                linked.insert((metadata.dev(), metadata.ino()), to.to_owned());
            }
            if metadata.is_symlink() {
                symlink(fs::read_link(from)?, to)?;
            } else if metadata.is_file() {
                copy_file(&File::open(from)?, &File::create_new(to)?, cancelled)?;
            } else {
                let kind = SFlag::from_bits_truncate(metadata.mode());
                mknod(to, kind, nix::sys::stat::Mode::empty(), metadata.rdev())?;
            }
            copy_metadata(metadata, to)?;
            xattrs::copy(from, to)
        },
    )
}

/// Copies a file and preserves its holes. Uses reflinks where the filesystem supports them.
fn copy_file(mut from: &File, mut to: &File, cancelled: &CancellationToken) -> io::Result<()> {
    let original = from.metadata()?;
    to.set_len(original.len())?;
    let mut next = 0;
    while let Some(begin) = find_data(from, next)? {
        cancellable::check(cancelled)?;
        let end = seek(from, SeekFrom::Hole(begin))?;
        next = end.min(begin + CHUNK_BYTES);
        disk_space::check((next - begin) as usize, to)?;
        from.seek(io::SeekFrom::Start(begin))?;
        to.seek(io::SeekFrom::Start(begin))?;
        io::copy(&mut from.take(next - begin), &mut to)?;
    }
    // Space that was allocated in advance looks like a hole.
    let is_dense = |it: &Metadata| it.blocks() * 512 >= it.len();
    if is_dense(&original) && !is_dense(&to.metadata()?) {
        disk_space::allocate(to, original.len())?;
    }
    Ok(())
}

/// Returns the offset of the next data at or after `from`.
fn find_data(file: &File, from: u64) -> io::Result<Option<u64>> {
    match seek(file, SeekFrom::Data(from)) {
        Err(Errno::NXIO) => Ok(None),
        found => Ok(Some(found?)),
    }
}

/// Recreates the directories of `layer` in `below`, and places the files that `enter` lists with `put`.
fn place_files(
    layer: &Path,
    below: &Path,
    enter: fn(&Path, &Path) -> io::Result<Vec<OsString>>,
    mut put: impl FnMut(&Path, &Path, &Metadata) -> io::Result<()>,
) -> io::Result<()> {
    let disk = File::open(below)?;
    // Holds metadata only for the current ancestors, because an image may have millions of directories.
    let mut inside = PathBuf::new();
    let mut open = vec![(fs::metadata(layer)?, enter(layer, below)?)];
    while let Some((metadata, left)) = open.last_mut() {
        let Some(name) = left.pop() else {
            // Adding entries has changed its mtime.
            copy_metadata(metadata, &below.join(&inside))?;
            inside.pop();
            open.pop();
            continue;
        };
        disk_space::check(disk_space::BLOCK_BYTES, &disk)?;
        inside.push(name);
        let (from, to) = (layer.join(&inside), below.join(&inside));
        let mut metadata = fs::symlink_metadata(&from)?;
        if metadata.is_dir() {
            match fs::symlink_metadata(&to).ok().filter(Metadata::is_dir) {
                Some(lower) if implied::is_marked(&from) => metadata = lower,
                Some(_) => {}
                None => {
                    remove_if_exists(&to)?;
                    fs::create_dir(&to)?;
                }
            }
            open.push((metadata, enter(&from, &to)?));
        } else {
            remove_if_exists(&to)?;
            put(&from, &to, &metadata)?;
            inside.pop();
        }
    }
    Ok(())
}

fn names_in(directory: &Path) -> io::Result<Vec<OsString>> {
    fs::read_dir(directory)?.map(|entry| Ok(entry?.file_name())).collect()
}

/// Applies the whiteouts of a layer's directory, and returns the names of its other entries.
fn enter(from: &Path, to: &Path) -> io::Result<Vec<OsString>> {
    let (whiteouts, names): (Vec<_>, Vec<_>) =
        names_in(from)?.into_iter().partition(|name| name.as_bytes().starts_with(WHITEOUT));
    whiteouts.iter().try_for_each(|whiteout| apply_whiteout(to, whiteout))?;
    Ok(names)
}

/// Applies one whiteout.
fn apply_whiteout(directory: &Path, whiteout: &OsStr) -> io::Result<()> {
    if whiteout.as_bytes() == OPAQUE {
        return clear(directory);
    }
    // Ignores `..`.
    let hidden = whiteout.as_bytes().strip_prefix(WHITEOUT).map(OsStr::from_bytes);
    let hidden = hidden.and_then(|hidden| Path::new(hidden).file_name());
    hidden.map_or(Ok(()), |hidden| remove_if_exists(&directory.join(hidden)))
}

fn remove_if_exists(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Ok(metadata) if metadata.is_dir() => remove(path),
        Ok(_) => fs::remove_file(path),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

/// Sets the owner, mode and mtime of `path` from `metadata`.
pub(super) fn copy_metadata(metadata: &Metadata, path: &Path) -> io::Result<()> {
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
            fs::create_dir_all(file.parent().expect("a directory")).expect("created");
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
    fn upper_layers_override_and_white_out_files() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let [lower, upper, flat] = ["lower", "upper", "flat"].map(|name| work.path().join(name));
        write(
            &lower,
            &[("a/gone", ""), ("a/old", "1"), ("b/c/d", ""), ("dir/x", ""), ("file", "")],
        );
        symlink("a", lower.join("link")).expect("a link");
        let whiteouts = [("a/.wh.gone", ""), ("b/.wh..wh..opq", ""), (".wh...", ""), (".wh.", "")];
        write(&upper, &whiteouts);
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
    fn copies_preserve_metadata_and_links() {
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
        let cancellation = CancellationToken::new();
        copy(&from, &to, &cancellation).expect("copied");
        for (name, mode) in [("bin/sh", 0o4711), ("bin", 0o1750)] {
            let metadata = fs::metadata(to.join(name)).expect("copied");
            assert_eq!(metadata.permissions().mode() & 0o7777, mode);
            assert_eq!(metadata.modified().expect("known"), then);
        }
        let parent = fs::metadata(work.path().join("container")).expect("created");
        assert_eq!(parent.permissions().mode() & 0o7777, 0o700, "the directory is private");
        let inode = |name: &str| fs::metadata(to.join(name)).expect("copied").ino();
        assert_eq!(inode("bin/sh"), inode("bin/busybox"));
        assert_eq!(fs::read_link(to.join("bin/link")).expect("a link"), Path::new("/nowhere"));
        cancellation.cancel();
        copy(&from, &work.path().join("late"), &cancellation).expect_err("cancelled");
    }

    #[test]
    fn copies_preserve_preallocated_space() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let [from, to] = ["from", "to"].map(|name| work.path().join(name));
        fs::create_dir(&from).expect("created");
        let file = File::create(from.join("file")).expect("created");
        disk_space::allocate(&file, 4 << 20).expect("allocated");
        copy(&from, &to, &CancellationToken::new()).expect("copied");
        let copied = fs::metadata(to.join("file")).expect("copied");
        assert_eq!((copied.len() >> 20, copied.blocks() / 2048), (4, 4));
    }

    #[test]
    fn copies_preserve_holes() {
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
        for (offset, expected) in [(0, b"begin\0"), (1 << 30, b"middle")] {
            let mut found = [0; 6];
            copied.read_exact_at(&mut found, offset).expect("read");
            assert_eq!(&found, expected);
        }
    }
}
