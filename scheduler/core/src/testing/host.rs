//! The cluster's state machine as the scheduler's host.

use statemachine::testing::World;
use statemachine::{AgentId, Command};

use super::PlainWire;
use crate::{EntryWriter, Event, Host, View};

/// The cluster's side of a [`Harness`].
#[derive(Debug)]
pub struct TestHost {
    pub world: World,
    /// All scheduler events so far.
    pub events: Vec<Event>,
    /// The principal of the following requests.
    pub author: Option<statemachine::Principal>,
    /// The scheduler's orders to agents.
    pub orders: Vec<(AgentId, task_orders::Order)>,
    pub(super) writer: EntryWriter,
    pub(super) counter: u64,
}

impl Host for TestHost {
    fn view(&self) -> View<'_> {
        let World { state, settings, now, .. } = &self.world;
        View { cluster: state, settings, now: *now, wire: &PlainWire }
    }

    fn random(&mut self) -> u64 {
        self.counter += 1;
        self.counter.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 8
    }

    fn call(
        &mut self,
        command: Command,
    ) -> Result<(statemachine::Reply, Vec<statemachine::Event>), statemachine::Rejection> {
        let before = self.world.events.len();
        let reply = self.world.ask(command)?;
        Ok((reply, self.world.events[before..].to_vec()))
    }

    fn author(&self) -> Option<&statemachine::Principal> {
        self.author.as_ref()
    }

    fn record(&mut self, event: &Event) {
        self.writer.push(event);
        self.events.push(event.clone());
    }

    fn allocate(&mut self, agents: Vec<AgentId>, exclusions: statemachine::allocator::Exclusions) {
        self.world.cycle(&exclusions, &statemachine::allocator::Allocate::of(agents).into());
    }

    fn propose(
        &mut self,
        proposed: statemachine::allocator::ProposeOffers,
        exclusions: statemachine::allocator::Exclusions,
    ) {
        self.world.cycle(&exclusions, &proposed.into());
    }

    fn order(&mut self, agent: AgentId, order: task_orders::Order) {
        self.orders.push((agent, order));
    }

    fn request_allocation(&mut self) {}

    fn is_full(&self) -> bool {
        false
    }
}
