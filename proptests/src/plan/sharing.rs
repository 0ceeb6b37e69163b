//! Adds workloads with measured memory and limited bandwidth, and a borrower, to a plan.

use super::{Action, JobChange, Plan, ProjectChange};
use crate::client::job_owner::SPARE_PICKS;
use crate::rng::Rng;

impl Plan {
    /// Adds those workloads. They have their own random stream, and the other steps keep their times.
    #[must_use]
    pub fn with_sharing(mut self) -> Self {
        let mut rng = Rng::new(self.seed ^ 0x5_4a2e);
        let end_ms = self.steps.iter().map(|step| step.after_ms).sum::<u64>().max(4_000);
        self.insert_at(4_000, ProjectChange::UpMetered(3));
        for pick in 0..rng.between(2, 4) {
            self.insert_at(
                rng.between(4_000, end_ms),
                ProjectChange::UpMetered(rng.below(4) as u8),
            );
            self.insert_at(rng.between(4_000, end_ms), ProjectChange::RunMetered(pick as u8));
        }
        self.insert_action(
            rng.between(4_000, end_ms),
            Action::ChangeJob { pick: SPARE_PICKS, change: JobChange::Run },
        );
        self
    }

    /// Returns whether it has such workloads. Its agents then have bandwidth and report their use, and its masters have a hook.
    pub(crate) fn is_metered(&self) -> bool {
        self.steps.iter().any(|step| {
            matches!(
                step.action,
                Action::ChangeProject {
                    change: ProjectChange::UpMetered(_) | ProjectChange::RunMetered(_)
                }
            )
        })
    }
}
