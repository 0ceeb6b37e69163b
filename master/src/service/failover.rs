//! Supplies the controller of failovers with the agents' reports, and publishes its orders and grants.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;

use controllers::Adapter;
use controllers::failover::{Failover, Reports, is_used};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use scheduler_core::{State, View};
use statemachine::AgentId;
use task_lease::Orders;

use super::builtin::volume_units;
use super::feed::LeaseOrders;
use super::master::Master;
use crate::leader::changes_of;

/// The adapter of [`Failover`].
pub(crate) struct FailoverAdapter(pub(crate) Arc<Master>);

impl Adapter<Failover> for FailoverAdapter {
    fn is_used(&self, state: &State) -> bool {
        is_used(state)
    }

    fn reports(&self, state: &State, view: View<'_>) -> Reports {
        let agents = self.0.feed.reports(|all| &all.leases).into_iter().collect();
        Reports { units: volume_units(&self.0, state, view.cluster), agents }
    }

    fn changes(&self) -> BoxStream<'static, ()> {
        changes_of(self.0.feed.reported(|all| all.leases.is_some()))
    }

    fn perform(&self, _: u64, order: Infallible) -> BoxFuture<'static, Infallible> {
        match order {}
    }

    fn publish(&self, term: u64, orders: BTreeMap<AgentId, Orders>) {
        self.0.feed.grant(LeaseOrders { term, orders });
    }

    fn stop(&self) {
        self.0.feed.grant(LeaseOrders::default());
    }
}
