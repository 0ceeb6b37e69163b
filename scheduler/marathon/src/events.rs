//! Derives Marathon's event stream from committed journal entries.

use scheduler_admission::{Request, Response};
use scheduler_core::model::{Instance, Kind, Outcome, Path, Service, StopCause, Uuid};
use scheduler_core::{Entry, Event, Record};
use serde_json::{Value, json};
use statemachine::task::TaskUpdated;
use statemachine::{TaskId, TaskState, Time};

use crate::definition::document;
use crate::views::visibility::Visibility;
use crate::views::{apps, deployments, tasks};
use scheduler_admission::json::{Fields, timestamp};
use scheduler_admission::{Context, state_name};
use scheduler_render::{instance_name, parse_instance};

/// Returns the events of one entry that the principal may view. `context` is at or after the entry, and `earlier` is a
/// state before it, in which removed instances are found.
pub fn of_entry(
    context: Context<'_>,
    earlier: &scheduler_core::State,
    entry: &Entry,
) -> Vec<Value> {
    let mut stream = Stream { context, earlier, at: entry.cluster.at, events: Vec::new() };
    for event in entry.cluster.records.iter().flat_map(|record| &record.events) {
        if let statemachine::Event::TaskUpdated(update) = event
            && Some(update.key.framework) == context.state.framework
            && !update.status.is_of_check()
        {
            stream.task_updated(update);
        }
    }
    for record in &entry.scheduler {
        for event in &record.events {
            stream.scheduler_event(record, event);
        }
    }
    stream.events
}

/// Builds an event.
pub fn event(name: &str, at: Time, mut fields: Value) -> Value {
    fields.set("eventType", name);
    fields.set("timestamp", timestamp(at));
    fields
}

/// Builds `group_change_failed` for a change that conflicts with the state. The journal has no entry for it.
pub fn of_conflict(request: &Request, response: &Response, at: Time) -> Option<Value> {
    if response.status != 409 || request.flag("dryRun", false).unwrap_or(true) {
        return None;
    }
    let body: Value = serde_json::from_slice(&response.body).ok()?;
    let group = enclosing_group(crate::api::target(request).iter());
    let fields =
        json!({"groupId": group.as_str(), "version": timestamp(at), "reason": body["message"]});
    Some(event("group_change_failed", at, fields))
}

struct Stream<'a> {
    context: Context<'a>,
    earlier: &'a scheduler_core::State,
    at: Time,
    events: Vec<Value>,
}

impl<'a> Stream<'a> {
    fn push(&mut self, name: &str, fields: Value) {
        self.events.push(event(name, self.at, fields));
    }

    fn services(&self, id: &Path) -> impl Iterator<Item = &'a Service> + use<'a> {
        let context = self.context;
        let found = [context.state.services.get(id), self.earlier.services.get(id)];
        found
            .into_iter()
            .flatten()
            .map(AsRef::as_ref)
            .filter(move |it| context.may_view_service(it))
    }

    fn instance(&self, service: &Path, id: Uuid) -> Option<(&'a Service, &'a Instance)> {
        self.services(service).find_map(|it| Some((it, &**it.instances.get(&id)?)))
    }

    fn task_updated(&mut self, update: &TaskUpdated) -> Option<()> {
        let (service, id) = parse_instance(&update.key.task)?;
        let (service, instance) = self.instance(&service, id)?;
        let state = tasks::published_state(instance, update.status.state);
        // Readiness is reported when it happens.
        if state != TaskState::Running || instance.ready_at < Some(self.at) {
            self.status(
                service,
                instance,
                &update.key.task,
                state,
                update.status.message.as_deref().unwrap_or_default(),
            );
        }
        Some(())
    }

    fn status(
        &mut self,
        service: &Service,
        instance: &Instance,
        task: &TaskId,
        state: TaskState,
        message: &str,
    ) {
        let (context, name) = (self.context, state_name(state));
        let (agent, host) =
            (context.view.cluster.agent_text(instance.agent), context.hostname(instance.agent));
        let known = context.state.task(context.view.cluster, task);
        self.push(
            "status_update_event",
            json!({
                "appId": service.id.as_str(),
                "taskId": &**task,
                "taskStatus": name,
                "message": message,
                "slaveId": agent,
                "host": host,
                "ports": instance.ports,
                "ipAddresses": known.map_or_else(|| json!([]), |it| tasks::addresses(context, it)),
                "version": timestamp(instance.version),
            }),
        );
        self.push(
            "instance_changed_event",
            json!({
                "instanceId": instance_name(&service.id, instance.id),
                "condition": format!("{state:?}"),
                "runSpecId": service.id.as_str(),
                "runSpecVersion": timestamp(instance.version),
                "agentId": agent,
                "host": host,
            }),
        );
    }

    fn status_of_all(&mut self, service: &Service, instance: &Instance, state: TaskState) {
        for task in instance.tasks.iter().filter(|it| it.ended.is_none()) {
            self.status(service, instance, &task.id, state, "");
        }
    }

    /// Reports that an instance has left discovery or returned to it.
    fn contact_changed(&mut self, service: &Service, instance: &Instance) {
        let earlier =
            self.earlier.services.get(&service.id).and_then(|it| it.instances.get(&instance.id));
        if earlier.is_some_and(|it| it.accepts_traffic() == instance.accepts_traffic())
            || !instance.is_ready()
        {
            return;
        }
        self.status_of_all(service, instance, tasks::published_state(instance, TaskState::Running));
    }

    fn scheduler_event(&mut self, record: &Record, event: &Event) -> Option<()> {
        // A follower's address comes after the client's.
        let client =
            record.origin.as_deref().and_then(|it| it.split(' ').next()).unwrap_or_default();
        match event {
            Event::ServiceDefined { service, deployment, .. } => {
                self.defined(service, *deployment, client)?;
            }
            Event::ServiceDeleted { service, .. } => {
                self.services(service).next().filter(|it| it.current.spec.kind == Kind::Pod)?;
                self.push(
                    "pod_deleted_event",
                    json!({"clientIp": client, "uri": format!("/v2/pods{service}")}),
                );
            }
            Event::ServiceTerminated { service } => {
                self.services(service).next()?;
                self.push("app_terminated_event", json!({"appId": service.as_str()}));
            }
            Event::InstanceLaunched { service, instance } => {
                self.status_of_all(self.services(service).next()?, instance, TaskState::Staging);
            }
            Event::InstanceReady { service, instance } => {
                let (service, instance) = self.instance(service, *instance)?;
                self.status_of_all(service, instance, TaskState::Running);
            }
            Event::InstanceContactChanged { service, instance, silence } => {
                let (service, instance) = self.instance(service, *instance)?;
                self.contact_changed(service, &Instance { silence: *silence, ..instance.clone() });
            }
            Event::InstanceWithdrawn { service, instance, stopping } => {
                let (service, instance) = self.instance(service, *instance)?;
                self.status_of_all(service, instance, TaskState::Killing);
                if stopping.cause == StopCause::Unhealthy {
                    let mut fields = subject(service, instance, &instance.tasks.first()?.id);
                    fields.set("reason", "too many failed health checks");
                    fields.set("host", self.context.hostname(instance.agent));
                    fields.set("slaveId", self.context.view.cluster.agent_text(instance.agent));
                    self.push("unhealthy_instance_kill_event", fields);
                }
            }
            Event::HealthReported { service, instance, task, is_healthy, .. } => {
                let (service, instance) = self.instance(service, *instance)?;
                self.health(service, instance, task, *is_healthy);
            }
            Event::DeploymentStarted { deployment, .. }
            | Event::DeploymentAdvanced { deployment }
            | Event::DeploymentEnded { deployment, .. } => self.deployment(*deployment, event)?,
            _ => {}
        }
        Some(())
    }

    fn defined(&mut self, id: &Path, deployment: Uuid, client: &str) -> Option<()> {
        let service = self.services(id).next()?;
        let version = service.versions.get(&self.context.state.deployment(deployment)?.version);
        let version = version.filter(|it| self.context.may_view_at(&service.id, &it.spec))?;
        let before = service.versions.range(..version.at).next_back().map(|(_, it)| it);
        if version.spec.kind == Kind::Pod {
            let name = if before.is_some() { "pod_updated_event" } else { "pod_created_event" };
            self.push(name, json!({"clientIp": client, "uri": format!("/v2/pods{id}")}));
            return Some(());
        }
        let app = apps::definition(self.context, service, version, Visibility::Basic);
        let old = before.map_or_default(|it| {
            document(id, &self.context.shown(id, &it.spec))["healthChecks"].clone()
        });
        let new = app["healthChecks"].clone();
        self.push(
            "api_post_event",
            json!({"clientIp": client, "uri": format!("/v2/apps{id}"), "appDefinition": app}),
        );
        for (name, checks, others) in
            [("remove_health_check_event", &old, &new), ("add_health_check_event", &new, &old)]
        {
            for check in checks.items().iter().filter(|it| !others.items().contains(it)) {
                self.push(name, json!({"appId": id.as_str(), "version": timestamp(version.at), "healthCheck": check}));
            }
        }
        Some(())
    }

    fn health(&mut self, service: &Service, instance: &Instance, task: &TaskId, is_healthy: bool) {
        let mut fields = subject(service, instance, task);
        if !is_healthy {
            let known = self.context.state.task(self.context.view.cluster, task);
            let index = crate::views::checks::last_failed(known.map(AsRef::as_ref));
            let mut failed = fields.clone();
            failed.set(
                "healthCheck",
                document(
                    &service.id,
                    &self.context.shown(&service.id, &service.version_of(instance).spec),
                )["healthChecks"][index]
                    .clone(),
            );
            self.push("failed_health_check_event", failed);
        }
        let earlier = self
            .earlier
            .instance_of(task)
            .and_then(|(_, it)| it.tasks.iter().find(|it| it.id == *task));
        if is_healthy || earlier.is_none_or(|it| it.health_failures() == 0) {
            self.push(
                "instance_health_changed_event",
                json!({
                    "instanceId": fields["instanceId"],
                    "runSpecId": fields["appId"],
                    "runSpecVersion": fields["version"],
                    "healthy": is_healthy,
                }),
            );
            fields.set("alive", is_healthy);
            self.push("health_status_changed_event", fields);
        }
    }

    fn deployment(&mut self, id: Uuid, event: &Event) -> Option<()> {
        let deployment =
            self.context.state.deployment(id).filter(|it| self.context.may_view_deployment(it))?;
        let mut plan = deployments::plan(deployment);
        // marathon-python requires both root groups. Their content would make every event as large as all definitions.
        for field in ["original", "target"] {
            plan.set(field, json!({"id": "/"}));
        }
        let step = |number: usize| {
            Some(
                json!({"plan": plan, "currentStep": deployments::step(deployment.steps.get(number.checked_sub(1)?)?)}),
            )
        };
        let started = deployment.started_steps;
        match event {
            Event::DeploymentEnded { outcome, .. } => {
                let (of_step, name) = match outcome {
                    Outcome::Succeeded => ("deployment_step_success", "deployment_success"),
                    _ => ("deployment_step_failure", "deployment_failed"),
                };
                if let Some(fields) = step(started) {
                    self.push(of_step, fields);
                }
                self.push(name, json!({"id": id.to_string(), "plan": plan}));
            }
            Event::DeploymentAdvanced { .. } => {
                if let Some(fields) = step(started.saturating_sub(1)) {
                    self.push("deployment_step_success", fields);
                }
                self.push("deployment_info", step(started)?);
            }
            _ => {
                let group = enclosing_group(deployment.actions().map(|it| &it.service));
                self.push(
                    "group_change_success",
                    json!({"groupId": group.as_str(), "version": plan["version"]}),
                );
            }
        }
        Some(())
    }
}

/// Returns the innermost group that contains all services.
fn enclosing_group<'a>(services: impl Iterator<Item = &'a Path>) -> Path {
    let groups = services.map(|it| it.parent().unwrap_or_else(Path::root));
    let common = groups.reduce(|mut common, other| {
        while common != other && other.ancestors().all(|it| it != common) {
            common = common.parent().unwrap_or_else(Path::root);
        }
        common
    });
    common.unwrap_or_else(Path::root)
}

fn subject(service: &Service, instance: &Instance, task: &TaskId) -> Value {
    json!({
        "appId": service.id.as_str(),
        "instanceId": instance_name(&service.id, instance.id),
        "taskId": &**task,
        "version": timestamp(instance.version),
    })
}
