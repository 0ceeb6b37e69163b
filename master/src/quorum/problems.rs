//! Finds the members of the quorum that do not follow the leader.

use controllers::conditions::Findings;
use journal::{Journal, LagCause};
use platform_state::conditions::Code;

/// Adds at most one problem for each member. Only the leader knows them.
pub(crate) fn check(journal: &Journal, findings: &mut Findings) {
    let lagging = journal.lagging_voters();
    for member in journal.status().members {
        let cause = lagging.iter().find(|voter| voter.node == member.node).map(|voter| voter.cause);
        match cause.or_else(|| journal.unreachable_for(member.node).map(|_| LagCause::Unreachable))
        {
            Some(cause @ LagCause::Unreachable) => {
                findings.add(Code::MASTER_UNREACHABLE.of(&member.address, &cause.to_string()));
                findings.supersede(Code::VOTER_BEHIND, &member.address);
            }
            Some(cause) => findings.add(Code::VOTER_BEHIND.of(&member.address, &cause.to_string())),
            None => {}
        }
    }
}
