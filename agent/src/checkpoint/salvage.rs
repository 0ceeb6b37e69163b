//! Handles an unreadable checkpoint under `--strict=false`.
//!
//! The agent starts with a new identity, because skipping an event could relaunch terminated tasks. Reservations and
//! volumes are kept if the file is intact and only an event is unknown.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use agent_containers::storage::volume_directories::forget;
use agent_core::state::State;
use agent_core::state::apply::apply;
use agent_core::state::event::Event;
use agent_model::error_text::error_chain;
use redb::{Database, ReadableDatabase, ReadableTable};

use super::files::{EVENTS, make};
use super::log::{CheckpointError, Log};

/// Opens or creates the checkpoint at `path`. Unless `is_strict`, replaces one that is corrupt.
pub(crate) fn open(path: &Path, is_strict: bool) -> Result<(Log, State), CheckpointError> {
    match Log::open(path) {
        Err(error) if !is_strict && error.is_corruption() => {
            replace(path, &error)?;
            let (mut log, state) = Log::open(path)?;
            log.is_salvaged = true;
            Ok((log, state))
        }
        opened => opened,
    }
}

/// Replaces the checkpoint, and keeps the old file next to it.
fn replace(path: &Path, error: &CheckpointError) -> Result<(), CheckpointError> {
    let backup = back_up(path).map_err(|error| {
        let source = redb::Error::Io(error);
        CheckpointError::Open { path: path.to_owned(), source }
    })?;
    // The salvaged state may lack the newest volumes, so existing volume directories must not be removed.
    let work_dir = path.parent().and_then(Path::parent).unwrap_or(path);
    forget(work_dir)
        .map_err(|error| CheckpointError::Open { path: path.to_owned(), source: error.into() })?;
    // Nothing in a corrupt file can be trusted.
    let is_intact = matches!(error, CheckpointError::Decode { .. });
    let state = if is_intact { salvage(path).unwrap_or_default() } else { State::default() };
    let (error, backup, resources) = (error_chain(error), backup.display(), state.total.len());
    tracing::error!(
        error,
        %backup,
        resources,
        "cannot read the checkpoint; starting as a new agent and killing all existing containers"
    );
    make(path, &[Event::Compacted(Box::new(state))])
}

/// Hard-links the file at `path` to a name with the current time, or the next free second.
fn back_up(path: &Path) -> std::io::Result<PathBuf> {
    let mut seconds = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    loop {
        let backup = path.with_extension(format!("damaged-{seconds}"));
        match std::fs::hard_link(path, &backup) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => seconds += 1,
            linked => return linked.map(|()| backup),
        }
    }
}

/// Returns the state that a new agent inherits from the old one.
fn salvage(path: &Path) -> Result<State, redb::Error> {
    let mut state = State::default();
    // Dropping the database closes the file, also for its transactions.
    let database = Database::open(path)?;
    let transaction = database.begin_read()?;
    for entry in transaction.open_table(EVENTS)?.iter()? {
        let Ok((_, event)) = entry else { break };
        if let Ok(event) = rmp_serde::from_slice(event.value()) {
            apply(&mut state, &event);
        }
    }
    if !state.is_gone {
        apply(&mut state, &Event::Unregistered);
    }
    Ok(state)
}

#[cfg(test)]
mod tests {
    use agent_core::state::wire::Wire;
    use protocol::v1;

    use super::*;
    use crate::checkpoint::files::write;
    use crate::checkpoint::log::Size;

    fn welcomed(term: u64) -> Event {
        Event::Welcomed { cluster_id: "c".to_owned(), agent_id: "a".to_owned(), term }
    }

    fn total() -> Vec<Wire<v1::Resource>> {
        vec![Wire(v1::Resource::scalar("cpus", 1.0))]
    }

    /// Returns the state salvaged from an unreadable event, a resource change and `last`.
    fn salvaged(last: Event) -> State {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("agent.redb");
        make(&path, &[welcomed(7)]).expect("created");
        let database = Database::open(&path).expect("opened");
        let transaction = database.begin_write().expect("begun");
        let mut table = transaction.open_table(EVENTS).expect("opened");
        table.insert(1, b"unheard of".as_slice()).expect("inserted");
        drop(table);
        transaction.commit().expect("committed");
        let changed =
            Event::ResourcesChanged { total: total(), directive_index: 3, renewed: Vec::new() };
        write(&database, &mut 2, &[changed, last], &Size::default()).expect("written");
        drop(database);
        let error = open(&path, true).expect_err("rejected").to_string();
        assert!(error.contains("event 1 of the checkpoint"), "{error}");
        let (_, state) = open(&path, false).expect("replaced");
        assert_eq!(directory.path().read_dir().expect("listed").count(), 4, "the old one stays");
        state
    }

    #[test]
    fn salvage_keeps_resources_and_the_gone_state() {
        assert_eq!(salvaged(welcomed(8)), State { total: total(), ..State::default() });
        assert!(salvaged(Event::Gone).is_gone, "a gone agent stays gone");
    }

    #[test]
    fn invalid_file_is_replaced_when_not_strict() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        for (name, content) in [("empty", vec![]), ("other", vec![7; 8192])] {
            let path = directory.path().join(name);
            std::fs::write(&path, content).expect("written");
            open(&path, true).expect_err(name);
            let (_, state) = open(&path, false).expect(name);
            assert_eq!(state, State::default());
        }
        let path = directory.path().join("other");
        let names = [(); 3].map(|()| back_up(&path).expect("within the same second"));
        assert!(names.iter().all(|name| name.exists()), "{names:?}");
    }
}
