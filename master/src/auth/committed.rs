//! Gives authentication and authorization the committed state, which a higher layer owns.

use std::fmt::Debug;
use std::ops::Deref;
use std::sync::{Arc, Weak};

use identity::token::TokenError;
use platform_state::Sealed;
use statemachine::{Principal, Time};

use super::Access;

/// The owner of the committed state.
pub(crate) trait Committed: Debug + Send + Sync {
    /// Returns the newest committed state.
    fn platform(&self) -> Platform;
    /// Returns the cluster's time.
    fn time(&self) -> Time;
    /// Returns the time of the restore that awaits its confirmation, if any.
    fn access_suspended_at(&self) -> Option<Time>;
    /// Returns the principal and the expiry of a task's token, while that task has an identity.
    fn task_token(&self, sealed: &Sealed) -> Result<(Principal, Time), TokenError>;
}

/// The platform's committed state at one index.
#[derive(Clone)]
pub(crate) struct Platform(pub(crate) Arc<dyn AsRef<platform_state::State> + Send + Sync>);

impl Deref for Platform {
    type Target = platform_state::State;

    fn deref(&self) -> &Self::Target {
        (*self.0).as_ref()
    }
}

impl Access {
    /// Makes the committed state available to all clones.
    pub(crate) fn attach(&self, committed: Weak<dyn Committed>) {
        // Called only once.
        let _ = self.committed.set(committed);
    }

    /// Returns the committed state, once the journal is open.
    pub(crate) fn platform(&self) -> Option<Platform> {
        Some(self.committed.get()?.upgrade()?.platform())
    }

    /// Returns the time of an unconfirmed restore. No grant in the state counts then, nor a token from before that time.
    pub(crate) fn suspended_at(&self) -> Option<Time> {
        self.committed.get()?.upgrade()?.access_suspended_at()
    }

    /// Opens the token of a task, once the journal is open.
    pub(super) fn task_token(
        &self,
        sealed: &Sealed,
    ) -> Option<Result<(Principal, Time), TokenError>> {
        Some(self.committed.get()?.upgrade()?.task_token(sealed))
    }

    /// Returns the cluster's time, once the journal is open.
    pub(super) fn time(&self) -> Option<Time> {
        Some(self.committed.get()?.upgrade()?.time())
    }
}
