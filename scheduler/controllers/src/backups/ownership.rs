//! Decides whether this cluster may write to its repository, and claims that for restored masters.

use platform_state::backups::Command;
use scheduler_core::volumes::restore::{Succession, succession};
use statemachine::Time;

use super::context::Context;

/// How long backups wait for the claim before they fail.
const WAIT_MS: u64 = 60_000;
const UNCLAIMED: &str = "the restored masters leave the repository to the original until one of its agents reconnects; \
    if the original is gone, run `mesolith backup enable` with --take-over";

/// Sets the context's refusal. Returns whether backups should wait instead of failing.
pub(super) fn advance(context: &mut Context<'_, '_>) -> bool {
    let (scheduler, view, state) = (context.round.state, context.round.view, context.state);
    context.refusal = state.displacement().filter(|_| !crate::planted("DisplacedClusterWrites"));
    let is_claimable = state.policy.is_some() && !state.is_rehearsal();
    let unclaimed = succession(scheduler, view.cluster).filter(|_| is_claimable);
    let Some(claim) = unclaimed.filter(|_| context.refusal.is_none()) else { return false };
    context.refusal = Some(UNCLAIMED.into());
    let is_successor = claim == Succession::Proven;
    if is_successor {
        context.record([Command::ClaimRepository { owner: Time(0) }]);
    }
    is_successor || !context.round.has_lasted("claim", WAIT_MS)
}
