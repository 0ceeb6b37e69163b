//! Keeps a restore of the masters from reviving the access that was revoked after their backup.

use platform_state::{nodes, people};

use super::Step;
use crate::event::Event;

impl Step<'_> {
    /// Revokes all join tokens. A host that must join before the confirmation gets a new one.
    pub(super) fn revoke_join_tokens(&mut self) {
        let (now, tokens) = (self.now(), self.scheduler.state.platform.nodes.tokens());
        let usable: Vec<_> =
            tokens.filter(|(_, token)| token.is_usable(now)).map(|(id, _)| id.clone()).collect();
        for id in usable {
            self.record(&Event::Platform(nodes::Event::JoinTokenRevoked { id }.into()));
        }
    }

    /// Ends the suspension that the restore of the whole cluster has begun.
    pub(super) fn resume_access(&mut self) {
        if self.scheduler.state.platform.people.is_suspended {
            self.record(&Event::Platform(people::Event::AccessResumed {}.into()));
        }
    }
}
