//! Identifies an agent on its host by the device and inode of its work directory.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Returns a name that is unique on the host: the directory's device and inode, which are stable until a reboot.
pub fn identity(dir: &Path) -> io::Result<String> {
    fs::metadata(dir).map(|metadata| format!("{:x}-{:x}", metadata.dev(), metadata.ino()))
}

/// Returns whether a name has the format of [`identity`].
pub fn is_identity(name: &str) -> bool {
    let is_number = |part: &str| u64::from_str_radix(part, 16).is_ok();
    name.split_once('-').is_some_and(|(device, inode)| is_number(device) && is_number(inode))
}
