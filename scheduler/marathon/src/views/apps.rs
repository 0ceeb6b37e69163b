//! Renders apps and the launch queue.

use scheduler_core::model::{Failure, Instance, Scale, Service, Version};
use scheduler_core::placement::{Obstacle, Shortage, explain};
use scheduler_core::services::{Hold, status};
use serde_json::{Value, json};
use statemachine::resources::Name;

use super::tasks;
use crate::definition::with_instances;
use scheduler_admission::json::{Fields, timestamp};
use scheduler_admission::{Context, state_name};

/// The fields that marathon-python does not know. They are shown with `embed=mesolith`.
const EXTENDED_FIELDS: [&str; 3] = ["mesolith", "tty", "resourceLimits"];

/// The optional parts of an app.
#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is one value of `embed`")]
pub(crate) struct Embed {
    pub(crate) tasks: bool,
    pub(crate) last_failure: bool,
    pub(crate) task_stats: bool,
    pub(crate) readiness: bool,
    pub(crate) extensions: bool,
}

impl Embed {
    /// Parses values such as `apps.tasks`, `app.tasks` and `group.apps.tasks`.
    pub(crate) fn parse<'a>(values: impl Iterator<Item = &'a str>) -> Self {
        let mut embed = Self::default();
        for value in values.flat_map(|it| it.split(',')) {
            match value.rsplit('.').next() {
                Some("tasks") => embed.tasks = true,
                Some("lastTaskFailure") => embed.last_failure = true,
                Some("failures") => (embed.tasks, embed.last_failure) = (true, true),
                Some("readiness") => embed.readiness = true,
                Some("taskStats") => embed.task_stats = true,
                Some("mesolith") => embed.extensions = true,
                _ => {}
            }
        }
        embed
    }
}

/// Renders one version of an app, without its status.
pub(crate) fn definition(service: &Service, version: &Version, extensions: bool) -> Value {
    let mut app = with_instances(&service.id, &version.spec, version.scale);
    if version.scale == Scale::PerAgent {
        app.set("instances", service.instances.values().filter(|it| it.stopping.is_none()).count());
    }
    app.set("executor", "");
    app.set("version", timestamp(version.at));
    let (scaled, changed) = (timestamp(version.scaled_at), timestamp(version.changed_at));
    app.set("versionInfo", json!({"lastScalingAt": scaled, "lastConfigChangeAt": changed}));
    // Typed clients read these as integers.
    for field in ["backoffSeconds", "maxLaunchDelaySeconds"] {
        let seconds = app[field].number();
        if seconds.fract() == 0.0 {
            app.set(field, seconds as u64);
        }
    }
    if !extensions {
        hide_extensions(&mut app);
    }
    app
}

fn hide_extensions(app: &mut Value) {
    for field in EXTENDED_FIELDS {
        app.extract(field);
    }
    let Some(container) = app.get_mut("container") else { return };
    container.extract("linuxInfo");
    for mapping in
        container.get_mut("portMappings").and_then(Value::as_array_mut).into_iter().flatten()
    {
        mapping.extract("networkNames");
    }
    if let Some(volumes) = container.get_mut("volumes").and_then(Value::as_array_mut) {
        volumes.retain(|volume| volume["secret"].is_null());
    }
}

/// Renders the current version of an app with its status.
pub(crate) fn app(context: Context<'_>, service: &Service, embed: Embed) -> Value {
    let mut app = definition(service, &service.current, embed.extensions);
    let instances = || service.instances.values().map(AsRef::as_ref);
    let counts = context.counts(instances());
    app.set("tasksStaged", counts.staged);
    app.set("tasksRunning", counts.running);
    app.set("tasksHealthy", counts.healthy);
    app.set("tasksUnhealthy", counts.unhealthy);
    app.set(
        "deployments",
        service
            .rollout
            .iter()
            .map(|it| json!({"id": it.deployment.to_string()}))
            .collect::<Value>(),
    );
    if embed.tasks {
        app.set(
            "tasks",
            instances().map(|it| tasks::task(context, service, it)).collect::<Value>(),
        );
    }
    if embed.readiness {
        app.set("readinessCheckResults", super::checks::readiness_results(context, service));
    }
    if embed.last_failure {
        app.set(
            "lastTaskFailure",
            service.last_failure.as_ref().map(|it| failure(context, service, it)),
        );
    }
    if embed.task_stats {
        let current = &service.current;
        let stats = |filter: &dyn Fn(&Instance) -> bool| {
            let counts = context.counts(instances().filter(|it| filter(it)));
            json!({"stats": {"counts": counts}})
        };
        let all = json!({
            "totalSummary": stats(&|_| true),
            "withLatestConfig": stats(&|it| !service.is_outdated(it, current)),
            "withOutdatedConfig": stats(&|it| service.is_outdated(it, current)),
            "startedAfterLastScaling": stats(&|it| it.version >= current.scaled_at),
        });
        app.set("taskStats", all);
    }
    app
}

fn failure(context: Context<'_>, service: &Service, failure: &Failure) -> Value {
    json!({
        "appId": service.id.as_str(),
        "taskId": &*failure.task,
        "state": state_name(failure.state),
        "message": &*failure.message,
        "host": context.hostname(failure.agent),
        "slaveId": context.view.cluster.agent_text(failure.agent),
        "timestamp": timestamp(failure.at),
        "version": timestamp(failure.version),
    })
}

/// Renders an app's entry in the launch queue, if instances wait. Agents take the place of Marathon's offers.
pub(crate) fn queue_entry(
    context: Context<'_>,
    service: &Service,
    explains: bool,
) -> Option<Value> {
    let status = Some(status(context.state, context.view, service)).filter(|it| it.waiting > 0)?;
    let remaining_ms = if let Some(Hold::Backoff(until)) = status.hold {
        until.since_ms(context.view.now)
    } else {
        0
    };
    let explanation = status
        .demand
        .filter(|_| explains)
        .map(|it| explain(context.state, context.view, &it))
        .unwrap_or_default();
    let rejection = |it: &scheduler_core::placement::Rejected| {
        let reason = rejection_name(&it.obstacle);
        json!({"reason": reason, "declined": it.agents, "processed": explanation.agents})
    };
    let rejections: Value = explanation.rejected.iter().map(rejection).collect();
    Some(json!({
        "app": definition(service, &service.current, false),
        "count": status.waiting,
        "delay": {"timeLeftSeconds": remaining_ms.div_ceil(1000), "overdue": remaining_ms == 0},
        "since": timestamp(service.last_failure.as_ref().map(|it| it.at).unwrap_or_default().max(service.current.at)),
        "processedOffersSummary": {
            "processedOffersCount": explanation.agents,
            "unusedOffersCount": explanation.agents - explanation.suitable,
            "rejectSummaryLastOffers": rejections,
            "rejectSummaryLaunchAttempt": rejections,
        },
    }))
}

fn rejection_name(obstacle: &Obstacle) -> &'static str {
    match obstacle {
        Obstacle::Disconnected
        | Obstacle::Inactive
        | Obstacle::Unhealthy(_)
        | Obstacle::Claimed(_)
        | Obstacle::Maintenance => "AgentMaintenance",
        Obstacle::RemoteRegion | Obstacle::Constraint(_) | Obstacle::Lacks(_) => {
            "UnfulfilledConstraint"
        }
        Obstacle::Shortage(Shortage::Port(_)) => "InsufficientPorts",
        Obstacle::Shortage(Shortage::Volume(_)) => "InsufficientDisk",
        Obstacle::Shortage(Shortage::Amount { name, .. }) => match name {
            Name::Cpus => "InsufficientCpus",
            Name::Mem => "InsufficientMemory",
            Name::Gpus => "InsufficientGpus",
            Name::Ports => "InsufficientPorts",
            Name::Disk | Name::Other(_) => "InsufficientDisk",
        },
    }
}
