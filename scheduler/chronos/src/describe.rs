//! Returns the document of a job, also if another API defined it. What Chronos's format lacks is left out.

use scheduler_admission::Report;
use scheduler_admission::definition::placement_of;
use scheduler_admission::json::Fields;
use scheduler_admission::schema::normalize;
use scheduler_core::model::{JobSpec, Overlap};
use scheduler_core::template::{Command, Container, MountSource, Network, Variable};
use serde_json::{Value, json};

use crate::schema::JOB;

/// Returns the normalized document of a job.
pub fn document(name: &str, spec: &JobSpec) -> Value {
    let stored = serde_json::from_slice(&spec.definition);
    let mut document: Value = stored.unwrap_or_else(|_| describe(name, spec));
    // Suspending a job does not rewrite its document.
    document.set("disabled", spec.is_suspended);
    document
}

fn describe(name: &str, spec: &JobSpec) -> Value {
    let (template, placement) = (&spec.task.template, placement_of(&spec.task));
    let Some(of) = template.containers.first() else { return json!({"name": name}) };
    let (mut variables, mut secrets) = (Vec::new(), json!({}));
    for (name, value) in &of.environment {
        match value {
            Variable::Text(text) => variables.push(json!({"name": name, "value": text})),
            Variable::Secret { secret } => secrets.set(name, secret.as_str()),
        }
    }
    let fetch = of.artifacts.iter().map(|it| {
        json!({"uri": it.uri, "extract": it.extract, "executable": it.executable, "cache": it.cache, "destPath": it.destination})
    });
    let (command, arguments) = invocation(of);
    let (timetable, seconds) = (spec.timetable.as_ref(), |ms: u64| ms as f64 / 1000.0);
    let policy = &spec.policy;
    let required = policy.parameters.iter().filter(|(_, default)| default.is_none());
    let required: Vec<&str> = required.map(|(name, _)| &**name).collect();
    let extensions = json!({
        "role": placement.role, "priority": placement.priority, "gpus": of.resources.gpus,
        "count": spec.count, "parallelism": spec.parallelism,
        "overlap": format!("{:?}", spec.overlap), "missed": format!("{:?}", spec.missed),
        "retryDelaySeconds": spec.retry.delay_ms.map(seconds),
        "retryFactor": f64::from(spec.retry.factor_permille) / 1000.0,
        "unreachableSeconds": seconds(spec.unreachable_ms),
        "killGracePeriodSeconds": of.kill_grace_period.map(|it| it.ms.div_ceil(1000)),
        "secrets": secrets,
        "parameters": Some(&policy.parameters).filter(|it| !it.is_empty()),
        "requiredParameters": Some(required).filter(|it| !it.is_empty()),
        "concurrentRuns": policy.concurrent_runs, "maxFailures": policy.max_failures,
        "gang": policy.is_gang.then_some(true),
        "endWithLeader": policy.ends_with_leader.then_some(true),
        "preemptible": policy.is_preemptible.then_some(true),
        "noRetryExitCodes": Some(&policy.fatal_exit_codes).filter(|it| !it.is_empty()),
    });
    let given = json!({
        "name": name, "command": command, "arguments": arguments, "runAsUser": of.user,
        "shell": matches!(of.command, Command::Shell(_)),
        "schedule": timetable.map(|it| &it.expression),
        "scheduleTimeZone": timetable.and_then(|it| it.time_zone.as_ref()),
        "parents": Some(spec.parents()).filter(|it| !it.is_empty()),
        "cpus": of.resources.cpus, "mem": of.resources.mem, "disk": of.resources.disk,
        "retries": spec.retry.retries, "maxCompletionTime": spec.time_limit_ms.map(seconds),
        "concurrent": spec.overlap == Overlap::Allow, "softError": spec.is_soft_error,
        "environmentVariables": variables, "fetch": fetch.collect::<Value>(),
        "constraints": placement.constraints.into_iter().map(|it| json!(it.into_parts())).collect::<Value>(),
        "container": container(of, &template.network), "mesolith": extensions,
    });
    normalize(JOB, &given, "", &mut Report::default())
}

fn invocation(of: &Container) -> (&str, Vec<&String>) {
    match &of.command {
        Command::Shell(text) => (text, of.default_arguments.iter().collect()),
        Command::Entrypoint(arguments) => ("", arguments.iter().collect()),
        Command::Exec { program, arguments, argv0 } => {
            let name = (!of.is_docker()).then(|| argv0.as_ref().unwrap_or(program));
            (program, name.into_iter().chain(arguments).collect())
        }
    }
}

fn container(of: &Container, network: &Network) -> Option<Value> {
    let image = of.image.as_ref()?;
    let volumes = of.mounts.iter().filter_map(|it| {
        let MountSource::Host(path) = &it.source else { return None };
        Some(json!({"containerPath": it.path, "hostPath": path, "mode": if it.read_only { "RO" } else { "RW" }}))
    });
    let (mode, name) = match network {
        Network::Host => ("HOST", None),
        Network::Bridge { .. } => ("BRIDGE", None),
        Network::Named(all) => ("USER", all.first().map(|it| it.name.as_str())),
        Network::Cluster(_) => ("USER", Some(scheduler_core::template::CLUSTER_NETWORK)),
    };
    Some(json!({
        "type": image.runtime, "image": image.name, "forcePullImage": image.force_pull,
        "parameters": image.parameters, "network": mode, "networkName": name,
        "volumes": volumes.collect::<Value>(),
    }))
}
