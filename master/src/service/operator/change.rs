//! The context of a mutating operator call: its principal, permissions and preconditions.

use protocol::access::Action;
use statemachine::{Command, Guarded, Rejection, Reply, Tag};

use super::OperatorError;
use crate::auth::Permissions;
use crate::leader::Caller;
use crate::service::master::Master;
use crate::wire::validate::size;

/// The context that a front end supplies with a mutating call.
#[derive(Clone, Debug)]
pub(crate) struct Change {
    /// The term in which this master leads.
    pub(crate) term: u64,
    pub(crate) caller: Caller,
    pub(crate) permissions: Permissions,
    /// A retry with the same key is applied only once.
    pub(crate) idempotency_key: Option<Tag>,
    /// The version that the replaced object must have.
    pub(crate) precondition: Option<Tag>,
}

impl Change {
    /// Authorizes `action` on `object`.
    pub(super) fn check(&self, action: Action, object: Option<&str>) -> Result<(), OperatorError> {
        self.permissions.check(action, object).map_err(OperatorError::Forbidden)
    }

    /// Submits a command and waits for its commit. The inner error is the state machine's.
    pub(super) async fn submit(
        &self,
        master: &Master,
        command: impl Into<Command>,
    ) -> Result<Result<Reply, Rejection>, OperatorError> {
        let mut command = command.into();
        size::operator_command(&command).map_err(OperatorError::Invalid)?;
        // A rejection or a no-op commits nothing, so a deposed leader could otherwise decide it on
        // stale state.
        let deposed = |_| OperatorError::Unavailable("No leader elected".to_owned());
        master.journal.read_barrier().await.map_err(deposed)?;
        let (call, seen) = (self.idempotency_key.clone(), self.precondition.clone());
        if call.is_some() || seen.is_some() {
            command = Guarded { call, seen, command: Box::new(command) }.into();
        }
        let result = master.execute(self.term, command, 0, self.caller.clone()).await;
        result.map_err(|_| OperatorError::LeadershipLost)
    }
}
