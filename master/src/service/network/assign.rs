//! Supplies the controllers of subnets and addresses with the leader's flag and the agents' reports.

use std::convert::Infallible;
use std::sync::Arc;

use controllers::Adapter;
use controllers::network::{Activation, Addresses, Reports, Subnets, Tunnel};
use futures::future::BoxFuture;
use futures::stream::{BoxStream, select};
use network::model::Status;
use scheduler_api::NetworkMode;
use scheduler_core::{State, View};

use crate::leader::changes_of;
use crate::service::master::Master;

/// The adapter of [`Subnets`].
pub(crate) struct SubnetAdapter(pub(crate) Arc<Master>);

impl SubnetAdapter {
    fn activation(&self) -> Activation {
        match self.0.config.services.network() {
            NetworkMode::Off => Activation::Never,
            NetworkMode::OnDemand => Activation::OnDemand,
            NetworkMode::On => Activation::AtOnce,
        }
    }
}

impl Adapter<Subnets> for SubnetAdapter {
    fn is_used(&self, state: &State) -> bool {
        state.platform.network.settings.is_some() || Subnets::is_wanted(state, self.activation())
    }

    fn reports(&self, state: &State, _: View<'_>) -> Reports {
        let (activation, feed) = (self.activation(), &self.0.feed);
        let is_movable = Subnets::is_movable(state);
        let records = if is_movable { feed.reports(|all| &all.host) } else { Vec::new() };
        let routes =
            records.iter().flat_map(|(_, record)| &record.routes).map(|route| route.to).collect();
        // The first host fixes the range, so its routes must be known by then.
        let statuses = feed
            .reports(|all| &all.network)
            .into_iter()
            .filter(|(agent, _)| !is_movable || records.iter().any(|(id, _)| id == agent));
        let silent = feed.silent.borrow().clone();
        let tunnels = statuses.filter_map(|(agent, status)| {
            let Status { range, address, public_key, subnet, mut encrypted_links, .. } = status;
            encrypted_links.retain(|_| !silent.contains(&agent));
            Some(Tunnel {
                agent,
                range: range?,
                address: address?,
                public_key,
                subnet,
                encrypted_links,
            })
        });
        let allows_plaintext = self.0.config.services.no_network_encryption;
        Reports { activation, allows_plaintext, tunnels: tunnels.collect(), routes }
    }

    fn changes(&self) -> BoxStream<'static, ()> {
        let feed = &self.0.feed;
        let reported = feed.reported(|all| all.network.is_some() || all.host.is_some());
        Box::pin(select(changes_of(reported), changes_of(feed.silent.subscribe())))
    }

    fn perform(&self, _: u64, order: Infallible) -> BoxFuture<'static, Infallible> {
        match order {}
    }

    fn publish(&self, _: u64, rejection: Option<String>) {
        log(rejection);
    }
}

/// The adapter of [`Addresses`].
pub(crate) struct AddressAdapter;

impl Adapter<Addresses> for AddressAdapter {
    fn is_used(&self, state: &State) -> bool {
        state.platform.network.settings.is_some()
    }

    fn reports(&self, _: &State, _: View<'_>) {}

    fn perform(&self, _: u64, order: Infallible) -> BoxFuture<'static, Infallible> {
        match order {}
    }

    fn publish(&self, _: u64, rejection: Option<String>) {
        log(rejection);
    }
}

fn log(rejection: Option<String>) {
    if let Some(rejection) = rejection {
        tracing::warn!(%rejection, "cannot change the cluster network");
    }
}
