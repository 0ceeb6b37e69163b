//! The `identity` file, which binds a data directory to one member of one cluster.

use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::Path;
use std::sync::{PoisonError, RwLock};

use serde::{Deserialize, Serialize};

use crate::runtime;
use crate::storage::store::{RealDisk, Tail};
use crate::types::error::OpenError;
use crate::types::format::{FORMAT, LATEST_FORMAT, PACKED_FORMAT};

/// Which member a data directory belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// Journal format of the directory.
    pub format: u32,
    /// This member's node ID; 0 until it is assigned.
    pub node: u64,
    /// The cluster ID; empty until the quorum is formed.
    pub cluster_id: String,
    /// A random value created with the directory, so a wiped directory has a new one.
    pub incarnation: String,
}

/// The contents of the `identity` file.
#[derive(Serialize, Deserialize)]
pub(crate) struct IdentityFile {
    #[serde(flatten)]
    pub(crate) identity: Identity,
    check: String,
}

impl From<Identity> for IdentityFile {
    fn from(identity: Identity) -> Self {
        Self { check: identity.check(), identity }
    }
}

pub(crate) const FILE: &str = "identity";

/// The remedy for a corrupt identity.
const REMEDY: &str = "Restore the file from a copy of this member's directory, or start this master with --join \
    and an empty --work-dir and run `mesolith quorum replace`";
/// Entries that filesystems create, which a data directory may hold before its identity is written.
const IGNORED: [&str; 1] = ["lost+found"];

impl Identity {
    /// Loads the identity in `dir`, or creates the directory and a new identity.
    ///
    /// # Errors
    /// [`OpenError::Foreign`] for a directory with other contents, [`OpenError::Format`] for one of another version.
    pub fn load_or_create(dir: &Path) -> Result<Self, OpenError> {
        fs::create_dir_all(dir).map_err(OpenError::io(dir))?;
        if let Some(identity) = Self::load(dir)? {
            restrict_access(dir);
            return Ok(identity);
        }
        for entry in fs::read_dir(dir).map_err(OpenError::io(dir))? {
            let name = entry.map_err(OpenError::io(dir))?.file_name();
            let leftover = Path::new(&name).extension().is_some_and(|it| it == "tmp");
            if !leftover && !IGNORED.iter().any(|ignored| name == *ignored) {
                return Err(OpenError::Foreign(dir.to_path_buf()));
            }
        }
        restrict_access(dir);
        let incarnation = random_hex();
        let identity = Self { format: FORMAT, node: 0, cluster_id: String::new(), incarnation };
        identity.save(dir)?;
        Ok(identity)
    }

    /// Returns the placeholder identity of an archive, which does not name its member.
    pub(crate) fn unknown() -> Self {
        let [cluster_id, incarnation] = [const { String::new() }; 2];
        Self { format: FORMAT, node: 0, cluster_id, incarnation }
    }

    /// Loads the identity in `dir`, if there is one. Writes nothing.
    ///
    /// # Errors
    /// When the file cannot be read, is corrupt, or has another format.
    pub fn load(dir: &Path) -> Result<Option<Self>, OpenError> {
        let path = dir.join(FILE);
        let bytes = match fs::read(&path) {
            Ok(bytes) => super::envelope::unwrap(bytes),
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(OpenError::io(&path)(error)),
        };
        let damaged = |what: String| OpenError::damaged(&path, format!("{what}. {REMEDY}"));
        let checked: IdentityFile =
            rmp_serde::from_slice(&bytes).map_err(|error| damaged(error.to_string()))?;
        let identity = checked.identity;
        if !(FORMAT..=LATEST_FORMAT).contains(&identity.format) || identity.format == PACKED_FORMAT
        {
            return Err(OpenError::Format {
                path,
                found: identity.format,
                expected: LATEST_FORMAT,
            });
        }
        if checked.check != identity.check() {
            return Err(damaged("checksum mismatch".to_owned()));
        }
        Ok(Some(identity))
    }

    /// Durably records this member's node ID and cluster. Idempotent. The tail is created first, so a directory with a
    /// node ID and no tail has lost its tail.
    ///
    /// # Errors
    /// [`OpenError::OtherNode`] when the directory already has another node ID or cluster.
    pub fn join(&mut self, dir: &Path, node: u64, cluster_id: &str) -> Result<(), OpenError> {
        if self.node == node && self.cluster_id == cluster_id {
            return Ok(());
        }
        let other_cluster = !self.cluster_id.is_empty() && self.cluster_id != cluster_id;
        if (self.node != 0 && self.node != node) || other_cluster {
            let (dir, found) = (dir.to_path_buf(), self.node);
            return Err(OpenError::OtherNode { dir, found, expected: node });
        }
        if self.node == 0 {
            Tail::make(dir, &RealDisk)?;
        }
        self.node = node;
        self.cluster_id = cluster_id.to_string();
        self.save(dir)
    }

    /// Raises the format of `dir`, so that versions that would misread its entries refuse to open it. A lower format is
    /// ignored.
    ///
    /// # Errors
    /// When the identity cannot be read or written.
    pub fn raise_format(dir: &Path, format: u32) -> Result<(), OpenError> {
        let older = Self::load(dir)?.filter(|identity| identity.format < format);
        older.map_or(Ok(()), |identity| Self { format, ..identity }.save(dir))
    }

    /// Returns a hex checksum of all fields. Without it a flipped bit would create a member that its peers silently
    /// reject.
    fn check(&self) -> String {
        let Self { format, node, cluster_id, incarnation } = self;
        let text = format!("{format} {node} {cluster_id} {incarnation}");
        blake3::hash(text.as_bytes()).to_hex().to_string()
    }

    pub(crate) fn save(&self, dir: &Path) -> Result<(), OpenError> {
        let path = dir.join(FILE);
        let checked = IdentityFile::from(self.clone());
        let bytes = rmp_serde::to_vec_named(&checked).map_err(io::Error::other);
        bytes.and_then(|bytes| write_durably(&path, &bytes)).map_err(OpenError::io(&path))
    }
}

/// Returns a copy of a shared identity.
pub(crate) fn read(identity: &RwLock<Identity>) -> Identity {
    identity.read().unwrap_or_else(PoisonError::into_inner).clone()
}

/// Appends a checksum to the content of a one-line file.
pub(super) fn with_checksum(text: &str) -> String {
    format!("{text} {}\n", &blake3::hash(text.as_bytes()).to_hex()[..16])
}

/// Returns the content of a one-line file if its checksum matches.
pub(super) fn without_checksum(line: &str) -> Option<&str> {
    line.rsplit_once(' ').map(|(text, _)| text).filter(|text| with_checksum(text) == line)
}

/// Replaces a file atomically and durably.
pub(super) fn write_durably(path: &Path, bytes: &[u8]) -> io::Result<()> {
    durable_file::Writer::durable().private().replace(path, bytes)
}

/// Returns options for files that only the owner can read, even after a move: the journal may hold secrets.
pub(crate) fn private() -> OpenOptions {
    let mut options = File::options();
    options.read(true).write(true).create(true).mode(0o600);
    options
}

pub(crate) fn random_hex() -> String {
    format!("{:016x}{:016x}", runtime::random(), runtime::random())
}

/// Makes the directory private, because the journal may hold secrets. A directory owned by another user keeps its mode.
fn restrict_access(dir: &Path) {
    let _ = fs::set_permissions(dir, Permissions::from_mode(0o700));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_rejected(prepare: impl FnOnce(&Path), expected: &str) {
        let dir = tempfile::tempdir().expect("a temporary directory");
        prepare(dir.path());
        fs::set_permissions(dir.path(), Permissions::from_mode(0o755)).expect("changed");
        let error = Identity::load_or_create(dir.path()).expect_err("rejected");
        let mode = fs::metadata(dir.path()).expect("a directory").permissions().mode();
        assert_eq!(mode & 0o777, 0o755, "the mode is unchanged");
        assert!(error.to_string().contains(expected), "{error}");
    }

    #[test]
    fn an_identity_is_created_once_and_joins_one_quorum() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mut identity = Identity::load_or_create(dir.path()).expect("created");
        assert_eq!((identity.node, identity.cluster_id.as_str()), (0, ""));
        assert_eq!(identity.incarnation.len(), 32);
        identity.join(dir.path(), 2, "cluster").expect("joined");
        identity.join(dir.path(), 2, "cluster").expect("joined again");
        assert_eq!(Identity::load_or_create(dir.path()).expect("read"), identity);
        assert!(identity.join(dir.path(), 3, "cluster").is_err());
        assert!(identity.join(dir.path(), 2, "other").is_err());
    }

    #[test]
    fn foreign_and_corrupt_directories_are_rejected() {
        check_rejected(|dir| fs::write(dir.join("diary"), "dear").expect("written"), "no journal");
        check_rejected(|dir| fs::write(dir.join(FILE), "dear").expect("written"), "quorum replace");
        check_rejected(
            |dir| {
                let mut identity = Identity::load_or_create(dir).expect("created");
                identity.format = FORMAT + 1;
                identity.save(dir).expect("written");
            },
            "has journal format 2",
        );
    }

    #[test]
    fn a_flipped_bit_anywhere_is_detected() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let mut identity = Identity::load_or_create(dir.path()).expect("created");
        identity.join(dir.path(), 2, "cluster").expect("joined");
        let path = dir.path().join(FILE);
        let intact = fs::read(&path).expect("read");
        for (byte, bit) in (0..intact.len()).flat_map(|byte| (0..8).map(move |bit| (byte, bit))) {
            let mut flipped = intact.clone();
            flipped[byte] ^= 1 << bit;
            fs::write(&path, flipped).expect("written");
            assert!(Identity::load(dir.path()).is_err(), "bit {bit} of byte {byte}");
        }
    }
}
