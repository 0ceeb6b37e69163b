//! Directories that only their owner can list, and that other users can traverse only with an entry in the ACL (acl(5)).

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use rustix::fs::{XattrFlags, getxattr, setxattr};
use rustix::io::Errno;

/// The mode of a private directory without an ACL.
pub const MODE: u32 = 0o700;

const ACCESS_ACL: &str = "system.posix_acl_access";
/// The encoding of `linux/posix_acl_xattr.h`: a version, and entries of a tag, permissions and an id.
const VERSION: u32 = 2;
const ENTRY_BYTES: usize = 8;
const ATTRIBUTE_BYTES_MAX: usize = 64 << 10;
const OWNER: u16 = 0x01;
const USER: u16 = 0x02;
const GROUP: u16 = 0x04;
const MASK: u16 = 0x10;
const OTHER: u16 = 0x20;
const SEARCH: u16 = 1;

/// Serializes the changes, which read an ACL and write it back.
static CHANGES: Mutex<()> = Mutex::new(());

/// Returns whether every user can traverse a directory.
pub fn is_open(directory: &Path) -> io::Result<bool> {
    Ok(directory.metadata()?.mode() & 0o001 != 0)
}

/// Makes an open directory private, and lets `users` traverse it.
pub fn close(directory: &Path, users: &BTreeSet<u32>) -> io::Result<()> {
    let _guard = CHANGES.lock().unwrap_or_else(PoisonError::into_inner);
    if !is_open(directory)? {
        Ok(())
    } else if users.is_empty() {
        fs::set_permissions(directory, Permissions::from_mode(MODE))
    } else {
        set_users(directory, users)
    }
}

/// Lets a user traverse a directory.
pub fn admit(directory: &Path, user: u32) -> io::Result<()> {
    let _guard = CHANGES.lock().unwrap_or_else(PoisonError::into_inner);
    if is_open(directory)? {
        return Ok(());
    }
    let mut users = users_of(directory)?;
    users.insert(user);
    set_users(directory, &users)
}

fn users_of(directory: &Path) -> io::Result<BTreeSet<u32>> {
    let mut acl = vec![0; ATTRIBUTE_BYTES_MAX];
    let length = match getxattr(directory, ACCESS_ACL, &mut acl[..]) {
        Err(Errno::NODATA | Errno::OPNOTSUPP) => 0,
        length => length?,
    };
    let entries = acl.get(size_of_val(&VERSION)..length).unwrap_or_default();
    let users = entries.chunks(ENTRY_BYTES).filter(|entry| entry.starts_with(&USER.to_le_bytes()));
    Ok(users.filter_map(|entry| Some(u32::from_le_bytes(*entry.last_chunk()?))).collect())
}

/// Replaces the ACL. On a filesystem without ACLs, every user can then traverse the directory, but not list it.
fn set_users(directory: &Path, users: &BTreeSet<u32>) -> io::Result<()> {
    let entries = [(OWNER, 0o7, u32::MAX)]
        .into_iter()
        .chain(users.iter().map(|user| (USER, SEARCH, *user)))
        .chain([(GROUP, 0, u32::MAX), (MASK, SEARCH, u32::MAX), (OTHER, 0, u32::MAX)]);
    let mut acl = VERSION.to_le_bytes().to_vec();
    for (tag, permissions, id) in entries {
        acl.extend([tag, permissions].into_iter().flat_map(u16::to_le_bytes));
        acl.extend(id.to_le_bytes());
    }
    match setxattr(directory, ACCESS_ACL, &acl, XattrFlags::empty()) {
        Err(Errno::OPNOTSUPP) => fs::set_permissions(directory, Permissions::from_mode(0o711)),
        written => Ok(written?),
    }
}
