//! Simulated clients that launch nested and standalone containers.

use std::collections::BTreeSet;

use agent_model::container_id;
use agent_model::exit::Exit;
use agent_model::launch::RecoveredContainer;
use futures::channel::oneshot;
use protocol::v1::CommandInfo;
use protocol::v1::agent::call::LaunchContainer;

use super::world::{World, found, process};
use crate::decide::{ContainerCall, Input};

impl World {
    fn client_call(&mut self, container_id: String, call: ContainerCall) {
        let (reply, response) = oneshot::channel();
        self.client_responses.push(response);
        self.take(Input::ClientCall { container_id, call, reply });
    }

    pub(super) fn launch_client_container(&mut self, number: usize) {
        self.unknown += 1;
        let own = format!("g{}", self.unknown);
        let pods = self.state.executors.values().filter(|executor| executor.is_default());
        self.pods.extend(pods.map(|executor| executor.container_id.clone()));
        let of_tasks = self.pods.iter().chain(self.containers.keys()).cloned();
        let parents: Vec<String> = of_tasks.chain(self.client_containers.keys().cloned()).collect();
        let id = match parents.get(number % (parents.len() + 1)) {
            Some(parent_id) => format!("{parent_id}.{own}"),
            None => own,
        };
        let launch = Box::new(LaunchContainer::default());
        self.client_call(id, ContainerCall::Launch { launch, owner: None });
    }

    pub(super) fn client_container_requested(&mut self, id: String) {
        if let Some(parent_id) = container_id::parent(&id) {
            let of_task = self.containers.get(parent_id).map(|(_, runs)| *runs);
            let runs = of_task.or_else(|| self.client_containers.get(parent_id).copied());
            let has_tasks =
                self.containers.keys().any(|task| container_id::parent(task) == Some(parent_id));
            assert!(runs.unwrap_or(has_tasks), "{id} has a running parent");
        }
        self.uncleaned.insert(id.clone());
        assert!(self.client_containers.insert(id, false).is_none(), "a container is launched once");
    }

    fn choose_client_container(&self, number: usize, runs: bool) -> Option<String> {
        let fitting = self.client_containers.iter().filter(|(_, known)| **known == runs);
        let fitting: Vec<_> = fitting.map(|(id, _)| id.clone()).collect();
        fitting.get(number.checked_rem(fitting.len())?).cloned()
    }

    pub(super) fn client_container_started(&mut self, number: usize) {
        let Some(container_id) = self.choose_client_container(number, false) else { return };
        self.client_containers.insert(container_id.clone(), true);
        self.take(Input::ClientStarted { container_id, started: Ok(process()) });
    }

    pub(super) fn client_container_exited(&mut self, number: usize) {
        let Some(container_id) = self.choose_client_container(number, true) else { return };
        self.client_containers.remove(&container_id);
        let exit = Exit { status: Some(0), ..Exit::default() };
        self.take(Input::ClientExited { container_id, exit });
    }

    pub(super) fn remove_client_container(&mut self, number: usize) {
        let known: Vec<_> = self.state.client_containers.keys().cloned().collect();
        let Some(id) = number.checked_rem(known.len()).map(|sandbox_of| known[sandbox_of].clone())
        else {
            return;
        };
        let call = match number % 3 {
            0 => ContainerCall::Remove,
            1 => ContainerCall::Wait,
            // A client retries a launch whose response it missed.
            _ => ContainerCall::Launch { launch: Box::default(), owner: None },
        };
        self.client_call(id, call);
    }

    /// Recovers the client containers. Pending calls are lost with the agent.
    pub(super) fn recover_client_containers(&mut self) {
        self.client_responses.clear();
        let known: Vec<_> = self.state.client_containers.keys().cloned().collect();
        for id in known {
            let found = found(self.client_containers.get(&id).copied(), &id);
            if found == RecoveredContainer::NeverRan {
                self.client_containers.remove(&id);
            }
            self.decide(|transition| transition.recover_client_container(&id, found));
        }
    }

    /// Terminates all client containers, and checks that nested ones are pruned and every call has a response.
    pub(super) fn end_client_containers(&mut self) {
        while !self.client_containers.is_empty() || !self.removing.is_empty() {
            self.client_container_started(0);
            self.client_container_exited(0);
            self.discarded(0);
        }
        assert_eq!(self.uncleaned, BTreeSet::new(), "nothing but sandboxes is left");
        for id in self.state.client_containers.keys() {
            assert_eq!(container_id::parent(id), None, "{id} is pruned with its parent");
        }
        for mut response in self.client_responses.drain(..) {
            assert_ne!(response.try_recv(), Ok(None), "every call has a response");
        }
    }
}

#[test]
fn the_checkpoint_has_only_the_user_of_a_nested_command() {
    let mut world = World::new();
    world
        .client_call("outer".into(), ContainerCall::Launch { launch: Box::default(), owner: None });
    world.client_container_started(0);
    let stored = CommandInfo { user: Some("ann".into()), ..CommandInfo::default() };
    let (value, arguments) = (Some("login hunter2".into()), vec!["hunter2".into()]);
    let command = Some(CommandInfo { value, arguments, ..stored.clone() });
    let launch = Box::new(LaunchContainer { command, ..LaunchContainer::default() });
    world.client_call("outer.exec".into(), ContainerCall::Launch { launch, owner: None });
    assert_eq!(world.state.client_containers["outer.exec"].launch.command, Some(stored));
    assert!(world.log.iter().all(|event| !String::from_utf8_lossy(event).contains("hunter2")));
}
