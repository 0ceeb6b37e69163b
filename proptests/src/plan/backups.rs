//! Adds backups and the faults of their repository to a plan.

use serde::{Deserialize, Serialize};

use super::{Action, Plan, Step};
use crate::rng::Rng;

/// A request about backups, or a fault of the repository.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupChange {
    /// Takes backups every minute, and keeps them for a minute.
    Enable {
        /// Selects the repository.
        location: u8,
    },
    /// Copies the repository under new ids, and continues with the copy.
    Copy {
        /// Selects the target.
        location: u8,
    },
    /// Another program deletes the snapshot of a listed backup.
    RemoveSnapshot {
        /// Selects the backup.
        pick: u8,
    },
    /// A restored copy of the cluster takes over the repository.
    Usurp,
    /// Requests a backup of everything.
    Request,
    /// Restores the volumes of one service on their host.
    Restore,
    /// The repository returns errors.
    Fail {
        /// For how long.
        seconds: u8,
    },
    /// The repository does not respond.
    Stall {
        /// For how long.
        seconds: u8,
    },
    /// No verification ends from now on.
    HangVerification,
}

impl Plan {
    /// Enables backups in every third plan, with pauses that let them expire.
    pub(super) fn add_backups(&mut self) {
        let mut rng = Rng::new(self.seed ^ 0xbac0_0b5e);
        let first =
            self.steps.iter().position(|step| matches!(step.action, Action::ChangeService { .. }));
        let Some(first) = first.filter(|_| rng.chance(333)) else { return };
        for _ in 0..rng.between(4, 10) {
            let seconds = rng.between(1, 30) as u8;
            let change = match rng.below(24) {
                0 => BackupChange::HangVerification,
                1 | 2 => BackupChange::Enable { location: rng.below(2) as u8 },
                3..7 => BackupChange::Fail { seconds },
                7..11 => BackupChange::Stall { seconds },
                11..15 => BackupChange::Restore,
                20 => BackupChange::Copy { location: rng.below(3) as u8 },
                21 | 22 => BackupChange::RemoveSnapshot { pick: seconds },
                23 => BackupChange::Usurp,
                _ => BackupChange::Request,
            };
            let at = rng.between(first as u64 + 1, self.steps.len() as u64) as usize;
            self.steps.insert(
                at,
                Step { after_ms: rng.below(20_000), action: Action::ChangeBackups { change } },
            );
        }
        let action = Action::ChangeBackups { change: BackupChange::Enable { location: 0 } };
        self.steps.insert(first + 1, Step { after_ms: 0, action });
    }
}
