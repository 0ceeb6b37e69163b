//! The flags that put a service or job on a network.

use anyhow::ensure;
use clap::{Args, ValueEnum};
use scheduler_core::template::{
    ClusterNetwork, Labels, Network, PublishedPort, Template, Transport,
};

use crate::client::Leader;
use crate::say::say;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Choice {
    Cluster,
    Host,
    Bridge,
}

/// The network of a service or job.
#[derive(Debug, Args)]
pub(crate) struct NetworkFlag {
    /// Network of the containers [default: with an image, the cluster network if it is on]
    #[arg(long)]
    network: Option<Choice>,
}

/// The network of a service, with the settings of the cluster network.
#[derive(Debug, Args)]
pub(crate) struct ServiceNetworkFlags {
    #[command(flatten)]
    choice: NetworkFlag,

    /// Forward a port of every ingress host to the healthy instances; repeatable
    #[arg(long, value_name = "[127.0.0.1:][HOST_PORT:]PORT[/udp]", value_parser = published)]
    publish: Vec<PublishedPort>,

    /// Accept connections from this namespace, group or service, or with / from all; repeatable
    #[arg(long, value_name = "PATH")]
    allow: Vec<String>,

    /// Further name within the service's group; repeatable
    #[arg(long, value_name = "NAME")]
    alias: Vec<String>,
}

impl NetworkFlag {
    /// Puts a template on the chosen or the default network.
    pub(crate) async fn apply(
        &self,
        leader: &Leader,
        template: &mut Template,
    ) -> anyhow::Result<()> {
        self.apply_with(leader, template, ClusterNetwork::default()).await
    }

    async fn apply_with(
        &self,
        leader: &Leader,
        template: &mut Template,
        settings: ClusterNetwork,
    ) -> anyhow::Result<()> {
        let has_image = template.containers.iter().all(|it| it.image.is_some());
        let has_settings = settings != ClusterNetwork::default();
        let choice = match self.network {
            Some(choice) => choice,
            None if has_settings || has_image && is_default(leader).await? => Choice::Cluster,
            None => return Ok(()),
        };
        ensure!(
            choice == Choice::Cluster || !has_settings,
            "--publish, --allow and --alias require --network cluster"
        );
        template.network = match choice {
            Choice::Host => Network::Host,
            Choice::Bridge => Network::Bridge { labels: Labels::new() },
            Choice::Cluster => {
                let mut ports: Vec<_> =
                    template.containers.iter_mut().flat_map(|it| &mut it.ports).collect();
                for port in &mut ports {
                    port.host = None;
                }
                // A single port without a number is the one that the service publishes.
                if let [port] = &mut ports[..] {
                    let tcp = settings.published.iter().find(|it| it.protocol == Transport::Tcp);
                    port.container = port.container.or(tcp.map(|it| it.target));
                }
                Network::Cluster(settings)
            }
        };
        Ok(())
    }
}

impl ServiceNetworkFlags {
    /// Prints the published ports of a service that a host program uses.
    pub(crate) async fn report_blocked_ports(&self, leader: &Leader, id: &str) {
        if !self.publish.is_empty()
            && let Ok(overview) = leader.call(routes::NETWORK).await
        {
            let own = overview
                .services
                .iter()
                .filter(|it| it.id.trim_matches('/') == id.trim_matches('/'));
            for port in own.flat_map(|it| &it.blocked) {
                say(&format!("cannot publish port {port}; see `mesolith network show`"));
            }
        }
    }

    /// Puts a template on the chosen or the default network.
    pub(crate) async fn apply(
        &self,
        leader: &Leader,
        template: &mut Template,
    ) -> anyhow::Result<()> {
        let allow = self.allow.iter().map(|it| format!("/{}", it.trim_matches('/'))).collect();
        let (aliases, published) = (self.alias.clone(), self.publish.clone());
        let settings = ClusterNetwork { aliases, allow, published, ..ClusterNetwork::default() };
        self.choice.apply_with(leader, template, settings).await
    }
}

fn published(text: &str) -> Result<PublishedPort, &'static str> {
    const EXPECTED: &str =
        "expected ports from 1 to 65535, such as 8080:80, 53/udp or 127.0.0.1:5432:5432";
    let (text, protocol) = match text.split_once('/') {
        Some((text, "udp")) => (text, Transport::Udp),
        Some((text, "tcp")) => (text, Transport::Tcp),
        Some(_) => return Err(EXPECTED),
        None => (text, Transport::Tcp),
    };
    let local = text.strip_prefix("127.0.0.1:");
    let text = local.unwrap_or(text);
    let (port, target) = text.split_once(':').unwrap_or((text, text));
    let number = |text: &str| text.parse::<u16>().ok().filter(|it| *it != 0).ok_or(EXPECTED);
    Ok(PublishedPort {
        port: number(port)?,
        target: number(target)?,
        protocol,
        loopback: local.is_some(),
        slot: None,
    })
}

/// Returns whether images use the cluster network by default.
async fn is_default(leader: &Leader) -> anyhow::Result<bool> {
    Ok(leader.call(routes::NETWORK.query("brief", &true)).await?.is_default)
}
