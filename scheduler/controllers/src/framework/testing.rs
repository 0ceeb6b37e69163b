//! Runs a controller against the real state machines, with the test in place of the adapter.

use std::collections::BTreeMap;

use scheduler_core::Host;
use scheduler_core::services::Command;
use scheduler_core::testing::Harness;

use super::{Controller, Driver, Input, OrderId};

pub(crate) struct Rig<C: Controller> {
    pub(crate) harness: Harness,
    /// The running orders, oldest first.
    pub(crate) orders: BTreeMap<OrderId, C::Order>,
    /// What the last round has asked for.
    pub(crate) wake_in_ms: Option<u64>,
    driver: Driver<C>,
    uptime_ms: u64,
}

impl<C: Controller> Rig<C> {
    pub(crate) fn new(harness: Harness) -> Self {
        let (orders, driver) = Default::default();
        Self { harness, orders, wake_in_ms: None, driver, uptime_ms: 0 }
    }

    /// Runs rounds until nothing changes, and returns the last output.
    pub(crate) fn settle(&mut self, reports: &C::Reports) -> C::Output {
        for _ in 0..100 {
            let (state, view) = (self.harness.state(), self.harness.host.view());
            let input = Input { state, view, calendar: view.now, uptime_ms: self.uptime_ms };
            let (plan, events) = (self.driver.step(input, reports), self.harness.host.events.len());
            self.orders.retain(|id, _| plan.wanted.contains(id));
            for group in &plan.commands {
                let rejected =
                    group.iter().find_map(|it| Some((it, self.harness.request(it).err()?)));
                let next =
                    rejected.and_then(|(it, cause)| self.driver.controller.rejected(it, &cause));
                if let Some(next) = next {
                    let _ = self.harness.request(&next);
                }
            }
            self.orders.extend(plan.started);
            self.wake_in_ms = plan.wake_in_ms;
            if events == self.harness.host.events.len() && plan.wake_in_ms != Some(0) {
                return plan.output;
            }
        }
        panic!("the controller does not settle");
    }

    /// Ends the oldest running order that matches, and returns it.
    pub(crate) fn complete(
        &mut self,
        matches: impl Fn(&C::Order) -> bool,
        outcome: C::Outcome,
    ) -> C::Order {
        let id =
            *self.orders.iter().find(|(_, order)| matches(order)).expect("such an order runs").0;
        self.driver.complete(id, outcome);
        self.orders.remove(&id).expect("it was found")
    }

    /// Commits a client's command.
    pub(crate) fn request(&mut self, command: impl Into<platform_state::Command>) {
        self.harness.request(&Command::Platform(command.into())).expect("the command is accepted");
    }

    pub(crate) fn pass_ms(&mut self, milliseconds: u64) {
        self.uptime_ms += milliseconds;
        self.harness.pass_ms(milliseconds);
    }

    /// Continues as a new leader.
    pub(crate) fn fail_over(&mut self) {
        (self.driver, self.orders, self.uptime_ms) = Default::default();
    }
}
