//! Renders apps.

use scheduler_core::model::{Failure, Instance, Scale, Service, Version};

use serde_json::{Value, json};
use statemachine::TaskState;

use super::tasks;
use super::visibility::Visibility;
use crate::definition::with_instances;
use scheduler_admission::json::{Fields, timestamp};
use scheduler_admission::{Context, Request, state_name};

/// The optional parts of an app.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is one value of `embed`")]
pub(crate) struct Embed {
    pub(crate) tasks: bool,
    pub(crate) last_failure: bool,
    pub(crate) task_stats: bool,
    pub(crate) readiness: bool,
    pub(crate) unused_offers: bool,
    pub(crate) visibility: Visibility,
}

impl Embed {
    /// Parses values such as `apps.tasks`, `app.tasks` and `group.apps.tasks`.
    pub(crate) fn of(request: &Request) -> Self {
        let has = |name: &str| {
            let mut values = request.parameters("embed").flat_map(|it| it.split(','));
            values.any(|it| it.rsplit('.').next() == Some(name))
        };
        Self {
            tasks: has("tasks") || has("failures"),
            last_failure: has("lastTaskFailure") || has("failures"),
            task_stats: has("taskStats"),
            readiness: has("readiness"),
            unused_offers: has("lastUnusedOffers"),
            visibility: Visibility::of(request),
        }
    }
}

/// Renders one version of an app, without its status.
pub(crate) fn definition(
    context: Context<'_>,
    service: &Service,
    version: &Version,
    visibility: Visibility,
) -> Value {
    let mut app =
        with_instances(&service.id, &context.shown(&service.id, &version.spec), version.scale);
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
    visibility.filter_app(&mut app);
    app
}

/// Renders the current version of an app with its status.
pub(crate) fn app(context: Context<'_>, service: &Service, embed: Embed) -> Value {
    let mut app = definition(context, service, &service.current, embed.visibility);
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
            let mut stats = json!({"counts": counts});
            stats.set("lifeTime", life_time(context, instances().filter(|it| filter(it))));
            json!({"stats": stats})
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

/// Summarizes for how long the instances have been running.
fn life_time<'a>(
    context: Context<'_>,
    instances: impl Iterator<Item = &'a Instance>,
) -> Option<Value> {
    let running_ms = |instance: &Instance| {
        let task = context.state.task(context.view.cluster, &instance.tasks.first()?.id)?;
        let started = task.statuses.iter().find(|it| it.state == TaskState::Running)?;
        Some(context.view.now.since_ms(instance.ready_at.unwrap_or(started.at)))
    };
    let mut all: Vec<u64> = instances.filter_map(running_ms).collect();
    all.sort_unstable();
    let median = *all.get(all.len() / 2)? as f64;
    let average = all.iter().sum::<u64>() as f64 / all.len() as f64;
    Some(json!({"averageSeconds": average / 1000.0, "medianSeconds": median / 1000.0}))
}
