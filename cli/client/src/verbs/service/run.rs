//! `mesolith service run`: defines a service from flags.

use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::Args;
use routes::types::DefineServices;
use scheduler_admission::definition::{ServiceDefinition, Update};
use scheduler_core::template::{
    Amount, Command, Container, HealthCheck, Labels, Lifecycle, Network, Port, PortReference,
    Probe, Resources, Seconds, Template, Vantage,
};

use super::autoscale::AutoscaleFlags;
use super::deploy::{DeployFlags, Submission};
use super::volumes::VolumeFlag;
use crate::client::Leader;
use crate::resolve::workload::ServiceId;
use crate::verbs::definitions::network::ServiceNetworkFlags;
use crate::verbs::definitions::{
    ContentFlags, IfVersion, amount, container, megabytes, pair, placement, seconds,
};
use crate::verbs::ingress::flags::RouteFlags;
use crate::verbs::ingress::report::{announce, read_routes};

const EXAMPLES: &str = "\
Running it again with the same name replaces the definition in a rolling update; `service update`
changes single settings. The command gets its port in $PORT.

Examples:
  mesolith service run web --instances 3 --health-http / -- 'python3 -m http.server $PORT'
  mesolith service run proxy --image nginx --port http:80
  mesolith service run shop --image shop --port http:8080 --host shop.example.org
  mesolith service run shipper --per-agent -- ship-logs";

/// Create or update a service without a file
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Run {
    /// Service id, such as web or /prod/web
    #[arg(value_name = "SERVICE")]
    id: ServiceId,

    /// Number of instances [default: the current number, or 1]
    #[arg(long, short = 'n', value_name = "NUMBER", conflicts_with = "per_agent")]
    instances: Option<u32>,

    /// Run one instance on every agent that satisfies the constraints
    #[arg(long)]
    per_agent: bool,

    #[command(flatten)]
    scaling: AutoscaleFlags,

    /// Declare what the container writes at or below a path disposable, including an image's VOLUME; / for all. Repeatable
    #[arg(long, value_name = "PATH")]
    scratch: Vec<String>,

    /// CPUs per instance
    #[arg(long, default_value = "0.1", value_parser = amount)]
    cpus: Amount,

    /// Memory per instance, in MB or with a unit
    #[arg(long, value_name = "SIZE", default_value = "128", value_parser = megabytes)]
    mem: Amount,

    /// GPUs per instance
    #[arg(long, default_value_t = 0)]
    gpus: u32,

    /// Network bandwidth per instance, in Mbit/s: allocated from the agent's `network_bandwidth`, and its limit in each direction
    #[arg(long, value_name = "MBITS", value_parser = crate::verbs::definitions::positive_amount)]
    bandwidth: Option<Amount>,

    /// Docker or OCI image; without a command, its entrypoint runs
    #[arg(long)]
    image: Option<String>,

    /// Named port; repeatable. Off the cluster network, a container port selects the bridge [default: one port]
    #[arg(long, value_name = "NAME[:CONTAINER_PORT]")]
    port: Vec<String>,

    #[command(flatten)]
    routes: RouteFlags,

    /// Environment variable; repeatable
    #[arg(long, short, value_name = "NAME=VALUE", value_parser = pair)]
    env: Vec<(String, String)>,

    #[command(flatten)]
    contents: ContentFlags,

    /// Label; repeatable
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    label: Vec<(String, String)>,

    /// Placement constraint, such as `hostname:UNIQUE`; repeatable
    #[arg(long, value_name = "FIELD:OPERATOR[:VALUE]")]
    constraint: Vec<String>,

    /// Persistent volume, such as /var/lib/db=1024 or `data:/var/lib/db=10G`; repeatable. With only a name, it is
    /// in the sandbox, and in an image also at /NAME
    #[arg(long, value_name = "[NAME][:/PATH]=SIZE")]
    volume: Vec<VolumeFlag>,

    /// Health check: request this path from the first port every two seconds
    #[arg(long, value_name = "PATH", conflicts_with = "health_command")]
    health_http: Option<String>,

    /// Host header of --health-http, for an application that rejects other names
    #[arg(long, value_name = "HOST", requires = "health_http")]
    health_host: Option<String>,

    /// Health check: run this shell command every two seconds
    #[arg(long, value_name = "COMMAND")]
    health_command: Option<String>,

    /// Role of the resources [default: the master's --services-role]
    #[arg(long)]
    role: Option<String>,

    /// Unix user that runs the command [default: the agent's]
    #[arg(long)]
    user: Option<String>,

    /// Higher priorities are placed first, and can evict tasks in preemptible roles
    #[arg(long, value_name = "NUMBER", default_value_t = 0, allow_negative_numbers = true)]
    priority: i32,

    /// Pause an update after this many new instances, until `service promote`
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    canaries: u32,

    /// Fail the deployment, and roll an update back, after this long without progress
    #[arg(long, value_name = "DURATION", default_value = "10mins", value_parser = seconds)]
    deadline: Seconds,

    /// Maximum time that a replaced instance keeps its requests and open connections [default: 30s with --host]
    #[arg(long, value_name = "DURATION", value_parser = seconds)]
    withdrawal: Option<Seconds>,

    #[command(flatten)]
    network: ServiceNetworkFlags,

    #[command(flatten)]
    condition: IfVersion,

    #[command(flatten)]
    flags: DeployFlags,

    /// Shell text, or a program with its arguments. Words such as `&&` and `$HOME` keep their meaning in the shell
    #[arg(last = true, value_name = "COMMAND", required_unless_present = "image")]
    command: Vec<String>,
}

impl Run {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let mut body = DefineServices { services: vec![self.definition()?] };
        self.network.apply(leader, &mut body.services[0].template).await?;
        let files = self.contents.add_to(&mut body.services[0].template)?;
        let mut submission = Submission::new(routes::DEFINE_SERVICES.with(&body));
        self.condition.add_to(&mut submission.request);
        if !files.is_empty() && !self.flags.dry_run {
            submission.check(leader, self.flags.force).await?;
            files.upload(leader).await?;
        }
        let code = self.flags.deploy(leader, &[submission]).await?;
        self.network.report_blocked_ports(leader, &self.id.0).await;
        if code == ExitCode::SUCCESS && !self.flags.dry_run && !self.routes.routes().is_empty() {
            read_routes(leader, &self.id.0).await.iter().for_each(announce);
        }
        Ok(code)
    }

    fn definition(&self) -> anyhow::Result<ServiceDefinition> {
        ensure!(
            self.routes.routes().is_empty() || !self.port.is_empty() || !self.command.is_empty(),
            "--host needs the port that the image listens on, such as --port http:8080"
        );
        let (network, ports) = self.network()?;
        let own = Container {
            user: self.user.clone().filter(|it| !it.is_empty()),
            resources: Resources {
                cpus: self.cpus,
                mem: self.mem,
                gpus: self.gpus,
                bandwidth: self.bandwidth.unwrap_or_default(),
                ..Resources::default()
            },
            labels: self.label.iter().cloned().collect(),
            ports,
            mounts: self.volume.iter().filter_map(|it| it.mount(self.image.is_some())).collect(),
            health_checks: self.health_check().into_iter().collect(),
            ..container(&self.command, self.image.as_deref(), &self.env)
        };
        let volumes = self.volume.iter().map(VolumeFlag::volume).collect();
        Ok(ServiceDefinition {
            id: self.id.0.clone(),
            instances: self.instances,
            per_agent: self.per_agent,
            template: Template {
                containers: vec![own],
                network,
                volumes,
                routes: self.routes.routes(),
                ..Template::default()
            },
            placement: placement(self.role.as_deref(), self.priority, &self.constraint)?,
            update: Update {
                canaries: self.canaries,
                deadline: Some(self.deadline),
                withdrawal: self.withdrawal,
                auto_rollback: true,
                ..Update::default()
            },
            lifecycle: Lifecycle {
                autoscale: self.scaling.apply(None)?,
                scratch: self.scratch.clone(),
                ..Lifecycle::default()
            },
            ..ServiceDefinition::default()
        })
    }

    fn health_check(&self) -> Option<HealthCheck> {
        let http = self.health_http.as_ref().map(|path| http_probe(path, self.health_host.clone()));
        let command = self.health_command.clone().map(|it| Probe::Command(Command::Shell(it)));
        http.or(command).map(HealthCheck::frequent)
    }

    fn network(&self) -> anyhow::Result<(Network, Vec<Port>)> {
        let named = |name: &str| Port { name: Some(name.into()), host: Some(0), ..Port::default() };
        let mapped: Vec<(&str, &str)> =
            self.port.iter().filter_map(|it| it.split_once(':')).collect();
        if self.port.is_empty() {
            return Ok((Network::Host, vec![named("default")]));
        } else if mapped.is_empty() {
            return Ok((Network::Host, self.port.iter().map(|it| named(it)).collect()));
        }
        ensure!(
            mapped.len() == self.port.len(),
            "either every --port or none must have a container port"
        );
        let mapping = |(name, port): (&str, &str)| {
            let port: u16 =
                port.parse().with_context(|| format!("invalid container port of --port {name}"))?;
            Ok(Port { container: Some(port).filter(|it| *it != 0), ..named(name) })
        };
        let ports = mapped.into_iter().map(mapping).collect::<anyhow::Result<_>>()?;
        Ok((Network::Bridge { labels: Labels::new() }, ports))
    }
}

/// Builds the probe of `--health-http`.
pub(super) fn http_probe(path: &str, host: Option<String>) -> Probe {
    Probe::Http {
        port: PortReference::Index(0),
        path: scheduler_admission::text::http_path(path),
        host,
        tls: false,
        ipv6: false,
        from: Vantage::Container,
    }
}
