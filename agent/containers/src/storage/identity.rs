//! Renews the files of the containers that have an identity.
//!
//! Each has a record in its memory directory, so a restarted agent continues without a checkpoint.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};

use agent_model::keys::TaskKey;
use agent_shim::memory_directory;
use futures::StreamExt;
use serde::{Deserialize, Serialize};
use task_launch::Reference;
use task_launch::identity::{CA, DIRECTORY, MASTERS, RENEWAL_INTERVAL, TOKEN};
use task_secrets::{Content, File, Store};

/// The name of the record in a memory directory.
const RECORD: &str = "identity";
/// The maximum number of concurrent requests to the leader.
const REQUESTS_MAX: usize = 8;

#[derive(Debug, Serialize, Deserialize)]
struct Record {
    task: TaskKey,
    /// The directory that the container has mounted.
    directory: PathBuf,
}

impl Record {
    fn read(runtime: &Path) -> Option<Self> {
        serde_json::from_slice(&fs::read(memory_directory::path(runtime).join(RECORD)).ok()?).ok()
    }
}

/// Records that a directory in a container's memory directory has the identity of a task.
pub(crate) fn register(task: &TaskKey, directory: &Path) -> io::Result<()> {
    let record = Record { task: task.clone(), directory: directory.to_owned() };
    fs::write(directory.with_file_name(RECORD), serde_json::to_vec(&record)?)
}

/// Reads the current token of a container, if it has one.
pub(crate) fn token(runtime: &Path) -> Option<Vec<u8>> {
    fs::read(Record::read(runtime)?.directory.join(TOKEN)).ok()
}

/// Renews all identities periodically, and with each new session, because an outage may have outlasted the tokens. Never
/// returns.
pub async fn renew(store: Store, runtime_dir: PathBuf) {
    let mut sessions = store.sessions();
    loop {
        // Both outcomes start a round.
        let _ = tokio::time::timeout(RENEWAL_INTERVAL, sessions.changed()).await;
        let directory = runtime_dir.clone();
        let records = tokio::task::spawn_blocking(move || {
            let containers = fs::read_dir(directory).into_iter().flatten().flatten();
            containers.filter_map(|entry| Record::read(&entry.path())).collect::<Vec<_>>()
        });
        let records = futures::stream::iter(records.await.unwrap_or_default());
        records.for_each_concurrent(REQUESTS_MAX, |record| renew_one(&store, record)).await;
    }
}

async fn renew_one(store: &Store, Record { task, directory }: Record) {
    let fetched = store.fetch((&task.framework_id, &task.task_id), Reference::Mount(DIRECTORY));
    let result = match fetched.await {
        Ok(Content::Directory(files)) => replace(&directory, &files),
        Ok(_) => Err(io::Error::other("the leader sent no directory")),
        Err(error) => Err(io::Error::other(error)),
    };
    if let Err(error) = result
        && directory.exists()
    {
        tracing::warn!(task = task.task_id, %error, "cannot renew the identity of a task");
    }
}

/// Replaces each file atomically, and keeps its owner and mode. The container cannot write to the directory.
fn replace(directory: &Path, files: &BTreeMap<String, File>) -> io::Result<()> {
    let temporary = directory.with_file_name("identity.new");
    for name in [CA, MASTERS, TOKEN] {
        let (Some(new), path) = (files.get(name), directory.join(name)) else { continue };
        let old = fs::metadata(&path)?;
        let mut file = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(&temporary)?;
        file.write_all(&new.bytes)?;
        fchown(&file, Some(old.uid()), Some(old.gid()))?;
        file.set_permissions(old.permissions())?;
        fs::rename(&temporary, path)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_renewal_replaces_the_token_without_changing_an_open_file() -> io::Result<()> {
        let runtime = tempfile::tempdir()?;
        let directory = memory_directory::path(runtime.path()).join("0");
        fs::create_dir_all(&directory)?;
        fs::write(directory.join(TOKEN), "old")?;
        fs::set_permissions(directory.join(TOKEN), fs::Permissions::from_mode(0o444))?;
        assert_eq!(token(runtime.path()), None);
        register(&TaskKey { framework_id: "f".into(), task_id: "t".into() }, &directory)?;
        let (mut opened, mut text) = (fs::File::open(directory.join(TOKEN))?, String::new());
        let file = |name: &str| (name.to_owned(), File { mode: 0o777, bytes: "new".into() });
        replace(&directory, &[file(TOKEN), file("../other")].into())?;
        opened.read_to_string(&mut text)?;
        assert_eq!((text.as_str(), token(runtime.path())), ("old", Some(b"new".to_vec())));
        assert_eq!(fs::metadata(directory.join(TOKEN))?.mode() & 0o777, 0o444);
        assert!(!directory.with_file_name("other").exists());
        Ok(())
    }
}
