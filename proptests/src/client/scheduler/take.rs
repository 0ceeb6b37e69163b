//! Handles a scheduler's offers.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use protocol::v1::{self, executor_info};
use statemachine::offer::{Accept, Decline, Offer, OfferReference, Operation};
use statemachine::task::{ExecutorSpec, GroupSpec, TaskSpec};
use statemachine::{TaskId, Time, resources::Name, testing};

use super::call::Awaited;
use super::ledger::Mine;
use super::{Habit, Scheduler};
use crate::client::container::{POD, SERVICE};
use crate::cluster::EPOCH_MS;
use crate::nature::Nature;

/// Tasks under way at most.
const UNDER_WAY_MAX: usize = 8;
/// What every task needs.
pub(super) const NEEDS: &str = "cpus:1;mem:128";

impl Scheduler {
    pub(super) fn offered(&mut self, offer: &Arc<Offer>, nature: &mut Nature) {
        self.heard.insert(offer.id);
        let moody = !nature.calm && nature.dice.chance(500);
        match self.habit {
            Habit::Silent if moody => {}
            Habit::Picky if moody => self.decline(offer, 10, nature),
            Habit::Keeping => self.keep(offer, nature),
            _ => self.take(offer, nature),
        }
    }

    pub(super) fn decline(&mut self, offer: &Arc<Offer>, seconds: u32, nature: &mut Nature) {
        let until = Time(EPOCH_MS + nature.now + u64::from(seconds) * 1000);
        let (framework, offers) = (offer.framework, vec![offer.id]);
        let decline = Decline { framework, offers, refuse_seconds: Some(f64::from(seconds)) };
        self.call(decline.into(), Some(Awaited::Declined(offer.clone(), until)), nature);
    }

    /// Returns the filter for an offer that it cannot use.
    pub(super) fn refuse_seconds(&self, nature: &Nature) -> u32 {
        match self.missing() {
            _ if nature.short_filters => 1,
            0 => 30,
            _ => 5,
        }
    }

    /// How many more tasks it wants to launch at present.
    pub(super) fn wanted(&self) -> usize {
        let wanted = (self.missing() as usize).saturating_sub(self.disk.under_way.len());
        wanted.min(UNDER_WAY_MAX.saturating_sub(self.disk.under_way.len()))
    }

    /// Launches as much as it wants and the offer holds.
    fn take(&mut self, offer: &Arc<Offer>, nature: &mut Nature) {
        let cpus = offer.resources.scalar(&Name::Cpus).0 / 1100;
        let mem = offer.resources.scalar(&Name::Mem).0 / 140_000;
        let count = self.wanted().min(cpus.min(mem).max(0) as usize);
        if count == 0 {
            return self.decline(offer, self.refuse_seconds(nature), nature);
        }
        let together = nature.dice.chance(200) && !is_revocable(offer);
        let tasks: Vec<_> = (0..count).map(|_| self.task(offer, together, nature)).collect();
        let ids = tasks.iter().map(|task| task.id.clone()).collect();
        let refuse_seconds = nature.dice.chance(500).then_some(1.0);
        self.accept(offer, vec![launch(tasks, together)], (refuse_seconds, ids), nature);
    }

    /// Takes an offer: does these operations, which launch these tasks, with it.
    pub(super) fn accept(
        &mut self,
        offer: &Offer,
        operations: Vec<Operation>,
        (refuse_seconds, tasks): (Option<f64>, Vec<TaskId>),
        nature: &mut Nature,
    ) {
        let text = format!("{}-O{}", crate::cluster::CLUSTER, offer.id).into();
        let offers = vec![OfferReference { id: Some(offer.id), text }];
        let accept = Accept { framework: offer.framework, offers, operations, refuse_seconds };
        self.call(accept.into(), Some(Awaited::Launched(tasks)), nature);
    }

    /// The next task, written into the ledger before it is asked for.
    fn task(&mut self, offer: &Offer, together: bool, nature: &mut Nature) -> TaskSpec {
        let is_revocable = is_revocable(offer);
        let custom = self.habit == Habit::Greedy && nature.dice.chance(500) && !is_revocable;
        let executor = match (together, custom) {
            (true, _) => Some(Arc::from(POD)),
            (false, true) => Some(Arc::from(if nature.dice.chance(500) { "x" } else { "y" })),
            (false, false) => None,
        };
        let id = self.note_task(offer, executor.clone(), nature);
        let needs = testing::resources(NEEDS);
        let serves = self.habit == Habit::Serving;
        let payload = task_payload(&id, if serves { SERVICE } else { "job" });
        TaskSpec {
            id,
            agent: Some(offer.agent),
            resources: if is_revocable { testing::revocable(&needs) } else { needs },
            executor: executor.filter(|_| !together).map(|id: Arc<str>| executor_spec(&id)),
            payload,
            fault: None,
        }
    }

    /// Writes a new task into the ledger.
    pub(super) fn note_task(
        &mut self,
        offer: &Offer,
        executor: Option<Arc<str>>,
        nature: &Nature,
    ) -> TaskId {
        self.disk.launched += 1;
        let id: TaskId = format!("s{}.{}", self.number, self.disk.launched).into();
        self.disk.under_way.insert(id.clone(), Mine::new(offer.agent, executor, nature.now));
        id
    }
}

/// Each task for itself, or all as a group.
fn launch(tasks: Vec<TaskSpec>, together: bool) -> Operation {
    if !together {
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

/// Whether it is an offer of what an agent lends out.
fn is_revocable(offer: &Offer) -> bool {
    offer.resources.iter().any(|resource| resource.revocable)
}
