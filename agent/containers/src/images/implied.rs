//! Handles directories that a layer contains without an entry of their own.
//!
//! Such a directory keeps the owner and mode that a lower layer gave it. overlayfs takes them from the top layer, which
//! other images share, so an image that needs it gets one more layer with only these directories.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use agent_sys::file::proc_fd_path;
use agent_sys::root::Root;
use nix::fcntl::OFlag;
use rustix::fs::{XattrFlags, lgetxattr, lremovexattr, setxattr};

use super::{flat, layer};

const MARK: &str = "trusted.mesolith.implied";
/// Deeper directories are not corrected.
const DEPTH_MAX: usize = 64;

/// Marks a directory as implied, if the filesystem has extended attributes.
pub(super) fn mark(layer: &Root, path: &Path) {
    if let Ok(directory) = layer.find(path, OFlag::O_PATH | OFlag::O_DIRECTORY) {
        let _ = setxattr(proc_fd_path(&directory), MARK, b"", XattrFlags::empty());
    }
}

/// Removes the mark when the directory's entry follows its content.
pub(super) fn unmark(directory: &Path) {
    let _ = lremovexattr(directory, MARK);
}

pub(super) fn is_marked(directory: &Path) -> bool {
    lgetxattr(directory, MARK, &mut [0; 1]).is_ok()
}

/// Creates the correcting layer for `layers`, which are lowest first. Returns false if they need none.
pub(super) fn create_correction(layers: &[PathBuf], destination: &Path) -> io::Result<bool> {
    let highest_first: Vec<_> = layers.iter().rev().cloned().collect();
    correct_children(&highest_first, destination, 0)
}

/// Corrects the subdirectories of one merged directory, given as its parts in each layer.
fn correct_children(parts: &[PathBuf], destination: &Path, depth: usize) -> io::Result<bool> {
    let mut names = BTreeSet::<OsString>::new();
    // A directory that only the lowest part has is not merged.
    for part in parts.iter().take(parts.len().saturating_sub(1)).filter(|_| depth < DEPTH_MAX) {
        for entry in fs::read_dir(part)? {
            let entry = entry?;
            names.extend(entry.file_type()?.is_dir().then(|| entry.file_name()));
        }
    }
    let mut is_needed = false;
    for name in names {
        let (children, metadata): (Vec<_>, Vec<_>) =
            merged(parts.iter().map(|it| it.join(&name))).into_iter().unzip();
        let Some(shown) = metadata.first() else { continue };
        let explicit = children.iter().position(|it| !is_marked(it));
        let (right, destination) =
            (explicit.map_or(shown, |it| &metadata[it]), destination.join(name));
        let access = |it: &Metadata| (it.mode(), it.uid(), it.gid());
        if correct_children(&children, &destination, depth + 1)? || access(shown) != access(right) {
            fs::create_dir_all(&destination)?;
            flat::copy_metadata(right, &destination)?;
            is_needed = true;
        }
    }
    Ok(is_needed)
}

/// Returns the directories that overlayfs merges, out of the same path in each layer.
fn merged(candidates: impl Iterator<Item = PathBuf>) -> Vec<(PathBuf, Metadata)> {
    let mut merged = Vec::new();
    for path in candidates {
        let Ok(metadata) = path.symlink_metadata() else { continue };
        if !metadata.is_dir() {
            break;
        }
        let is_opaque = layer::is_opaque(&path);
        merged.push((path, metadata));
        if is_opaque {
            break;
        }
    }
    merged
}
