//! A simulated operator that adds, removes and replaces masters and transfers leadership. It
//! retries one change at a time until it is committed, then stops any removed master.

use crate::cluster::{Change, Node, Quorum};
use crate::happening::{Happening, Place};
use crate::nature::Nature;
use crate::plan::Action;

/// A cluster gets no more masters than this many.
const VOTERS_MAX: usize = 5;
/// Numbers of masters are never used again; there is an end to them.
const MASTERS_MAX: usize = 60;
/// How long a master that was removed may run on before somebody stops it.
const LINGER_MS: u64 = 10_000;

/// The operator.
#[derive(Debug, Default)]
pub struct Upkeep {
    change: Option<Change>,
    /// Who was removed, and when it is stopped.
    removed: Vec<(Node, u64)>,
}

impl Upkeep {
    /// Whether nothing is left to be done.
    pub fn is_done(&self) -> bool {
        self.change.is_none() && self.removed.is_empty()
    }

    /// Does what the plan says, unless a change is under way.
    pub fn act(&mut self, action: Action, quorum: &mut Quorum, nature: &mut Nature) {
        let voters = quorum.voters.clone();
        let chosen = |pick: u8| voters.get(usize::from(pick) % voters.len().max(1)).copied();
        if let Action::HandOver { pick } = action {
            if let Some(to) = chosen(pick) {
                quorum.hand_over(to, nature);
            }
            return;
        }
        if !self.is_done() || quorum.masters.len() >= MASTERS_MAX {
            return;
        }
        self.change = match action {
            Action::AddMaster if voters.len() < VOTERS_MAX => {
                Some(Change { joins: Some(join(quorum, nature)), leaves: None })
            }
            Action::RemoveMaster { pick } if voters.len() > 1 => {
                Some(Change { joins: None, leaves: chosen(pick) })
            }
            Action::ReplaceMaster { pick, lost } => chosen(pick).map(|old| {
                if lost && quorum.is_redundant() {
                    quorum.masters[usize::from(old)].end(nature);
                }
                Change { joins: Some(join(quorum, nature)), leaves: Some(old) }
            }),
            _ => None,
        };
        quorum.change = self.change;
    }

    /// Asks for what is not done yet, and stops those that have left.
    pub fn beat(&mut self, quorum: &mut Quorum, nature: &mut Nature) {
        let (now, calm) = (nature.now, nature.calm);
        self.removed.retain(|(node, until)| {
            let is_over = calm || *until <= now;
            if is_over {
                quorum.masters[usize::from(*node)].end(nature);
            }
            !is_over
        });
        let Some(change) = self.change else { return };
        if quorum.change.is_none() {
            nature.note(format_args!("the operator sees that {change:?} is done"));
            self.change = None;
            let left = change.leaves.filter(|old| nature.masters.contains(old));
            let until = left.map(|old| (old, now + nature.dice.below(LINGER_MS)));
            self.removed.extend(until);
            return;
        }
        quorum.retry_change(nature);
    }
}

/// A new master, with an empty directory.
fn join(quorum: &mut Quorum, nature: &mut Nature) -> Node {
    let id = quorum.add(nature);
    nature.after(0, Happening::Start(Place::Master(id)));
    id
}
