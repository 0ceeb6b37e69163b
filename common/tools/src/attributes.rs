//! The extended attributes that an archive can give a file: capabilities and `user.*`. Others are dropped, because overlayfs
//! and the agent reserve `trusted.*`, and security modules assign their own labels.

use std::ffi::OsStr;
use std::io::{self, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use rustix::fs::{XattrFlags, lsetxattr};
use rustix::io::Errno;

use crate::pax::{ENCODED_XATTR, XATTR};

const CAPABILITY: &[u8] = b"security.capability";

/// Returns whether an attribute with this name is kept.
pub fn is_kept(name: &[u8]) -> bool {
    name == CAPABILITY || name.starts_with(b"user.")
}

/// The names and values of one file's attributes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Attributes(Vec<(Vec<u8>, Vec<u8>)>);

impl Attributes {
    /// Reads those of a tar entry. A value with a line feed needs a [`PaxFilter`](crate::pax::PaxFilter), unless
    /// [`Self::append`] has written it.
    pub fn of<R: Read>(entry: &mut tar::Entry<'_, R>) -> io::Result<Self> {
        let mut attributes = Self::default();
        for record in entry.pax_extensions()?.into_iter().flatten().filter_map(Result::ok) {
            let (key, value) = (record.key_bytes(), record.value_bytes());
            if let Some(name) = key.strip_prefix(XATTR) {
                attributes.add(name, value.to_vec());
            } else if let Some(name) = key.strip_prefix(ENCODED_XATTR) {
                attributes.add(name, BASE64_STANDARD.decode(value).map_err(io::Error::other)?);
            }
        }
        Ok(attributes)
    }

    /// Adds an attribute if it [is kept](is_kept).
    pub fn add(&mut self, name: &[u8], value: Vec<u8>) {
        self.0.extend(is_kept(name).then(|| (name.to_vec(), value)));
    }

    /// Writes them for the next entry of an archive. It omits a name that a PAX record cannot hold.
    pub fn append<W: Write>(&self, archive: &mut tar::Builder<W>) -> io::Result<()> {
        let encoded = self.0.iter().filter_map(|(name, value)| {
            let key = String::from_utf8([ENCODED_XATTR, name.as_slice()].concat()).ok()?;
            (!key.contains(['=', '\n'])).then(|| (key, BASE64_STANDARD.encode(value)))
        });
        let records: Vec<(String, String)> = encoded.collect();
        archive.append_pax_extensions(records.iter().map(|it| (it.0.as_str(), it.1.as_bytes())))
    }

    /// Divides them into those that need write permission, and the capabilities, which a write or a `chown` clears.
    pub(crate) fn split(self) -> (Self, Self) {
        let (others, capabilities) = self.0.into_iter().partition(|it| it.0 != CAPABILITY);
        (Self(others), Self(capabilities))
    }

    /// Sets them on a file, without following a symlink. Call it after `chown`.
    pub fn set(&self, path: &Path) -> io::Result<()> {
        self.0.iter().try_for_each(|(name, value)| {
            match lsetxattr(path, OsStr::from_bytes(name), value, XattrFlags::empty()) {
                // Some filesystems have no attributes, only root may set capabilities, and symlinks support neither kind.
                Err(Errno::NOTSUP | Errno::PERM) => Ok(()),
                done => done.map_err(io::Error::from),
            }
        })
    }
}
