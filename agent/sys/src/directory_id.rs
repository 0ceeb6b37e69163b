//! Identifies an agent on its host by the device and inode of its work directory.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// A name that tells the agent of this directory apart from others on the machine: device and inode, which stay what
/// they are for as long as the machine runs.
pub fn identity(dir: &Path) -> io::Result<String> {
    fs::metadata(dir).map(|metadata| format!("{:x}-{:x}", metadata.dev(), metadata.ino()))
}

/// Whether this could be the name of an agent.
pub fn is_identity(name: &str) -> bool {
    let is_number = |part: &str| u64::from_str_radix(part, 16).is_ok();
    name.split_once('-').is_some_and(|(device, inode)| is_number(device) && is_number(inode))
}
