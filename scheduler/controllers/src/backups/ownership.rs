//! Decides whether this cluster may write to its repository, and claims that for restored masters.

use platform_state::backups::Command;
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
    let unclaimed = scheduler.restored_at.filter(|at| *at > state.epoch() && is_claimable);
    let Some(restored_at) = unclaimed.filter(|_| context.refusal.is_none()) else { return false };
    context.refusal = Some(UNCLAIMED.into());
    // The agents of a running original stay with it, so a trial restore of its journal has none of them.
    let mut former =
        view.cluster.agents.values().filter(|agent| agent.registered_at <= restored_at);
    let is_successor =
        !scheduler.is_restore_unconfirmed || former.any(|agent| agent.connection.is_connected());
    if is_successor {
        context.record([Command::ClaimRepository { owner: Time(0) }]);
    }
    is_successor || !context.round.has_lasted("claim", WAIT_MS)
}
