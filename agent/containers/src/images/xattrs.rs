//! Restores file capabilities and `user.*` extended attributes of image files. Others are dropped: overlayfs reserves
//! `trusted.*`.

use std::ffi::OsStr;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use rustix::buffer::spare_capacity;
use rustix::fs::{XattrFlags, lgetxattr, llistxattr, lsetxattr};
use rustix::io::Errno;

use super::pax::{ENCODED_XATTR, XATTR};

/// Longest value, and longest list of names (`XATTR_SIZE_MAX`, `XATTR_LIST_MAX`).
const BYTES_MAX: usize = 64 << 10;

fn is_kept(name: &[u8]) -> bool {
    name == b"security.capability" || name.starts_with(b"user.")
}

/// Sets the attributes of a tar entry on a file. Call it last, because `chown` clears capabilities.
pub(super) fn set<R: Read>(entry: &mut tar::Entry<'_, R>, path: &Path) -> io::Result<()> {
    for record in entry.pax_extensions()?.into_iter().flatten() {
        let record = record?;
        let named =
            |prefix: &[u8]| record.key_bytes().strip_prefix(prefix).filter(|name| is_kept(name));
        if let Some(name) = named(XATTR) {
            set_one(path, name, record.value_bytes())?;
        } else if let Some(name) = named(ENCODED_XATTR) {
            set_one(
                path,
                name,
                &BASE64_STANDARD.decode(record.value_bytes()).map_err(io::Error::other)?,
            )?;
        }
    }
    Ok(())
}

/// Copies the attributes of one file to another.
pub(super) fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let mut names = Vec::with_capacity(BYTES_MAX);
    match llistxattr(from, spare_capacity(&mut names)) {
        Err(Errno::NOTSUP) => return Ok(()),
        listed => listed?,
    };
    for name in names.split(|byte| *byte == 0).filter(|name| is_kept(name)) {
        let mut value = Vec::with_capacity(BYTES_MAX);
        lgetxattr(from, OsStr::from_bytes(name), spare_capacity(&mut value))?;
        set_one(to, name, &value)?;
    }
    Ok(())
}

fn set_one(path: &Path, name: &[u8], value: &[u8]) -> io::Result<()> {
    match lsetxattr(path, OsStr::from_bytes(name), value, XattrFlags::empty()) {
        // Some filesystems have no attributes, only root may set capabilities, and symlinks support neither kind.
        Err(Errno::NOTSUP | Errno::PERM) => Ok(()),
        done => Ok(done?),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_user_attributes_and_capabilities_are_kept() {
        let work = tempfile::tempdir().expect("a temporary directory");
        let [unpacked, copied] = ["unpacked", "copied"].map(|name| work.path().join(name));
        let mut builder = tar::Builder::new(Vec::new());
        let records = [("user.note", "x"), ("trusted.overlay.opaque", "y")];
        let names = records.map(|(name, _)| format!("SCHILY.xattr.{name}"));
        let records =
            names.iter().zip(records).map(|(name, (_, value))| (&**name, value.as_bytes()));
        builder.append_pax_extensions(records).expect("archived");
        let mut header = tar::Header::new_ustar();
        header.set_size(0);
        header.set_mode(0o644);
        builder.append_data(&mut header, "file", &[][..]).expect("archived");
        let packed = builder.into_inner().expect("archived");
        let mut archive = tar::Archive::new(&packed[..]);
        let mut entry = archive.entries().expect("entries").next().expect("one").expect("read");
        entry.unpack(&unpacked).expect("extracted");
        set(&mut entry, &unpacked).expect("set");
        std::fs::write(&copied, "").expect("written");
        copy(&unpacked, &copied).expect("copied");
        if lsetxattr(work.path(), "user.note", b"x", XattrFlags::empty()) == Err(Errno::NOTSUP) {
            return agent_sys::testing::skip("requires extended attributes");
        }
        let mut found = [0; 64];
        let length = llistxattr(&copied, &mut found[..]).expect("listed");
        let own =
            found[..length].split(|byte| *byte == 0).filter(|name| !name.starts_with(b"security."));
        assert_eq!(own.collect::<Vec<_>>().concat(), b"user.note");
        let length = lgetxattr(&copied, "user.note", &mut found[..]).expect("read");
        assert_eq!(&found[..length], b"x");
    }
}
