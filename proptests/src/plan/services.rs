//! Adds services, jobs and the faults that concern them to a plan.

use statemachine::cluster::FeatureLevel;

use super::generate::duration_ms;
use super::{Action, Definition, Flag, JobChange, Kind, Plan, ServiceChange, Step};
use crate::cluster::AGENT_TIMEOUT_MS;
use crate::rng::Rng;

impl Plan {
    /// Adds generated services and jobs, changes of them, and faults of hosts and flags.
    #[must_use]
    pub fn with_services(mut self) -> Self {
        let mut rng = Rng::new(self.seed ^ 0x5e2f_1ce5);
        let agents = self.shape.agents;
        let mut kinds: Vec<_> = (0..rng.between(2, 5)).map(|_| Kind::generate(&mut rng)).collect();
        // Several large services would not fit.
        for kind in kinds.iter_mut().filter(|it| **it == Kind::Urgent).skip(usize::from(agents > 2))
        {
            *kind = Kind::Stateless;
        }
        let mut actions = Vec::new();
        for _ in 0..rng.between(3, 20) {
            let pick = rng.below(kinds.len() as u64) as u8;
            let change = service_change(kinds[usize::from(pick)], agents, &mut rng);
            actions.push(Action::ChangeService { pick, change });
        }
        for _ in 0..rng.below(8) {
            let rare = [JobChange::Stop, JobChange::Suspend, JobChange::Remove];
            let change = rare.get(rng.below(12) as usize).copied().unwrap_or(JobChange::Run);
            actions.push(Action::ChangeJob { pick: rng.next_u64() as u8, change });
        }
        actions.extend((0..rng.below(5)).map(|_| fault(&mut rng)));
        let first = self.steps.iter().take_while(|step| step.after_ms == 0).count();
        for action in actions {
            let at = rng.between(first as u64, self.steps.len() as u64) as usize;
            self.steps.insert(at, Step { after_ms: rng.below(2_000), action });
        }
        let initial = kinds.iter().zip(0..).map(|(kind, pick)| {
            let definition = Definition::generate(*kind, agents, &mut rng);
            let action = Action::ChangeService { pick, change: ServiceChange::Deploy(definition) };
            Step { after_ms: if pick == 0 { 4_000 } else { 0 }, action }
        });
        self.steps.splice(first..first, initial.collect::<Vec<_>>());
        if first == 0 && rng.chance(200) {
            let (level, for_ms) =
                (u32::from(FeatureLevel::MINIMUM) as u8, rng.between(10_000, 90_000));
            let action = Action::HoldFeatureLevel { pick: 0, level, for_ms };
            self.steps.insert(0, Step { after_ms: 0, action });
        }
        self.add_images(&mut rng);
        self.add_platform(&mut rng);
        self.add_project();
        self.add_backups();
        self.add_site();
        self.add_elastic();
        self.add_ring();
        self
    }

    /// Gives about half of the services an image.
    fn add_images(&mut self, rng: &mut Rng) {
        let images = [(); 8].map(|()| rng.chance(500).then(|| rng.chance(500)));
        for step in &mut self.steps {
            if let Action::ChangeService { pick, change: ServiceChange::Deploy(definition) } =
                &mut step.action
            {
                definition.image_is_forced = images[usize::from(*pick) % images.len()];
            }
        }
    }
}

fn service_change(kind: Kind, agents: u8, rng: &mut Rng) -> ServiceChange {
    match rng.below(20) {
        0..9 => ServiceChange::Deploy(Definition::generate(kind, agents, rng)),
        9..12 => ServiceChange::Scale { instances: kind.clamp(rng.below(4) as u8) },
        12 | 13 => ServiceChange::Restart,
        14 => ServiceChange::KillTasks { wipe: rng.chance(300) },
        15 | 16 => ServiceChange::RollBack,
        17 | 18 => ServiceChange::Promote,
        _ => ServiceChange::Remove,
    }
}

fn fault(rng: &mut Rng) -> Action {
    let pick = rng.next_u64() as u8;
    let beyond_timeout_ms = AGENT_TIMEOUT_MS + rng.below(15_000);
    match rng.below(12) {
        0 => Action::IsolateAgents { for_ms: beyond_timeout_ms },
        1 | 2 => Action::CrashAgent { pick, down_ms: beyond_timeout_ms },
        3 => Action::RebootAgent { pick, down_ms: beyond_timeout_ms },
        4 => Action::MoveAgent { pick, down_ms: duration_ms(rng) },
        5 => Action::LoseAgentDisk { pick, down_ms: duration_ms(rng) },
        6 => Action::FillAgentDisk { pick, for_ms: duration_ms(rng) },
        7 => Action::SetFlag { flag: Flag::ForbidRoot },
        8 => Action::SetFlag { flag: Flag::ForgetAgentsSoon },
        _ => Action::Restore { after_ms: rng.between(2_000, 20_000) },
    }
}
