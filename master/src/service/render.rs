//! Renders responses from the committed state, coalescing identical concurrent requests.

use std::sync::Arc;

use bytes::Bytes;
use statemachine::State;

use super::master::Master;
use super::operator::OperatorError;
use crate::auth::Permissions;
use crate::quorum::replica::CommittedState;

/// The committed state at one index.
#[derive(Clone, Debug)]
pub(crate) struct StateSnapshot {
    newest: Arc<CommittedState>,
    index: u64,
}

impl StateSnapshot {
    /// Takes a snapshot of the latest committed state.
    pub(crate) fn now(master: &Master) -> Self {
        // Raft's own entries advance the index without changing the state.
        let applied = *master.journal.watch_applied().borrow();
        let newest = master.committed.load();
        Self { index: newest.index.max(applied), newest }
    }

    pub(crate) fn state(&self) -> &State {
        &self.newest.state
    }

    pub(crate) fn index(&self) -> u64 {
        self.index
    }
}

/// A rendered response, shared by all identical requests.
#[derive(Clone, Debug)]
pub(crate) struct Rendered {
    /// The state that was rendered, for views.
    snapshot: Option<StateSnapshot>,
    /// `None` if the call is not supported.
    body: Option<Bytes>,
}

impl Rendered {
    fn plain(body: impl Into<Bytes>) -> Self {
        Self { snapshot: None, body: Some(body.into()) }
    }
}

/// Renders the latest state, filtered by `rights`, once for all pending requests with the same
/// `subject` and principal.
pub(crate) async fn view(
    master: &Arc<Master>,
    permissions: Permissions,
    subject: &str,
    write: impl FnOnce(&Master, &State, &Permissions) -> Option<Bytes> + Send + 'static,
) -> Result<(StateSnapshot, Option<Bytes>), OperatorError> {
    let subject = format!("{subject}{}", permissions.whose());
    let (shared, label) = (Arc::clone(master), subject.clone());
    let write = move || {
        let snapshot = StateSnapshot::now(&shared);
        let body = write(&shared, &permissions.redacted(snapshot.state()), &permissions);
        Rendered { snapshot: Some(snapshot), body }
    };
    match master.render_pool.write(subject, write).await {
        Some(Rendered { snapshot: Some(snapshot), body }) => Ok((snapshot, body)),
        _ => Err(render_error(&label)),
    }
}

/// Renders output that `subject` fully determines, once for all pending requests.
pub(crate) async fn text<B: Into<Bytes>>(
    master: &Master,
    subject: String,
    write: impl FnOnce() -> B + Send + 'static,
) -> Result<Bytes, OperatorError> {
    let label = subject.clone();
    let rendered = master.render_pool.write(subject, || Rendered::plain(write())).await;
    rendered.and_then(|rendered| rendered.body).ok_or_else(|| render_error(&label))
}

fn render_error(label: &str) -> OperatorError {
    OperatorError::Unavailable(format!("cannot render {label}"))
}
