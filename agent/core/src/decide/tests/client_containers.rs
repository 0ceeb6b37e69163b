//! Simulated clients that launch nested and standalone containers.

use std::collections::BTreeSet;

use agent_model::container_id;
use agent_model::exit::Exit;
use agent_model::launch::RecoveredContainer;
use futures::channel::oneshot;
use protocol::v1::agent::call::LaunchContainer;

use super::world::{World, found, process};
use crate::decide::{ContainerCall, Input};

impl World {
    fn ask(&mut self, container_id: String, call: ContainerCall) {
        let (reply, answer) = oneshot::channel();
        self.asked_by_clients.push(answer);
        self.take(Input::Guest { container_id, call, reply });
    }

    pub(super) fn launch_guest(&mut self, number: usize) {
        self.unknown += 1;
        let own = format!("g{}", self.unknown);
        let pods = self.state.executors.values().filter(|executor| executor.is_default());
        self.pods.extend(pods.map(|executor| executor.container_id.clone()));
        let of_tasks = self.pods.iter().chain(self.containers.keys()).cloned();
        let hosts: Vec<String> = of_tasks.chain(self.guests.keys().cloned()).collect();
        let id = match hosts.get(number % (hosts.len() + 1)) {
            Some(host) => format!("{host}.{own}"),
            None => own,
        };
        let launch = Box::new(LaunchContainer::default());
        self.ask(id, ContainerCall::Launch { launch, owner: None });
    }

    pub(super) fn guest_asked_for(&mut self, id: String) {
        if let Some(host) = container_id::parent(&id) {
            let of_task = self.containers.get(host).map(|(_, runs)| *runs);
            let runs = of_task.or_else(|| self.guests.get(host).copied());
            let has_tasks =
                self.containers.keys().any(|task| container_id::parent(task) == Some(host));
            assert!(runs.unwrap_or(has_tasks), "{id} has a place to live in");
        }
        self.uncleaned.insert(id.clone());
        assert!(self.guests.insert(id, false).is_none(), "a container is made once");
    }

    fn choose_guest(&self, number: usize, runs: bool) -> Option<String> {
        let fitting = self.guests.iter().filter(|(_, known)| **known == runs);
        let fitting: Vec<_> = fitting.map(|(id, _)| id.clone()).collect();
        fitting.get(number.checked_rem(fitting.len())?).cloned()
    }

    pub(super) fn guest_started(&mut self, number: usize) {
        let Some(container_id) = self.choose_guest(number, false) else { return };
        self.guests.insert(container_id.clone(), true);
        self.take(Input::GuestStarted { container_id, started: Ok(process()) });
    }

    pub(super) fn guest_exited(&mut self, number: usize) {
        let Some(container_id) = self.choose_guest(number, true) else { return };
        self.guests.remove(&container_id);
        let exit = Exit { status: Some(0), ..Exit::default() };
        self.take(Input::GuestExited { container_id, exit });
    }

    pub(super) fn remove_guest(&mut self, number: usize) {
        let known: Vec<_> = self.state.guests.keys().cloned().collect();
        let Some(id) = number.checked_rem(known.len()).map(|place| known[place].clone()) else {
            return;
        };
        let call = match number % 3 {
            0 => ContainerCall::Remove,
            1 => ContainerCall::Wait,
            // by who does not know whether it was heard the first time
            _ => ContainerCall::Launch { launch: Box::default(), owner: None },
        };
        self.ask(id, call);
    }

    /// Who asked an agent that has died hears no more.
    pub(super) fn take_up_guests(&mut self) {
        self.asked_by_clients.clear();
        let known: Vec<_> = self.state.guests.keys().cloned().collect();
        for id in known {
            let found = found(self.guests.get(&id).copied(), &id);
            if found == RecoveredContainer::NeverRan {
                self.guests.remove(&id);
            }
            self.decide(|turn| turn.take_up_guest(&id, found));
        }
    }

    /// All of them end. Those that lived in others are forgotten with them, and nobody waits any more.
    pub(super) fn end_guests(&mut self) {
        while !self.guests.is_empty() || !self.leftovers.is_empty() {
            self.guest_started(0);
            self.guest_exited(0);
            self.discarded(0);
        }
        assert_eq!(self.uncleaned, BTreeSet::new(), "nothing but sandboxes is left");
        for id in self.state.guests.keys() {
            assert_eq!(container_id::parent(id), None, "{id} is forgotten with its host");
        }
        for mut answer in self.asked_by_clients.drain(..) {
            assert_ne!(answer.try_recv(), Ok(None), "every client is answered");
        }
    }
}
