//! Handles a scheduler's offers.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use protocol::v1::{self, executor_info};
use statemachine::offer::{Accept, Decline, Offer, OfferReference, Operation};
use statemachine::task::{ExecutorSpec, GroupSpec, TaskSpec};
use statemachine::{TaskId, Time, resources::Name, testing};

use super::call::Awaited;
use super::ledger::TrackedTask;
use super::{Behavior, Scheduler};
use crate::client::container::{POD, SERVICE};
use crate::cluster::EPOCH_MS;
use crate::environment::Environment;

/// The maximum number of active tasks.
const ACTIVE_MAX: usize = 8;
/// The resources of every task.
pub(super) const NEEDS: &str = "cpus:1;mem:128";

impl Scheduler {
    pub(super) fn offered(&mut self, offer: &Arc<Offer>, env: &mut Environment) {
        self.received_offers.insert(offer.id);
        let misbehaves = !env.healed && env.rng.chance(500);
        match self.behavior {
            Behavior::Silent if misbehaves => {}
            Behavior::Picky if misbehaves => self.decline(offer, 10, env),
            Behavior::Stateful => self.handle_stateful_offer(offer, env),
            _ => self.take(offer, env),
        }
    }

    pub(super) fn decline(&mut self, offer: &Arc<Offer>, seconds: u32, env: &mut Environment) {
        let until = Time(EPOCH_MS + env.now + u64::from(seconds) * 1000);
        let (framework, offers) = (offer.framework, vec![offer.id]);
        let decline = Decline { framework, offers, refuse_seconds: Some(f64::from(seconds)) };
        self.call(decline.into(), Some(Awaited::Declined(offer.clone(), until)), env);
    }

    /// Returns the filter for an offer that it cannot use.
    pub(super) fn refuse_seconds(&self, env: &Environment) -> u32 {
        match self.missing() {
            _ if env.short_filters => 1,
            0 => 30,
            _ => 5,
        }
    }

    /// Returns how many more tasks it can launch now.
    pub(super) fn launchable(&self) -> usize {
        let launchable = (self.missing() as usize).saturating_sub(self.disk.active.len());
        launchable.min(ACTIVE_MAX.saturating_sub(self.disk.active.len()))
    }

    /// Launches as many tasks as it needs and the offer fits.
    fn take(&mut self, offer: &Arc<Offer>, env: &mut Environment) {
        let cpus = offer.resources.scalar(&Name::Cpus).0 / 1100;
        let mem = offer.resources.scalar(&Name::Mem).0 / 140_000;
        let count = self.launchable().min(cpus.min(mem).max(0) as usize);
        if count == 0 {
            return self.decline(offer, self.refuse_seconds(env), env);
        }
        let as_group = env.rng.chance(200) && !is_revocable(offer);
        let tasks: Vec<_> = (0..count).map(|_| self.task(offer, as_group, env)).collect();
        let ids = tasks.iter().map(|task| task.id.clone()).collect();
        let refuse_seconds = env.rng.chance(500).then_some(1.0);
        self.accept(offer, vec![launch(tasks, as_group)], (refuse_seconds, ids), env);
    }

    /// Accepts an offer with these operations, which launch these tasks.
    pub(super) fn accept(
        &mut self,
        offer: &Offer,
        operations: Vec<Operation>,
        (refuse_seconds, tasks): (Option<f64>, Vec<TaskId>),
        env: &mut Environment,
    ) {
        let text = format!("{}-O{}", crate::cluster::CLUSTER, offer.id).into();
        let offers = vec![OfferReference { id: Some(offer.id), text }];
        let accept = Accept { framework: offer.framework, offers, operations, refuse_seconds };
        self.call(accept.into(), Some(Awaited::Launched(tasks)), env);
    }

    /// Creates the next task, and records it in the ledger before it is launched.
    fn task(&mut self, offer: &Offer, as_group: bool, env: &mut Environment) -> TaskSpec {
        let is_revocable = is_revocable(offer);
        let custom = self.behavior == Behavior::Greedy && env.rng.chance(500) && !is_revocable;
        let executor = match (as_group, custom) {
            (true, _) => Some(Arc::from(POD)),
            (false, true) => Some(Arc::from(if env.rng.chance(500) { "x" } else { "y" })),
            (false, false) => None,
        };
        let id = self.note_task(offer, executor.clone(), env);
        let needs = testing::resources(NEEDS);
        let serves = self.behavior == Behavior::Serving;
        let payload = task_payload(&id, if serves { SERVICE } else { "job" });
        TaskSpec {
            id,
            agent: Some(offer.agent),
            resources: if is_revocable { testing::revocable(&needs) } else { needs },
            executor: executor.filter(|_| !as_group).map(|id: Arc<str>| executor_spec(&id)),
            payload,
            fault: None,
        }
    }

    /// Records a new task in the ledger.
    pub(super) fn note_task(
        &mut self,
        offer: &Offer,
        executor: Option<Arc<str>>,
        env: &Environment,
    ) -> TaskId {
        self.disk.launched += 1;
        let id: TaskId = format!("s{}.{}", self.number, self.disk.launched).into();
        self.disk.active.insert(id.clone(), TrackedTask::new(offer.agent, executor, env.now));
        id
    }
}

/// Launches the tasks individually, or as a group.
fn launch(tasks: Vec<TaskSpec>, as_group: bool) -> Operation {
    if !as_group {
        return Operation::Launch(tasks);
    }
    Operation::LaunchGroup(GroupSpec { executor: executor_spec(POD), tasks, fault: None })
}

pub(super) fn task_payload(id: &str, name: &str) -> Bytes {
    v1::TaskInfo { task_id: id.into(), name: name.to_owned(), ..Default::default() }
        .encode_to_vec()
        .into()
}

fn executor_spec(id: &str) -> ExecutorSpec {
    let kind = if id == POD { executor_info::Type::Default } else { executor_info::Type::Custom };
    let info = v1::ExecutorInfo {
        executor_id: id.into(),
        r#type: Some(kind.into()),
        ..Default::default()
    };
    ExecutorSpec {
        id: id.into(),
        resources: testing::resources("cpus:0.1;mem:12"),
        payload: info.encode_to_vec().into(),
    }
}

/// Returns whether the offer has revocable resources.
fn is_revocable(offer: &Offer) -> bool {
    offer.resources.iter().any(|resource| resource.revocable)
}
