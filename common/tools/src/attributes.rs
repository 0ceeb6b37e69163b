//! The extended attributes that an archive can give a file: ACLs, capabilities and `user.*`. Others are dropped, because overlayfs
//! and the agent reserve `trusted.*`, and security modules assign their own labels.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io::{self, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use rustix::buffer::spare_capacity;
use rustix::fs::{XattrFlags, getxattr, listxattr, llistxattr, lremovexattr, lsetxattr};
use rustix::io::Errno;

use crate::acl::Acl;
use crate::pax::{ACL, ENCODED_XATTR, XATTR};

const CAPABILITY: &[u8] = b"security.capability";
/// The prefix of an ACL's name, which ends with `access` or `default`.
const POSIX_ACL: &[u8] = b"system.posix_acl_";
const ACCESS_ACL: &[u8] = b"system.posix_acl_access";
const DEFAULT_ACL: &[u8] = b"system.posix_acl_default";
/// The prefix of a record for a name that no key can hold. The name and the value are in base64.
const ENCODED_NAME: &[u8] = b"MESOLITH.xattr64.";
/// Longest value, and longest list of names (`XATTR_SIZE_MAX`, `XATTR_LIST_MAX`).
const BYTES_MAX: usize = 64 << 10;

fn is_acl(name: &[u8]) -> bool {
    name == ACCESS_ACL || name == DEFAULT_ACL
}

fn is_kept(name: &[u8]) -> bool {
    name == CAPABILITY || name.starts_with(b"user.") || is_acl(name)
}

/// Returns the kept names of those that `list` writes.
fn names(list: impl FnOnce(&mut Vec<u8>) -> Result<usize, Errno>) -> io::Result<Vec<Vec<u8>>> {
    let mut all = Vec::with_capacity(BYTES_MAX);
    match list(&mut all) {
        Err(Errno::NOTSUP) => return Ok(Vec::new()),
        listed => listed?,
    };
    Ok(all.split(|byte| *byte == 0).filter(|name| is_kept(name)).map(<[u8]>::to_vec).collect())
}

/// Returns whether the filesystem of a directory stores ACLs and `user.*`.
pub fn are_supported(directory: &Path) -> bool {
    let is_known = |name: &[u8]| {
        getxattr(directory, OsStr::from_bytes(name), &mut [0_u8; 0][..]) != Err(Errno::NOTSUP)
    };
    is_known(ACCESS_ACL) && is_known(b"user.mesolith")
}

/// The names and values of one file's attributes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Attributes(BTreeMap<Vec<u8>, Vec<u8>>);

impl Attributes {
    /// Reads those of a file. It follows a symlink.
    pub fn read(path: &Path) -> io::Result<Self> {
        let mut attributes = Self::default();
        for name in names(|all| listxattr(path, spare_capacity(all)))? {
            let mut value = Vec::with_capacity(BYTES_MAX);
            match getxattr(path, OsStr::from_bytes(&name), spare_capacity(&mut value)) {
                // A task has just removed it.
                Err(Errno::NODATA) => continue,
                read => read?,
            };
            attributes.0.insert(name, value);
        }
        Ok(attributes)
    }

    /// Reads those of a tar entry. A value with a line feed needs a [`PaxFilter`](crate::pax::PaxFilter), unless
    /// [`Self::append`] has written it.
    pub fn of<R: Read>(entry: &mut tar::Entry<'_, R>) -> io::Result<Self> {
        let mut attributes = Self::of_xattr_records(entry)?;
        for record in entry.pax_extensions()?.into_iter().flatten().filter_map(Result::ok) {
            let Some(kind) = record.key_bytes().strip_prefix(ACL) else { continue };
            let (name, text) = ([POSIX_ACL, kind].concat(), record.value_bytes());
            if is_acl(&name) && !text.is_empty() && !attributes.0.contains_key(&name) {
                attributes.0.insert(name, Acl::parse(&String::from_utf8_lossy(text))?.encode());
            }
        }
        Ok(attributes)
    }

    /// Like [`Self::of`], for an image's layer, whose files have no ACLs.
    pub fn of_layer<R: Read>(entry: &mut tar::Entry<'_, R>) -> io::Result<Self> {
        let mut attributes = Self::of_xattr_records(entry)?;
        attributes.0.retain(|name, _| !is_acl(name));
        Ok(attributes)
    }

    fn of_xattr_records<R: Read>(entry: &mut tar::Entry<'_, R>) -> io::Result<Self> {
        let mut attributes = Self::default();
        for record in entry.pax_extensions()?.into_iter().flatten().filter_map(Result::ok) {
            let (key, value) = (record.key_bytes(), record.value_bytes());
            let decoded = || BASE64_STANDARD.decode(value).map_err(io::Error::other);
            if let Some(name) = key.strip_prefix(XATTR) {
                attributes.add(name, value.to_vec());
            } else if let Some(name) = key.strip_prefix(ENCODED_XATTR) {
                attributes.add(name, decoded()?);
            } else if let Some(name) = key.strip_prefix(ENCODED_NAME) {
                let name = BASE64_URL_SAFE_NO_PAD.decode(name).map_err(io::Error::other)?;
                attributes.add(&name, decoded()?);
            }
        }
        Ok(attributes)
    }

    /// Adds an attribute if it is kept.
    pub fn add(&mut self, name: &[u8], value: Vec<u8>) {
        self.0.extend(is_kept(name).then(|| (name.to_vec(), value)));
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Writes them for the entry with this header, which must follow. It narrows the header's mode, so that a program that ignores
    /// ACLs does not widen access. Setting the ACL restores the mode.
    pub fn append<W: Write>(
        &self,
        header: &mut tar::Header,
        archive: &mut tar::Builder<W>,
    ) -> io::Result<()> {
        header.set_mode(self.narrow(header.mode()?)?);
        let mut records = Vec::new();
        for (name, value) in &self.0 {
            let encoded = || BASE64_STANDARD.encode(value).into_bytes();
            let (key, value) = if let Some(kind) = name.strip_prefix(POSIX_ACL) {
                ([ACL, kind].concat(), Acl::decode(value)?.text()?.into_bytes())
            } else if !std::str::from_utf8(name).is_ok_and(|it| !it.contains(['=', '\n', '%'])) {
                ([ENCODED_NAME, BASE64_URL_SAFE_NO_PAD.encode(name).as_bytes()].concat(), encoded())
            } else if value.contains(&b'\n') {
                ([ENCODED_XATTR, name.as_slice()].concat(), encoded())
            } else {
                ([XATTR, name.as_slice()].concat(), value.clone())
            };
            records.push((String::from_utf8(key).map_err(io::Error::other)?, value));
        }
        archive.append_pax_extensions(records.iter().map(|it| (it.0.as_str(), it.1.as_slice())))
    }

    /// Returns the part of a mode that grants no more than the access ACL does.
    pub fn narrow(&self, mode: u32) -> io::Result<u32> {
        self.0.get(ACCESS_ACL).map_or(Ok(mode), |value| Ok(Acl::decode(value)?.narrow(mode)))
    }

    /// Separates the capabilities, which a write or a `chown` clears.
    pub(crate) fn take_capabilities(&mut self) -> Self {
        Self(self.0.remove_entry(CAPABILITY).into_iter().collect())
    }

    /// Sets those that the filesystem supports and this process may set, without following a symlink. Call it after `chown`.
    pub fn set_permitted(&self, path: &Path) -> io::Result<()> {
        self.write(path, &[Errno::NOTSUP, Errno::PERM])
    }

    /// Like [`Self::set_permitted`], but fails unless all are set.
    pub(crate) fn set(&self, path: &Path) -> io::Result<()> {
        self.write(path, &[])
    }

    /// Gives a file exactly these attributes, or fails. It thereby removes an ACL that the file has inherited from its directory.
    /// Call it after `chmod`, which changes an ACL.
    pub fn restore(&self, path: &Path) -> io::Result<()> {
        self.remove_others(path)?;
        self.set(path)
    }

    /// Removes the kept attributes of a file that are not among these.
    pub(crate) fn remove_others(&self, path: &Path) -> io::Result<()> {
        for name in names(|all| llistxattr(path, spare_capacity(all)))? {
            if !self.0.contains_key(&name) {
                let removed = lremovexattr(path, OsStr::from_bytes(&name));
                removed.map_err(|errno| failed("remove", &name, errno))?;
            }
        }
        Ok(())
    }

    fn write(&self, path: &Path, tolerated: &[Errno]) -> io::Result<()> {
        // `user.*` needs the write permission, which the access ACL may remove.
        self.0.iter().rev().try_for_each(|(name, value)| {
            match lsetxattr(path, OsStr::from_bytes(name), value, XattrFlags::empty()) {
                Err(errno) if !tolerated.contains(&errno) => Err(failed("set", name, errno)),
                _ => Ok(()),
            }
        })
    }
}

fn failed(verb: &str, name: &[u8], errno: Errno) -> io::Error {
    let kind = if is_acl(name) { "ACL" } else { "extended attribute" };
    let name = name.escape_ascii();
    io::Error::new(errno.kind(), format!("cannot {verb} the {kind} {name}: {errno}"))
}
