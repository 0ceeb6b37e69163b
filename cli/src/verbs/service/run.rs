//! `mesolith service run`: defines a service from flags.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, ensure};
use clap::Args;
use http::Method;
use serde_json::{Map, Value, json};

use super::deploy::{DeployFlags, Submission};
use super::target::ServiceId;
use crate::client::Leader;
use crate::verbs::definitions::{amount, pair};

const EXAMPLES: &str = "\
Running it again with the same name replaces the definition in a rolling update. The command gets
its port in $PORT.

Examples:
  mesolith service run web --instances 3 --health-http / -- 'python3 -m http.server $PORT'
  mesolith service run proxy --image nginx --port http:80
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

    /// CPUs per instance
    #[arg(long, default_value_t = 0.1, value_parser = amount)]
    cpus: f64,

    /// Memory per instance, in MB
    #[arg(long, value_name = "MB", default_value_t = 128.0, value_parser = amount)]
    mem: f64,

    /// GPUs per instance
    #[arg(long, default_value_t = 0)]
    gpus: u32,

    /// Docker or OCI image; without a command, its entrypoint runs
    #[arg(long)]
    image: Option<String>,

    /// Named port; repeatable. With a container port, the service runs on the bridge [default: one port]
    #[arg(long, value_name = "NAME[:CONTAINER_PORT]")]
    port: Vec<String>,

    /// Environment variable; repeatable
    #[arg(long, short, value_name = "NAME=VALUE", value_parser = pair)]
    env: Vec<(String, String)>,

    /// Label; repeatable
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    label: Vec<(String, String)>,

    /// Placement constraint, such as `hostname:UNIQUE`; repeatable
    #[arg(long, value_name = "FIELD:OPERATOR[:VALUE]")]
    constraint: Vec<String>,

    /// Persistent volume in the sandbox, such as data=1024; repeatable
    #[arg(long, value_name = "NAME=MB", value_parser = pair)]
    volume: Vec<(String, String)>,

    /// Health check: request this path from the first port every two seconds
    #[arg(long, value_name = "PATH", conflicts_with = "health_command")]
    health_http: Option<String>,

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
    #[arg(long, value_name = "DURATION", default_value = "10mins", value_parser = protocol::duration_text::parse)]
    deadline: Duration,

    #[command(flatten)]
    flags: DeployFlags,

    /// Shell command. Several words are joined with spaces
    #[arg(last = true, value_name = "COMMAND", required_unless_present = "image")]
    command: Vec<String>,
}

impl Run {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        let mut app = self.definition()?;
        if self.instances.is_none()
            && let Some(existing) = self.id.look_up(leader).await?
        {
            app["instances"] = existing["definition"]["instances"].clone();
        }
        let route = format!("apps{}?partialUpdate=false", self.id.0);
        self.flags.deploy(leader, &[Submission::new(Method::PUT, route, app)]).await
    }

    fn definition(&self) -> anyhow::Result<Value> {
        let map = |pairs: &[(String, String)]| {
            pairs.iter().map(|(key, it)| (key.clone(), json!(it))).collect::<Map<_, _>>()
        };
        let mut volumes = Vec::new();
        for (name, size) in &self.volume {
            let size: u64 =
                size.parse().with_context(|| format!("invalid size of --volume {name}"))?;
            volumes.push(json!({"containerPath": name, "persistent": {"size": size}}));
        }
        let mut app = json!({
            "cmd": self.command.join(" "),
            "instances": self.instances,
            "cpus": self.cpus,
            "mem": self.mem,
            "gpus": self.gpus,
            "env": map(&self.env),
            "labels": map(&self.label),
            "constraints": self.constraint.iter().map(|it| it.splitn(3, ':').collect()).collect::<Vec<Vec<_>>>(),
            "role": self.role,
            "user": self.user,
            "healthChecks": self.health_check().into_iter().collect::<Value>(),
            "mesolith": {
                "perAgent": self.per_agent,
                "priority": self.priority,
                "canaries": self.canaries,
                "deadlineSeconds": self.deadline.as_secs_f64(),
                "autoRollback": true,
            },
        });
        if self.image.is_some() || !volumes.is_empty() {
            app["container"] = json!({"docker": self.image.as_ref().map(|it| json!({"image": it})), "volumes": volumes});
        }
        self.add_ports(&mut app)?;
        Ok(app)
    }

    fn health_check(&self) -> Option<Value> {
        let http =
            self.health_http.as_ref().map(|path| json!({"protocol": "MESOS_HTTP", "path": path}));
        let mut check = http.or_else(|| {
            Some(
                json!({"protocol": "COMMAND", "command": {"value": self.health_command.as_ref()?}}),
            )
        })?;
        (check["delaySeconds"], check["intervalSeconds"], check["timeoutSeconds"]) =
            (0.into(), 2.into(), 5.into());
        Some(check)
    }

    fn add_ports(&self, app: &mut Value) -> anyhow::Result<()> {
        let mapped: Vec<(&str, &str)> =
            self.port.iter().filter_map(|it| it.split_once(':')).collect();
        if mapped.is_empty() {
            if !self.port.is_empty() {
                app["portDefinitions"] =
                    self.port.iter().map(|name| json!({"name": name})).collect();
            }
            return Ok(());
        }
        ensure!(
            mapped.len() == self.port.len(),
            "either every --port or none must have a container port"
        );
        let mapping = |(name, port): &(&str, &str)| {
            let port: u16 =
                port.parse().with_context(|| format!("invalid container port of --port {name}"))?;
            Ok(json!({"name": name, "containerPort": port}))
        };
        app["container"]["portMappings"] =
            mapped.iter().map(mapping).collect::<anyhow::Result<_>>()?;
        app["networks"] = json!([{"mode": "container/bridge"}]);
        Ok(())
    }
}
