//! Renders responses from the committed state, coalescing identical concurrent requests.

use std::sync::Arc;

use bytes::Bytes;
use statemachine::State;

use super::master::Master;
use super::operator::OperatorError;
use crate::auth::Rights;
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
        // entries that are no decisions are applied without a new state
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
    seen: Option<StateSnapshot>,
    /// `None` if the call is not supported.
    body: Option<Bytes>,
}

impl Rendered {
    fn plain(body: impl Into<Bytes>) -> Self {
        Self { seen: None, body: Some(body.into()) }
    }
}

/// Renders the latest state, filtered by `rights`, once for all pending requests with the same
/// `subject` and principal.
pub(crate) async fn view(
    master: &Arc<Master>,
    rights: Rights,
    subject: &str,
    write: impl FnOnce(&Master, &State, &Rights) -> Option<Bytes> + Send + 'static,
) -> Result<(StateSnapshot, Option<Bytes>), OperatorError> {
    let subject = format!("{subject}{}", rights.whose());
    let (asked, what) = (Arc::clone(master), subject.clone());
    let write = move || {
        let seen = StateSnapshot::now(&asked);
        let body = write(&asked, &rights.redacted(seen.state()), &rights);
        Rendered { seen: Some(seen), body }
    };
    match master.desk.write(subject, write).await {
        Some(Rendered { seen: Some(seen), body }) => Ok((seen, body)),
        _ => Err(render_error(&what)),
    }
}

/// Renders output that `subject` fully determines, once for all pending requests.
pub(crate) async fn text<B: Into<Bytes>>(
    master: &Master,
    subject: String,
    write: impl FnOnce() -> B + Send + 'static,
) -> Result<Bytes, OperatorError> {
    let what = subject.clone();
    let written = master.desk.write(subject, || Rendered::plain(write())).await;
    written.and_then(|written| written.body).ok_or_else(|| render_error(&what))
}

fn render_error(what: &str) -> OperatorError {
    OperatorError::Unavailable(format!("cannot render {what}"))
}
