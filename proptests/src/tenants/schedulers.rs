//! The simulated schedulers.

use scheduler_core::testing::Harness;
use statemachine::framework::{Disconnect, Update};
use statemachine::maintenance::AnswerInverseOffers;
use statemachine::offer::{Accept, Decline, OfferConstraints, Operation};
use statemachine::resources::Name;
use statemachine::task::Acknowledge;
use statemachine::testing::command_task;
use statemachine::{FrameworkId, Time};

use super::drain::Drain;

/// How a scheduler treats offers and inverse offers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Conduct {
    Accepts,
    /// It declines inverse offers for a while.
    Refuses,
    /// It does not respond to inverse offers.
    Ignores,
    /// It responds to nothing.
    Hoards,
}

#[derive(Debug)]
pub(super) struct Scheduler {
    pub(super) framework: FrameworkId,
    pub(super) namespace: Option<&'static str>,
    pub(super) conduct: Conduct,
    /// When its process restarts after a crash.
    pub(super) back_at: Time,
}

impl Scheduler {
    pub(super) fn crash(&mut self, harness: &mut Harness, back_at: Time) {
        if let Some(session) = harness.cluster().frameworks[&self.framework].session() {
            harness.call(Disconnect { framework: self.framework, session });
            self.back_at = back_at;
        }
    }

    /// Resubscribes if it must, and responds to everything that is outstanding.
    pub(super) fn act(&self, harness: &mut Harness, drain: Option<&mut Drain>) {
        let (framework, now) = (self.framework, harness.host.world.now);
        if now < self.back_at {
            return;
        }
        let known = harness.cluster().frameworks[&framework].clone();
        if known.session().is_none() {
            let mut subscribe = harness.host.world.subscription(Some(&known.wire_id), &[]);
            subscribe.description = (*known.description).clone();
            harness.call(subscribe);
        }
        for task in harness.cluster().tasks.clone().values() {
            let update = task.pending.as_ref().and_then(|status| status.update);
            if let Some(update) = update.filter(|_| task.key.framework == framework) {
                let (agent, task) = (Some(task.agent), task.key.task.clone());
                harness.call(Acknowledge { framework, agent, task, update });
            }
        }
        if self.conduct != Conduct::Hoards {
            self.answer_offers(harness);
        }
        let offers: Vec<_> =
            harness.cluster().inverse_offers(framework).iter().map(|it| it.id).collect();
        let responds = matches!(self.conduct, Conduct::Accepts | Conduct::Refuses);
        if let Some(drain) = drain.filter(|_| responds && !offers.is_empty()) {
            let accepts = self.conduct == Conduct::Accepts || drain.refused_until <= now;
            drain.answers.insert(framework, accepts);
            harness.call(AnswerInverseOffers { framework, offers, accepts, refuse_seconds: None });
        }
    }

    /// Launches a task of one CPU on each offer. A framework outside the namespaces has no quota, and stops at two.
    fn answer_offers(&self, harness: &mut Harness) {
        let (framework, refuse_seconds) = (self.framework, Some(10.0));
        for id in harness.host.world.offers(framework) {
            let cluster = harness.cluster();
            let Some(offer) = cluster.offers.get(&id) else { continue };
            let running = cluster.tasks.keys().filter(|key| key.framework == framework).count();
            let has = |name| offer.resources.scalar(name).0;
            let fits = has(&Name::Cpus) >= 1000 && has(&Name::Mem) >= 64_000;
            if fits && (self.namespace.is_some() || running < 2) {
                let task = command_task(&id.to_string(), offer.agent, "cpus:1;mem:64");
                let offers = vec![harness.host.world.reference(id)];
                let operations = vec![Operation::Launch(vec![task])];
                harness.call(Accept { framework, offers, operations, refuse_seconds });
            } else {
                harness.call(Decline { framework, offers: vec![id], refuse_seconds });
            }
        }
    }

    /// Requests a role outside its namespace. The checks of offers and tasks notice if that succeeds.
    pub(super) fn request_role(&self, harness: &mut Harness, role: &str) {
        let mut description = (*harness.cluster().frameworks[&self.framework].description).clone();
        description.roles = [role.into()].into();
        let (suppressed, constraints) = (Vec::new(), OfferConstraints::default());
        let update = Update { framework: self.framework, description, suppressed, constraints };
        let _ = harness.host.world.ask(update);
    }
}
