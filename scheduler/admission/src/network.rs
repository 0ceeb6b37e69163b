//! Validates the settings of the cluster network, and makes that network the default.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use container_model::{Flag, Parameter, Setting};
use scheduler_core::model::{Path, Spec};
use scheduler_core::template::{
    CLUSTER_NETWORK, ClusterNetwork, Container, Labels, Network, PROBED_PORTS_MAX, Template,
    Transport,
};
use serde::{Serialize, Serializer};
use statemachine::resources::{Name, Value};

use crate::context::{Context, NetworkMode};

/// The maximum number of aliases, of segments, and of allowed paths.
const NAMES_MAX: usize = 64;
pub(crate) const PUBLISHED_MAX: usize = 256;
const NAME_BYTES_MAX: usize = 128;
const LABEL_BYTES_MAX: usize = 63;

impl Context<'_> {
    /// Returns whether definitions may use the cluster network.
    pub fn has_network(&self) -> bool {
        self.options.network == NetworkMode::OnDemand || self.is_network_default()
    }

    /// Returns whether a definition with an image is on the cluster network unless it names another.
    pub fn is_network_default(&self) -> bool {
        let platform = &self.state.platform;
        platform.nodes.is_managed()
            || match self.options.network {
                NetworkMode::On => true,
                NetworkMode::OnDemand => !crate::permissions::has_roles(self.permissions),
                NetworkMode::Off => platform.network.settings.is_some(),
            }
    }

    /// Returns whether the principal can use only the cluster network, which is then its default in every format.
    pub fn requires_network(&self) -> bool {
        self.has_network() && !crate::permissions::has_roles(self.permissions)
    }

    /// Returns whether a daemon of the cluster listens on a port. After a reboot, an agent could publish it first.
    fn is_reserved_port(&self, port: u16) -> bool {
        let mut agents = self.view.cluster.agents.values();
        self.options.reserved_ports.contains(&port)
            || agents.any(|it| {
                protocol::address::split(&it.description.address).is_some_and(|it| it.1 == port)
            })
    }

    /// Returns whether all agents have loopback addresses, as in `mesolith local`.
    fn is_local(&self) -> bool {
        let agents = &self.view.cluster.agents;
        let is_loopback =
            |address: &str| address.parse::<SocketAddr>().is_ok_and(|it| it.ip().is_loopback());
        !agents.is_empty() && agents.values().all(|it| is_loopback(&it.description.address))
    }

    /// Returns whether an agent offers a port to tasks.
    pub(crate) fn is_offered_port(&self, port: u16) -> bool {
        let resources = self.view.cluster.agents.values().flat_map(|it| it.total.iter());
        resources.filter(|it| it.name == Name::Ports).any(|it| match &it.value {
            Value::Ranges(all) => {
                all.iter().any(|(first, last)| (first..=last).contains(&u64::from(port)))
            }
            Value::Scalar(_) | Value::Set(_) => false,
        })
    }

    /// Completes a template that names no network. A workload that is on the host network stays there.
    pub fn apply_default_network(&self, template: &mut Template, current: Option<&Spec>) {
        // The members of a namespace cannot use the host network.
        if !crate::permissions::has_roles(self.permissions) && has_images(template) {
            template.network = if self.has_network() {
                Network::Cluster(ClusterNetwork::default())
            } else {
                Network::Bridge { labels: Labels::new() }
            };
            return;
        }
        let stays = current
            .is_some_and(|it| it.template.network == Network::Host && has_images(&it.template));
        let has_host_port = template.ports().any(|(_, it)| it.host.is_some());
        if self.is_network_default() && has_images(template) && !stays && !has_host_port {
            template.network = Network::Cluster(ClusterNetwork::default());
        }
    }
}

fn has_images(template: &Template) -> bool {
    template.containers.iter().all(|it| it.image.is_some())
}

/// Serializes the template of a definition. It names the host network if an omitted one could mean another.
pub(crate) fn explicit<S: Serializer>(
    template: &Template,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct Explicit<'a> {
        #[serde(flatten)]
        template: &'a Template,
        network: Network,
    }
    if template.network == Network::Host && has_images(template) {
        Explicit { template, network: Network::Host }.serialize(serializer)
    } else {
        template.serialize(serializer)
    }
}

/// Reports what is wrong with a template's use of the cluster network. Only a service has names and published ports.
pub(crate) fn check(
    context: Context<'_>,
    template: &Template,
    is_service: bool,
    error: &mut dyn FnMut(&str, &str),
) {
    let parameters = template.containers.iter().flat_map(Container::parameters);
    // These would select another network or address.
    let mut parameters = parameters
        .filter(|given| matches!(given.flag(), Some(Flag::Network | Flag::Ip | Flag::Publish)));
    let joins = Setting::Network(CLUSTER_NETWORK.into());
    let is_named = matches!(&template.network, Network::Named(all) if all.iter().any(|it| it.name == CLUSTER_NETWORK));
    if is_named || parameters.clone().any(|given| given.setting() == Some(&joins)) {
        error("template/network", "must be {\"cluster\": {}} to join the cluster network");
    }
    let Some(settings) = template.network.cluster() else { return };
    if !context.has_network() {
        error("template/network", "the cluster network is off; run `mesolith network configure`");
    }
    if template.ports().any(|(_, it)| it.host.is_some()) {
        error(
            "template/network",
            "the cluster network has no host ports; publish the port instead",
        );
    }
    if let Some((key, _)) = parameters.next().map(Parameter::spelling) {
        error("template/network", &format!("excludes the Docker parameter '{key}'"));
    }
    if !(is_service || settings.aliases.is_empty() && settings.published.is_empty()) {
        error("template/network/cluster", "a job has no aliases or published ports");
    }
    let bare = ClusterNetwork { joins: settings.joins.clone(), ..ClusterNetwork::default() };
    let is_plain =
        template.pod.is_none() && template.volumes.is_empty() && template.routes.is_empty();
    if settings.joins.is_some() && !(is_service && is_plain && *settings == bare) {
        let cause = "requires a service without other network settings, routes, a pod or volumes of its own";
        error("template/network/cluster/joins", cause);
    }
    let mut published = settings.published.iter().take(PUBLISHED_MAX);
    if let Some(it) = published.find(|it| context.is_reserved_port(it.port)) {
        let cause = format!("the cluster itself uses port {}; publish another", it.port);
        error("template/network/cluster/published", &cause);
    }
    check_settings(settings, &mut |field, cause| {
        error(&format!("template/network/cluster/{field}"), cause);
    });
}

/// Reports the ports at which other machines would reach a guarded route's server without the ingress.
pub(crate) fn check_guards(
    context: Context<'_>,
    template: &Template,
    error: &mut dyn FnMut(&str, &str),
) {
    const EFFECT: &str = "would bypass the password and address lists of the route";
    let published = template.network.cluster().map_or(&[][..], |it| &it.published);
    let routes = template.routes.iter().enumerate();
    for (index, route) in routes.filter(|(_, it)| it.is_guarded() && it.redirect.is_none()) {
        let Some((_, port)) = template.routed_port(route).and_then(|it| template.ports().nth(it))
        else {
            continue;
        };
        let name = format!("{}{}", route.host, route.prefix());
        if port.host.is_some() && (context.has_network() || !context.is_local()) {
            let cause = format!("its host port {EFFECT} {name}; use the cluster network");
            error(&format!("template/routes({index})"), &cause);
        }
        for (position, open) in published.iter().take(PUBLISHED_MAX).enumerate() {
            if Some(open.target) == port.container
                && open.protocol == Transport::Tcp
                && !open.loopback
            {
                let cause = format!(
                    "port {} {EFFECT} {name}; remove it, or publish it on 127.0.0.1",
                    open.port
                );
                error(&format!("template/network/cluster/published({position})"), &cause);
            }
        }
    }
}

fn check_settings(settings: &ClusterNetwork, error: &mut dyn FnMut(&str, &str)) {
    let ClusterNetwork {
        aliases,
        segments,
        shared,
        allow,
        published,
        exposed,
        private: _,
        internal: _,
        joins: _,
    } = settings;
    let is_label = |it: &str| {
        (1..=LABEL_BYTES_MAX).contains(&it.len())
            && it.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
    };
    let is_name = |it: &String| it.len() <= NAME_BYTES_MAX && it.split('.').all(is_label);
    for (field, names) in [("aliases", aliases), ("segments", segments), ("shared", shared)] {
        if names.len() > NAMES_MAX || !names.iter().all(is_name) {
            let cause =
                format!("must be at most {NAMES_MAX} names of letters, digits, '-', '_' and '.'");
            error(field, &cause);
        }
    }
    let is_path = |text: &String| text.parse::<Path>().is_ok_and(|it| it.as_str() == text);
    if allow.len() > NAMES_MAX || !allow.iter().all(is_path) {
        let cause =
            format!("must be at most {NAMES_MAX} absolute paths, such as /shop or /shop/web");
        error("allow", &cause);
    }
    if exposed.len() > PROBED_PORTS_MAX || exposed.contains(&0) {
        error("exposed", &format!("must be at most {PROBED_PORTS_MAX} ports from 1 to 65535"));
    }
    if published.len() > PUBLISHED_MAX {
        return error("published", &format!("must have at most {PUBLISHED_MAX} items"));
    }
    let mut seen = BTreeSet::new();
    for (index, port) in published.iter().enumerate() {
        if port.port == 0 || port.target == 0 {
            error(&format!("published({index})"), "its ports must be from 1 to 65535");
        } else if !seen.insert(port.name()) {
            error(&format!("published({index})"), "repeats an earlier port");
        }
    }
}
