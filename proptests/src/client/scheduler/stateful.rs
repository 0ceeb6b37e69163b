//! A stateful scheduler: reserves resources, creates and reuses volumes, and releases both when
//! done.

use std::sync::Arc;

use statemachine::offer::{Offer, Operation};
use statemachine::operation::{Acknowledge, OperationUpdate, Request};
use statemachine::resources::{Resource, Resources};
use statemachine::{testing, testing::command_task};

use super::Scheduler;
use super::offers::{NEEDS, task_payload};
use crate::environment::Environment;

/// A role that no other scheduler uses, so its reservations are offered only to this one.
pub(super) const ROLE: &str = "keep";
/// Megabytes of a volume.
const VOLUME_MB: u32 = 64;

impl Scheduler {
    pub(super) fn handle_stateful_offer(&mut self, offer: &Arc<Offer>, env: &mut Environment) {
        let is_reserved = |resource: &Resource| resource.dynamic_reservation().is_some();
        let reservations = offer.resources.filtered(is_reserved);
        let volumes = reservations.filtered(|resource| resource.volume_id().is_some());
        if self.launchable() == 0 {
            if reservations.is_empty() {
                return self.decline(offer, self.refuse_seconds(env), env);
            }
            return self.release(offer, &reservations, &volumes, env);
        }
        let reserved = testing::reserved(&testing::resources(NEEDS), ROLE);
        match volumes.iter().next() {
            Some(volume) if reservations.contains(&reserved) => {
                let one = [volume.clone()].into_iter().collect();
                self.launch_on(offer, &testing::plus(&reserved, &one), Vec::new(), env);
            }
            _ => self.reserve(offer, &reserved, env),
        }
    }

    /// Reserves resources for one more task, if the offer has enough unreserved.
    fn reserve(&mut self, offer: &Arc<Offer>, reserved: &Resources, env: &mut Environment) {
        let space = testing::resources(&format!("disk:{VOLUME_MB}"));
        let needed = testing::plus(&testing::resources(NEEDS), &space);
        if !offer.resources.contains(&needed) {
            return self.decline(offer, self.refuse_seconds(env), env);
        }
        let name = format!("{}.{}", self.number, self.disk.launched);
        let volume = testing::volume(&name, ROLE, VOLUME_MB);
        let all = testing::plus(reserved, &testing::reserved(&space, ROLE));
        let operations = vec![
            Operation::Convert(Request::Reserve(Ok(all)), Some(name.as_str().into())),
            Operation::create(Ok(volume.clone())),
        ];
        self.launch_on(offer, &testing::plus(reserved, &volume), operations, env);
    }

    fn launch_on(
        &mut self,
        offer: &Arc<Offer>,
        resources: &Resources,
        mut operations: Vec<Operation>,
        env: &mut Environment,
    ) {
        let id = self.note_task(offer, None, env);
        let mut task = command_task(&id, offer.agent, "");
        task.resources = resources.clone();
        task.payload = task_payload(&id, "job");
        operations.push(Operation::Launch(vec![task]));
        self.accept(offer, operations, (Some(0.0), vec![id]), env);
    }

    fn release(
        &mut self,
        offer: &Offer,
        reservations: &Resources,
        volumes: &Resources,
        env: &mut Environment,
    ) {
        let mut operations = Vec::new();
        if !volumes.is_empty() {
            env.oracle.volumes.destroy_requested(volumes);
            operations.push(Operation::destroy(Ok(volumes.clone())));
        }
        let reserved = reservations.iter().map(Resource::without_volume).collect();
        operations.push(Operation::unreserve(Ok(reserved)));
        self.accept(offer, operations, (Some(0.0), Vec::new()), env);
    }

    pub(super) fn operation_updated(&mut self, update: &OperationUpdate, env: &mut Environment) {
        if let (Some(id), Some(framework)) = (update.update, self.framework()) {
            let operation = update.operation.clone();
            self.call(Acknowledge { framework, operation, update: id }.into(), None, env);
        }
    }
}
