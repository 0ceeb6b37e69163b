//! `mesolith service update`: changes some settings of a service, in the format that it was defined in.

use std::process::ExitCode;

use anyhow::{Context, bail, ensure};
use clap::Args;
use routes::types::DefineServices;
use scheduler_admission::definition::ServiceDefinition;
use scheduler_core::template::{Amount, Command, Container, Flag, HealthCheck, Limit, Probe};
use serde_json::{Value, json};

use super::autoscale::AutoscaleFlags;
use super::deploy::{DeployFlags, Submission};
use super::run::http_probe;
use super::submissions::single;
use crate::client::Leader;
use crate::resolve::workload::ServiceId;
use crate::verbs::definitions::{amount, container, megabytes, pair, placement};

const EXAMPLES: &str = "\
It fails if another client changes the service meanwhile. The next `service run`, `service apply` or
`compose up` replaces the whole definition, including this change.

Examples:
  mesolith service update web --image shop:2
  mesolith service update web --mem 1G --env LOG=debug --env-rm TRACE
  mesolith service update web --autoscale 2-10 --target-cpus 0.5";

/// Change some settings of a service in a rolling update, and keep the others
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct Update {
    /// Service id
    #[arg(value_name = "SERVICE")]
    id: ServiceId,

    #[command(flatten)]
    changes: Changes,

    #[command(flatten)]
    flags: DeployFlags,
}

#[derive(Debug, Default, PartialEq, Args)]
struct Changes {
    /// Number of instances
    #[arg(long, short = 'n', value_name = "NUMBER")]
    instances: Option<u32>,

    #[command(flatten)]
    scaling: AutoscaleFlags,

    /// Replace the paths at or below which the container's files are disposable; / for all. Repeatable
    #[arg(long, value_name = "PATH")]
    scratch: Vec<String>,

    /// CPUs per instance; a lower limit is raised to it
    #[arg(long, value_parser = amount)]
    cpus: Option<Amount>,

    /// Memory per instance, in MB or with a unit; a lower limit is raised to it
    #[arg(long, value_name = "SIZE", value_parser = megabytes)]
    mem: Option<Amount>,

    /// Network bandwidth per instance, in Mbit/s; 0 removes it
    #[arg(long, value_name = "MBITS", value_parser = amount)]
    bandwidth: Option<Amount>,

    /// Docker or OCI image
    #[arg(long)]
    image: Option<String>,

    /// Set an environment variable; repeatable
    #[arg(long, short, value_name = "NAME=VALUE", value_parser = pair)]
    env: Vec<(String, String)>,

    /// Remove an environment variable; repeatable
    #[arg(long, value_name = "NAME")]
    env_rm: Vec<String>,

    /// Set a label; repeatable
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    label: Vec<(String, String)>,

    /// Remove a label; repeatable
    #[arg(long, value_name = "KEY")]
    label_rm: Vec<String>,

    /// Replace all placement constraints; repeatable
    #[arg(long, value_name = "FIELD:OPERATOR[:VALUE]")]
    constraint: Vec<String>,

    /// Make the first health check request this path
    #[arg(long, value_name = "PATH", conflicts_with = "health_command")]
    health_http: Option<String>,

    /// Make the first health check run this shell command
    #[arg(long, value_name = "COMMAND")]
    health_command: Option<String>,

    /// The new command, as for `service run`; it also replaces the entrypoint
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<String>,
}

const NO_IMAGE: &str = "it has no image to replace; define it again with one";

impl Update {
    pub(super) async fn run(self, leader: &Leader) -> anyhow::Result<ExitCode> {
        ensure!(self.changes != Changes::default(), "no setting is given; see --help");
        let mut service = self.id.find(leader).await?;
        ensure!(
            service.template.pod.is_none(),
            "it is a pod; change its file, and run `mesolith service apply`"
        );
        // The typed form also validates the changes of a document.
        self.changes.apply(&mut service.spec)?;
        let mut submission = if service.has_document {
            self.changes.apply_to_app(&mut service.definition)?;
            single("apps", &service.definition)?
        } else {
            Submission::new(
                routes::DEFINE_SERVICES.with(&DefineServices { services: vec![service.spec] }),
            )
        };
        submission.request.add_query("ifVersion", &service.summary.version);
        self.flags.deploy(leader, &[submission]).await
    }
}

impl Changes {
    fn apply(&self, service: &mut ServiceDefinition) -> anyhow::Result<()> {
        service.lifecycle.autoscale = self.scaling.apply(service.lifecycle.autoscale)?;
        if !self.scratch.is_empty() {
            service.lifecycle.scratch.clone_from(&self.scratch);
        }
        ensure!(
            service.lifecycle.autoscale.is_none()
                || service.instances == Some(0)
                || self.instances.is_none_or(|count| count == 0),
            "--instances has no effect on a service that scales itself; use --autoscale MIN-MAX, or add --autoscale off"
        );
        service.instances.take_if(|count| *count > 0 && service.lifecycle.autoscale.is_some());
        service.instances = self.instances.or(service.instances);
        if !self.constraint.is_empty() {
            service.placement.constraints = placement(None, 0, &self.constraint)?.constraints;
        }
        let own = service.template.containers.first_mut().context("it has no container")?;
        own.resources.cpus = self.cpus.unwrap_or(own.resources.cpus);
        own.resources.mem = self.mem.unwrap_or(own.resources.mem);
        own.resources.bandwidth = self.bandwidth.unwrap_or(own.resources.bandwidth);
        if let Some(limits) = &mut own.limits {
            for (limit, amount) in [(&mut limits.cpus, self.cpus), (&mut limits.mem, self.mem)] {
                if let (Some(Limit::AtMost(limit)), Some(amount)) = (limit, amount)
                    && f64::from(*limit) < f64::from(amount)
                {
                    *limit = amount;
                }
            }
        }
        if let Some(name) = &self.image {
            own.image.as_mut().context(NO_IMAGE)?.name.clone_from(name);
        }
        for name in &self.env_rm {
            own.environment.remove(name).with_context(|| format!("it has no variable {name}"))?;
        }
        for key in &self.label_rm {
            own.labels.remove(key).with_context(|| format!("it has no label {key}"))?;
        }
        let given = container(&self.command, None, &self.env);
        own.environment.extend(given.environment);
        own.labels.extend(self.label.iter().cloned());
        if !self.command.is_empty() {
            own.command = given.command;
            // That program would receive the command in place of a shell.
            if let Some(image) = &mut own.image {
                image.parameters.retain(|it| it.flag() != Some(Flag::Entrypoint));
            }
        }
        self.set_probe(own);
        Ok(())
    }

    /// Keeps the timing of an existing check, and the port and host of an HTTP check.
    fn set_probe(&self, own: &mut Container) {
        let command = self.health_command.clone().map(|it| Probe::Command(Command::Shell(it)));
        let Some(probe) = self.health_http.as_ref().map(|it| http_probe(it, None)).or(command)
        else {
            return;
        };
        match (own.health_checks.first_mut().map(|it| &mut it.probe), probe) {
            (Some(Probe::Http { path, .. }), Probe::Http { path: new, .. }) => *path = new,
            (Some(old), new) => *old = new,
            (None, new) => own.health_checks.push(HealthCheck::frequent(new)),
        }
    }

    /// Edits Marathon's document, which can have fields that the typed definition lacks.
    fn apply_to_app(&self, app: &mut Value) -> anyhow::Result<()> {
        ensure!(
            self.scaling == AutoscaleFlags::default()
                && self.bandwidth.is_none()
                && self.scratch.is_empty(),
            "Marathon's format has no scratch, autoscaling or bandwidth; define it with `mesolith service run` or a typed file"
        );
        if self.health_http.is_some() || self.health_command.is_some() {
            bail!(
                "its health checks are in Marathon's format; change its file, and run `mesolith service apply`"
            );
        }
        if let Some(name) = &self.image {
            *app.pointer_mut("/container/docker/image").context(NO_IMAGE)? = json!(name);
        }
        let app = app.as_object_mut().context("its definition is not an object")?;
        // With a version, Marathon's API rolls back.
        app.remove("version");
        app.extend(self.instances.map(|it| ("instances".to_owned(), json!(it))));
        for (name, amount) in [("cpus", self.cpus), ("mem", self.mem)] {
            let Some(amount) = amount.map(f64::from) else { continue };
            app.insert(name.into(), json!(amount));
            let limit = app.get_mut("resourceLimits").and_then(|it| it.get_mut(name));
            if let Some(limit) = limit.filter(|it| it.as_f64().is_some_and(|it| it < amount)) {
                *limit = json!(amount);
            }
        }
        for (name, set, removed) in
            [("env", &self.env, &self.env_rm), ("labels", &self.label, &self.label_rm)]
        {
            let mut map = app.get(name).and_then(Value::as_object).cloned().unwrap_or_default();
            map.retain(|key, _| !removed.contains(key));
            map.extend(set.iter().map(|(key, value)| (key.clone(), json!(value))));
            app.insert(name.into(), map.into());
        }
        if !self.constraint.is_empty() {
            let rules = self.constraint.iter().map(|it| it.splitn(3, ':').collect::<Value>());
            app.insert("constraints".into(), rules.collect());
        }
        if let Command::Shell(text) = container(&self.command, None, &[]).command {
            app.remove("args");
            let flags =
                app.get_mut("container").and_then(|it| it.pointer_mut("/docker/parameters"));
            if let Some(Value::Array(flags)) = flags {
                flags.retain(|it| it["key"] != Flag::Entrypoint.key());
            }
            app.insert("cmd".into(), text.into());
        }
        Ok(())
    }
}
