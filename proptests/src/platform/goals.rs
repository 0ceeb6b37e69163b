//! What the platform's controllers must achieve once all faults are over.

use platform_state::ingress::Issuer;
use scheduler_core::State;

use super::adapters::SIGNED_VALIDITY_MS;
use super::model::{Model, Platform};
use crate::executor::lock;

impl Platform {
    /// Describes a goal that is not reached.
    pub(crate) fn unfinished(
        &self,
        state: &State,
        cluster: &statemachine::State,
    ) -> Option<String> {
        let model = lock(&self.0);
        let mut pending =
            state.platform.webhooks.webhooks.values().flat_map(|webhook| webhook.pending.values());
        let undelivered =
            pending.next().map(|notification| format!("{notification:?} is not delivered"));
        undelivered
            .or_else(|| certificates(&model, state))
            .or_else(|| network(&model, state, cluster))
            .or_else(|| keys(&model, &state.platform))
    }
}

/// Every routed host has a valid certificate from the right issuer. All simulated names are public.
fn certificates(model: &Model, state: &State) -> Option<String> {
    let ingress = &state.platform.ingress;
    let services = state.services.values().filter(|service| !service.is_removed);
    let mut routes = services.flat_map(|service| &service.current.spec.template.routes);
    routes.find_map(|route| {
        let host = route.host.as_str();
        let acme = ingress.acme.as_ref().filter(|_| !host.starts_with('*'));
        let served = ingress.served(host).map(|(_, certificate)| certificate);
        let is_right =
            served.filter(|served| served.expires_at > model.date).is_some_and(|served| {
                match &served.issuer {
                    Issuer::Uploaded => true,
                    Issuer::Retired => false,
                    Issuer::Cluster => {
                        acme.is_none()
                            && served.expires_at <= model.date.after_ms(SIGNED_VALIDITY_MS)
                    }
                    Issuer::Acme(directory) => {
                        acme.is_none_or(|acme| {
                            *acme.directory == **directory && served.renew_at > model.date
                        }) && model.server.has_issued(host, served)
                    }
                }
            });
        (!is_right).then(|| {
            format!("{host} has the certificate {served:?} after {:?}", ingress.failures.get(host))
        })
    })
}

/// Connected agents have subnets, and exactly the services on the network have addresses.
fn network(model: &Model, state: &State, cluster: &statemachine::State) -> Option<String> {
    let network = &state.platform.network;
    let Some(settings) = network.settings else {
        return state
            .platform
            .nodes
            .is_managed()
            .then(|| "the managed cluster has no network".to_owned());
    };
    let is_exhausted = settings.subnets().nth(network.hosts.len()).is_none();
    let have_joined = model.agents.iter().all(|(id, agent)| {
        network.hosts.get(id).map_or(is_exhausted, |host| host.address == agent.address)
    });
    let members = state
        .services
        .values()
        .filter(|service| service.current.spec.template.network.cluster().is_some());
    let members: Vec<&str> = members.map(|service| service.id.as_str()).collect();
    let is_right = have_joined
        && network.hosts.keys().all(|id| cluster.agents.contains_key(id))
        && network.addresses.len() == members.len()
        && members.iter().all(|id| network.addresses.contains_key(*id));
    (!is_right).then(|| format!("the network of {members:?} and {:?} is {network:?}", model.agents))
}

/// All values are sealed with the active key, and the journal has the masters' CA or waits for a node's renewal.
fn keys(model: &Model, state: &platform_state::State) -> Option<String> {
    if state.secrets.key.is_some_and(|key| state.sealed().iter().any(|value| value.key != key)) {
        return Some("a value is sealed with an earlier key".to_owned());
    }
    let generation = state.nodes.authority().map_or(0, |authority| authority.generation);
    let is_right = if state.nodes.is_rotating() {
        state.nodes.nodes().any(|(_, node)| node.generation < generation)
    } else {
        generation == model.generation
    };
    (!is_right).then(|| format!("the rotation to CA {} is incomplete", model.generation))
}
