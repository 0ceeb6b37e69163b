//! The keys of one master, and their files.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use durable_file::Writer;
use platform_state::Sealed;
use zeroize::Zeroizing;

use crate::error::Error;
use crate::key::{self, Key};

/// The maximum number of keys.
pub const KEYS_MAX: usize = 4096;
/// The subdirectory of the journal's directory. A backup does not include it.
const DIRECTORY: &str = "keys";
const EXTENSION: &str = "key";

/// A set of keys. Clones share it.
#[derive(Clone)]
pub struct Keyring(Arc<Shared>);

struct Shared {
    directory: PathBuf,
    /// The keys that are durable.
    keys: Mutex<BTreeMap<u64, Key>>,
    /// Held while a file is written, which readers do not wait for.
    writing: Mutex<()>,
}

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keyring").field("directory", &self.0.directory).finish_non_exhaustive()
    }
}

/// Validates an export, and returns the ids of its keys.
pub fn ids_in(export: &str) -> Result<BTreeSet<u64>, Error> {
    Ok(Key::parse_all(export)?.iter().map(Key::id).collect())
}

impl Keyring {
    /// Reads the keys beside the journal in a directory. It creates nothing.
    ///
    /// A corrupt file counts as a missing key, which another master or an import replaces.
    pub fn load(journal_directory: &Path) -> Result<Self, Error> {
        let (directory, mut keys) = (journal_directory.join(DIRECTORY), BTreeMap::new());
        let failed = |path: &Path, cause| Error::File { path: path.to_owned(), cause };
        let entries = match fs::read_dir(&directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            entries => Some(entries.map_err(|it| failed(&directory, it))?),
        };
        for entry in entries.into_iter().flatten() {
            let path = entry.map_err(|it| failed(&directory, it))?.path();
            if path.extension().is_some_and(|it| it == EXTENSION) {
                let bytes = Zeroizing::new(fs::read(&path).map_err(|it| failed(&path, it))?);
                let found = Key::parse_all(str::from_utf8(&bytes).unwrap_or_default());
                keys.extend(found.unwrap_or_default().into_iter().map(|it| (it.id(), it)));
            }
        }
        Ok(Self(Arc::new(Shared { directory, keys: Mutex::new(keys), writing: Mutex::new(()) })))
    }

    /// Returns the ids of all keys.
    pub fn ids(&self) -> BTreeSet<u64> {
        self.keys().keys().copied().collect()
    }

    /// Returns whether it has a key.
    pub fn contains(&self, key: u64) -> bool {
        self.keys().contains_key(&key)
    }

    /// Creates a key, and returns its id once it is durable. Blocks.
    pub fn generate(&self) -> Result<u64, Error> {
        let key = Key::generate()?;
        self.add(vec![key.clone()]).map(|_| key.id())
    }

    /// Adds the keys of an export, and returns the number of new ones once they are durable. Blocks.
    pub fn import(&self, export: &str) -> Result<usize, Error> {
        self.add(Key::parse_all(export)?)
    }

    /// Returns the keys that are not `excluded`, one per line.
    pub fn export(&self, excluded: &BTreeSet<u64>) -> Zeroizing<String> {
        let mut text = Zeroizing::new(String::new());
        for (_, key) in self.keys().iter().filter(|(id, _)| !excluded.contains(id)) {
            text.push_str(&key.line());
        }
        text
    }

    /// Encrypts a value. `context` names its purpose, and must be the same when it is opened.
    pub fn seal(&self, key: u64, context: &str, plaintext: &[u8]) -> Result<Sealed, Error> {
        self.key(key)?.seal(key::context(context), plaintext)
    }

    /// Decrypts a value that was sealed for `context`.
    pub fn open(&self, context: &str, sealed: &Sealed) -> Result<Zeroizing<Vec<u8>>, Error> {
        let (found, plaintext) = self.key(sealed.key)?.open(sealed)?;
        if found == key::context(context) { Ok(plaintext) } else { Err(Error::Corrupt) }
    }

    /// Encrypts a value with another key, for the same context.
    pub fn reseal(&self, key: u64, sealed: &Sealed) -> Result<Sealed, Error> {
        let (context, plaintext) = self.key(sealed.key)?.open(sealed)?;
        self.key(key)?.seal(context, &plaintext)
    }

    fn key(&self, id: u64) -> Result<Key, Error> {
        self.keys().get(&id).cloned().ok_or(Error::UnknownKey(id))
    }

    fn keys(&self) -> MutexGuard<'_, BTreeMap<u64, Key>> {
        self.0.keys.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn add(&self, keys: Vec<Key>) -> Result<usize, Error> {
        let _writing = self.0.writing.lock().unwrap_or_else(PoisonError::into_inner);
        let keys = keys.into_iter().map(|it| (it.id(), it));
        let added: BTreeMap<u64, Key> = keys.filter(|(id, _)| !self.contains(*id)).collect();
        if self.keys().len() + added.len() > KEYS_MAX {
            return Err(Error::Full(KEYS_MAX));
        }
        for (id, key) in &added {
            let path = self.0.directory.join(format!("{id:016x}.{EXTENSION}"));
            self.write(&path, key).map_err(|cause| Error::File { path, cause })?;
            self.keys().insert(*id, key.clone());
        }
        Ok(added.len())
    }

    fn write(&self, path: &Path, key: &Key) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.0.directory)?;
        Writer::durable().private().replace(path, key.line().as_bytes())?;
        durable_file::sync_directory(&self.0.directory.join(".."))
    }
}
