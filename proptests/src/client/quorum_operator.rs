//! A simulated operator that adds, removes and replaces masters and transfers leadership. It
//! retries one change at a time until it is committed, then stops any removed master.

use crate::cluster::{Change, Node, Quorum};
use crate::environment::Environment;
use crate::plan::Action;
use crate::sim_event::{Endpoint, SimEvent};

/// The maximum number of voters.
const VOTERS_MAX: usize = 5;
/// The maximum number of masters in a run. Their numbers are never reused.
const MASTERS_MAX: usize = 60;
/// How long a removed master may keep running before the operator stops it.
const LINGER_MS: u64 = 10_000;

/// The operator of the quorum.
#[derive(Debug, Default)]
pub struct QuorumOperator {
    change: Option<Change>,
    /// Removed masters, and when each is stopped.
    removed: Vec<(Node, u64)>,
}

impl QuorumOperator {
    /// Returns whether no change is pending.
    pub fn is_done(&self) -> bool {
        self.change.is_none() && self.removed.is_empty()
    }

    /// Applies a plan's action, unless a change is in progress.
    pub fn act(&mut self, action: Action, quorum: &mut Quorum, env: &mut Environment) {
        let voters = quorum.voters.clone();
        let chosen = |pick: u8| voters.get(usize::from(pick) % voters.len().max(1)).copied();
        if let Action::HandOver { pick } = action {
            if let Some(to) = chosen(pick) {
                quorum.hand_over(to, env);
            }
            return;
        }
        if !self.is_done() || quorum.masters.len() >= MASTERS_MAX {
            return;
        }
        self.change = match action {
            Action::AddMaster if voters.len() < VOTERS_MAX => {
                Some(Change { joins: Some(join(quorum, env)), leaves: None })
            }
            Action::RemoveMaster { pick } if voters.len() > 1 => {
                Some(Change { joins: None, leaves: chosen(pick) })
            }
            Action::ReplaceMaster { pick, lost } => chosen(pick).map(|old| {
                if lost && quorum.is_redundant() {
                    quorum.masters[usize::from(old)].end(env);
                }
                Change { joins: Some(join(quorum, env)), leaves: Some(old) }
            }),
            _ => None,
        };
        quorum.change = self.change;
    }

    /// Retries the pending change, and stops removed masters.
    pub fn tick(&mut self, quorum: &mut Quorum, env: &mut Environment) {
        let (now, healed) = (env.now, env.healed);
        self.removed.retain(|(node, until)| {
            let is_due = healed || *until <= now;
            if is_due {
                quorum.masters[usize::from(*node)].end(env);
            }
            !is_due
        });
        let Some(change) = self.change else { return };
        if quorum.change.is_none() {
            env.note(format_args!("the operator sees that {change:?} is done"));
            self.change = None;
            let left = change.leaves.filter(|old| env.masters.contains(old));
            let until = left.map(|old| (old, now + env.rng.below(LINGER_MS)));
            self.removed.extend(until);
            return;
        }
        quorum.retry_change(env);
    }
}

/// Starts a new master with an empty directory.
fn join(quorum: &mut Quorum, env: &mut Environment) -> Node {
    let id = quorum.add(env);
    env.after(0, SimEvent::Start(Endpoint::Master(id)));
    id
}
