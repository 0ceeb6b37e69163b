//! Creates a repository.
//!
//! `restic init` stores a key and then the configuration. If it is interrupted in between, the next one adds a second key with
//! the same password, which does not decrypt that configuration. Whether the repository opens then depends on the order in
//! which the storage lists the keys.

use std::io::{self, ErrorKind};
use std::time::Duration;

use serde::Deserialize;

use super::{Repository, SILENT, briefly};
use crate::program::{self, Running};

/// How long storage that has responded may take for its first writes.
const CREATION_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Deserialize)]
struct Key {
    id: String,
    current: bool,
}

impl Repository {
    /// Creates the repository. Returns false if it exists.
    pub fn create(&self) -> io::Result<bool> {
        self.check_version()?;
        match self.open() {
            Ok(()) => return Ok(false),
            Err(error)
                if matches!(error.kind(), ErrorKind::TimedOut | ErrorKind::PermissionDenied) =>
            {
                return Err(error);
            }
            Err(_) => {}
        }
        let creation = Running::start("restic", &mut self.command(&["init"]))?;
        match creation.finish_within(CREATION_TIMEOUT, SILENT) {
            Err(error) if error.to_string().contains("already") => self.open().map(|()| false),
            result => result.and_then(|()| self.remove_other_keys()).map(|()| true),
        }
    }

    /// Leaves a new repository only the key that opens it.
    fn remove_other_keys(&self) -> io::Result<()> {
        let explain = |error: io::Error| {
            io::Error::other(format!(
                "{error}. An interrupted attempt may have left a key in the new repository; delete {}, which has no backups yet",
                self.url
            ))
        };
        for key in self.keys().map_err(explain)?.iter().filter(|key| !key.current) {
            self.run_briefly(&["key", "remove", &key.id]).map_err(explain)?;
        }
        Ok(())
    }

    fn keys(&self) -> io::Result<Vec<Key>> {
        let mut output = self.output(&["--no-lock", "--json", "key", "list"], briefly)?;
        Ok(serde_json::from_str(&program::read(&mut output)?)?)
    }
}
