//! A stateful scheduler: reserves resources, creates and reuses volumes, and releases both when
//! done.

use std::sync::Arc;

use statemachine::offer::{Offer, Operation};
use statemachine::operation::{Acknowledge, OperationUpdate, Request};
use statemachine::resources::{Resource, Resources};
use statemachine::{testing, testing::command_task};

use super::Scheduler;
use super::take::{NEEDS, task_payload};
use crate::nature::Nature;

/// Nobody else is offered what is reserved for it.
pub(super) const ROLE: &str = "keep";
/// Megabytes of a volume.
const VOLUME_MB: u32 = 64;

impl Scheduler {
    pub(super) fn keep(&mut self, offer: &Arc<Offer>, nature: &mut Nature) {
        let is_kept = |resource: &Resource| resource.dynamic_reservation().is_some();
        let kept = offer.resources.filtered(is_kept);
        let volumes = kept.filtered(|resource| resource.volume_id().is_some());
        if self.wanted() == 0 {
            if kept.is_empty() {
                return self.decline(offer, self.refuse_seconds(nature), nature);
            }
            return self.give_back(offer, &kept, &volumes, nature);
        }
        let reserved = testing::reserved(&testing::resources(NEEDS), ROLE);
        match volumes.iter().next() {
            Some(volume) if kept.contains(&reserved) => {
                let one = [volume.clone()].into_iter().collect();
                self.launch_on(offer, &testing::plus(&reserved, &one), Vec::new(), nature);
            }
            _ => self.reserve(offer, &reserved, nature),
        }
    }

    /// Reserves for one more task, if the offer has so much that is nobody's.
    fn reserve(&mut self, offer: &Arc<Offer>, reserved: &Resources, nature: &mut Nature) {
        let space = testing::resources(&format!("disk:{VOLUME_MB}"));
        let needed = testing::plus(&testing::resources(NEEDS), &space);
        if !offer.resources.contains(&needed) {
            return self.decline(offer, self.refuse_seconds(nature), nature);
        }
        let name = format!("{}.{}", self.number, self.disk.launched);
        let volume = testing::volume(&name, ROLE, VOLUME_MB);
        let all = testing::plus(reserved, &testing::reserved(&space, ROLE));
        let operations = vec![
            Operation::Convert(Request::Reserve(Ok(all)), Some(name.as_str().into())),
            Operation::create(Ok(volume.clone())),
        ];
        self.launch_on(offer, &testing::plus(reserved, &volume), operations, nature);
    }

    fn launch_on(
        &mut self,
        offer: &Arc<Offer>,
        resources: &Resources,
        mut operations: Vec<Operation>,
        nature: &mut Nature,
    ) {
        let id = self.note_task(offer, None, nature);
        let mut task = command_task(&id, offer.agent, "");
        task.resources = resources.clone();
        task.payload = task_payload(&id, "job");
        operations.push(Operation::Launch(vec![task]));
        self.accept(offer, operations, (Some(0.0), vec![id]), nature);
    }

    fn give_back(
        &mut self,
        offer: &Offer,
        kept: &Resources,
        volumes: &Resources,
        nature: &mut Nature,
    ) {
        let mut operations = Vec::new();
        if !volumes.is_empty() {
            nature.oracle.volumes.destroy_requested(volumes);
            operations.push(Operation::destroy(Ok(volumes.clone())));
        }
        let reserved = kept.iter().map(Resource::without_volume).collect();
        operations.push(Operation::unreserve(Ok(reserved)));
        self.accept(offer, operations, (Some(0.0), Vec::new()), nature);
    }

    pub(super) fn operation_updated(&mut self, update: &OperationUpdate, nature: &mut Nature) {
        if let (Some(id), Some(framework)) = (update.update, self.framework()) {
            let operation = update.operation.clone();
            self.call(Acknowledge { framework, operation, update: id }.into(), None, nature);
        }
    }
}
