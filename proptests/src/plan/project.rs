//! Adds the deployments of a Compose project to a plan.

use super::{Action, Plan, ProjectChange, Release, Revision, Step};
use crate::rng::Rng;

/// The number of actions of [`ProjectChange::ControlCache`].
const CONTROLS: u64 = 4;

impl Plan {
    /// Adds a project to every second plan. It has its own random stream, and the other steps keep their times.
    pub(super) fn add_project(&mut self) {
        let mut rng = Rng::new(self.seed ^ 0xc0_4905e);
        if rng.chance(500) {
            return;
        }
        let end_ms = self.steps.iter().map(|step| step.after_ms).sum();
        let mut at_ms = 4_000;
        self.insert_at(at_ms, ProjectChange::Up(Revision::default()));
        for _ in 0..rng.between(3, 10) {
            // Some changes interrupt the deployment of the previous one.
            at_ms =
                if rng.chance(300) { at_ms + rng.below(3_000) } else { rng.between(4_000, end_ms) };
            self.insert_at(at_ms, change(&mut rng));
        }
        self.insert_at(5_000, ProjectChange::UpCache);
        for _ in 0..rng.between(2, 8) {
            let control = ProjectChange::ControlCache(rng.below(CONTROLS) as u8);
            let change = if rng.chance(400) { ProjectChange::UpCache } else { control };
            self.insert_at(rng.between(4_000, end_ms), change);
        }
    }

    /// Adds the releases of a site to every third plan.
    pub(super) fn add_site(&mut self) {
        let mut rng = Rng::new(self.seed ^ 0x517e);
        if !rng.chance(333) {
            return;
        }
        let end_ms = self.steps.iter().map(|step| step.after_ms).sum();
        for pick in 0..3 {
            let mut at_ms = 4_000;
            self.insert_at(at_ms, ProjectChange::UpSite(pick, Release::Good));
            for _ in 0..rng.between(2, 6) {
                at_ms = if rng.chance(300) {
                    at_ms + rng.below(3_000)
                } else {
                    rng.between(4_000, end_ms)
                };
                let release =
                    [Release::Good, Release::Crashing, Release::Unhealthy, Release::Erroring]
                        [rng.below(4) as usize];
                self.insert_at(at_ms, ProjectChange::UpSite(pick, release));
            }
        }
    }

    /// Adds a service that scales itself to every third plan.
    pub(super) fn add_elastic(&mut self) {
        let mut rng = Rng::new(self.seed ^ 0x5ca1e);
        if !rng.chance(333) {
            return;
        }
        let end_ms = self.steps.iter().map(|step| step.after_ms).sum();
        self.insert_at(4_000, ProjectChange::UpElastic(3));
        for _ in 0..rng.between(1, 4) {
            self.insert_at(
                rng.between(4_000, end_ms),
                ProjectChange::UpElastic(rng.below(7) as u8),
            );
        }
    }

    /// Adds the releases of a member set to every third plan.
    pub(super) fn add_ring(&mut self) {
        let mut rng = Rng::new(self.seed ^ 0x2149);
        if !rng.chance(333) {
            return;
        }
        let end_ms = self.steps.iter().map(|step| step.after_ms).sum();
        self.insert_at(4_000, ProjectChange::UpRing(Release::Good, rng.chance(500)));
        for _ in 0..rng.between(2, 6) {
            let release = if rng.chance(300) { Release::Unhealthy } else { Release::Good };
            let at_ms = rng.between(4_000, end_ms);
            self.insert_at(at_ms, ProjectChange::UpRing(release, rng.chance(500)));
        }
    }

    pub(super) fn insert_at(&mut self, at_ms: u64, change: ProjectChange) {
        self.insert_action(at_ms, Action::ChangeProject { change });
    }

    pub(super) fn insert_action(&mut self, mut after_ms: u64, action: Action) {
        let mut index = 0;
        for step in &mut self.steps {
            if step.after_ms > after_ms {
                step.after_ms -= after_ms;
                break;
            }
            after_ms -= step.after_ms;
            index += 1;
        }
        self.steps.insert(index, Step { after_ms, action });
    }
}

fn change(rng: &mut Rng) -> ProjectChange {
    match rng.below(10) {
        0 | 1 => ProjectChange::RollBack,
        2 => ProjectChange::Down,
        3 => ProjectChange::Wipe,
        _ => ProjectChange::Up(Revision {
            database: rng.below(3) as u8,
            step: if rng.chance(250) { Release::Crashing } else { Release::Good },
            keeps_orphans: rng.chance(250),
            rolls_back: rng.chance(500),
        }),
    }
}
