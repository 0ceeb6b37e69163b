//! Describes a definition of another API as an app or pod. What Marathon's format lacks is left out.

use scheduler_admission::Report;
use scheduler_admission::definition::placement_of;
use scheduler_admission::json::Fields;
use scheduler_admission::schema::normalize;
use scheduler_core::model::{Path, Spec};
use scheduler_core::template::{
    Command, Container, HealthCheck, IpcMode, Labels, Limit, Limits, Linux, Mount, MountSource,
    Network, Pod, Port, Probe, Template, Variable, Volume,
};
use serde_json::{Value, json};

use super::checks::{describe_health, describe_readiness, whole};
use crate::schema;

/// Returns the normalized document, without the instance count.
pub(super) fn document(id: &Path, spec: &Spec) -> Value {
    let (template, mut secrets) = (&*spec.template, Secrets(json!({})));
    let mut given = match (&template.pod, template.containers.first()) {
        (Some(own), _) => pod(spec, own, &mut secrets),
        (None, Some(container)) => app(spec, container, &mut secrets),
        (None, None) => json!({}),
    };
    let (update, seconds) = (spec.update, |ms: u64| ms as f64 / 1000.0);
    let extensions = json!({
        "priority": spec.priority,
        "canaries": update.canaries,
        "deadlineSeconds": update.deadline_ms.map(seconds),
        "autoRollback": update.rolls_back,
        "minimumReadySeconds": seconds(update.minimum_ready_ms),
        "withdrawalSeconds": seconds(spec.withdrawal_ms),
        "labelsInPlace": spec.labels_in_place.then_some(true),
    });
    given.set("id", id.as_str());
    given.set("role", &*spec.needs.role);
    given.set("networks", networks(&template.network));
    given.set("secrets", secrets.0);
    given.set("mesolith", extensions);
    let mut document = normalize(schema::of(spec.kind), &given, "", &mut Report::default());
    document.extract("instances");
    if let Some(scaling) = document.get_mut("scaling") {
        scaling.extract("instances");
    }
    document.sort_all_objects();
    document
}

/// The `secrets` of a document. Each is named after its source.
struct Secrets(Value);

impl Secrets {
    fn entry(&mut self, source: &str) -> Value {
        self.0.set(source, json!({"source": source}));
        source.into()
    }

    fn reference(&mut self, source: &str) -> Value {
        json!({"secret": self.entry(source)})
    }

    fn environment(&mut self, container: &Container) -> Value {
        let variable = |(name, value): (&String, &Variable)| match value {
            Variable::Text(text) => (name.clone(), json!(text)),
            Variable::Secret { secret } => (name.clone(), self.reference(secret)),
        };
        container.environment.iter().map(variable).collect()
    }
}

/// Returns the shell text, or the program and its arguments.
pub(super) fn words(command: &Command) -> Vec<String> {
    match command {
        Command::Shell(text) => vec![text.clone()],
        Command::Exec { program, arguments, .. } => {
            [program].into_iter().chain(arguments).cloned().collect()
        }
        Command::Entrypoint(arguments) => arguments.clone(),
    }
}

/// Returns the scheduling fields, named as in an app.
fn policy(spec: &Spec) -> Value {
    let (placement, backoff, role) = (placement_of(spec), spec.backoff, &*spec.needs.role);
    let accepted = if placement.avoids_reserved {
        Some(["*"])
    } else {
        placement.avoids_unreserved.then_some([role])
    };
    let unreachable = spec.unreachable.map_or_else(
        || json!("disabled"),
        |it| json!({"inactiveAfterSeconds": it.replace_after_ms / 1000, "expungeAfterSeconds": it.expunge_after_ms / 1000}),
    );
    json!({
        "acceptedResourceRoles": accepted,
        "constraints": placement.constraints.into_iter().map(|it| json!(it.into_parts())).collect::<Value>(),
        "dependencies": spec.dependencies,
        "backoffSeconds": backoff.initial_ms as f64 / 1000.0,
        "backoffFactor": f64::from(backoff.factor_permille) / 1000.0,
        "maxLaunchDelaySeconds": backoff.maximum_ms as f64 / 1000.0,
        "upgradeStrategy": {
            "minimumHealthCapacity": f64::from(spec.update.minimum_healthy_ppm) / 1e6,
            "maximumOverCapacity": f64::from(spec.update.maximum_surge_ppm) / 1e6,
        },
        "unreachableStrategy": unreachable,
        "killSelection": if spec.stops_oldest_first { "OLDEST_FIRST" } else { "YOUNGEST_FIRST" },
    })
}

fn app(spec: &Spec, of: &Container, secrets: &mut Secrets) -> Value {
    let (template, mut app) = (&spec.template, policy(spec));
    let fields = json!({
        "user": of.user, "env": secrets.environment(of), "labels": of.labels,
        "cpus": of.resources.cpus, "mem": of.resources.mem, "disk": of.resources.disk, "gpus": of.resources.gpus,
        "resourceLimits": of.limits.map(limits), "fetch": artifacts(of), "tty": of.tty.then_some(true),
        "healthChecks": of.health_checks.iter().map(describe_health).collect::<Value>(),
        "readinessChecks": of.readiness_checks.iter().map(describe_readiness).collect::<Value>(),
        "taskKillGracePeriodSeconds": of.kill_grace_period.map(whole),
    });
    fields.entries().for_each(|(field, value)| app.set(field, value.clone()));
    match &of.command {
        Command::Shell(text) => app.set("cmd", text.as_str()),
        other => app.set("args", Some(words(other)).filter(|it| !it.is_empty())),
    }
    let volume =
        |it: &Volume| json!({"containerPath": it.name, "mode": "RW", "persistent": persistent(it)});
    let mut volumes: Vec<Value> = template.volumes.iter().map(volume).collect();
    volumes.extend(of.mounts.iter().filter_map(|it| mount(it, secrets)));
    let docker = of.image.as_ref().map(|it| {
        json!({
            "image": it.name, "forcePullImage": it.force_pull, "privileged": it.privileged,
            "parameters": it.parameters, "pullConfig": it.pull_secret.as_ref().map(|it| secrets.reference(it)),
        })
    });
    let is_host = template.network == Network::Host;
    if docker.is_some() || !volumes.is_empty() || of.linux.is_some() || !is_host {
        let container = json!({
            "type": if of.is_docker() { "DOCKER" } else { "MESOS" },
            "docker": docker, "volumes": volumes, "linuxInfo": of.linux.as_ref().map(linux),
            "portMappings": (!is_host).then(|| of.ports.iter().map(port).collect::<Value>()),
        });
        app.set("container", container);
    }
    if is_host {
        let is_fixed = of.ports.iter().any(|it| it.host.is_some_and(|it| it != 0));
        let definition = |it: &Port| {
            let mut port = port(it);
            port.set("port", it.host.filter(|it| *it != 0).or(it.service));
            port
        };
        app.set("portDefinitions", of.ports.iter().map(definition).collect::<Value>());
        app.set("requirePorts", is_fixed);
    }
    app
}

fn pod(spec: &Spec, own: &Pod, secrets: &mut Secrets) -> Value {
    let (template, policy) = (&*spec.template, policy(spec));
    let volume = |it: &Volume| json!({"name": it.name, "persistent": persistent(it)});
    let mut volumes: Vec<Value> = template.volumes.iter().map(volume).collect();
    let containers =
        template.containers.iter().map(|it| pod_container(template, it, &mut volumes, secrets));
    let containers: Value = containers.collect();
    let constraint = |it: &Value| json!({"fieldName": it[0], "operator": it[1], "value": it[2]});
    json!({
        "containers": containers, "volumes": volumes, "labels": own.labels,
        "executorResources": own.resources, "linuxInfo": own.linux.as_ref().map(linux),
        "scheduling": {
            "backoff": {
                "backoff": policy["backoffSeconds"], "backoffFactor": policy["backoffFactor"],
                "maxLaunchDelay": policy["maxLaunchDelaySeconds"],
            },
            "upgrade": policy["upgradeStrategy"],
            "placement": {
                "constraints": policy["constraints"].items().iter().map(constraint).collect::<Value>(),
                "acceptedResourceRoles": policy["acceptedResourceRoles"],
            },
            "killSelection": policy["killSelection"], "unreachableStrategy": policy["unreachableStrategy"],
        },
    })
}

/// Describes a pod's container, and adds the volumes that it mounts.
fn pod_container(
    template: &Template,
    of: &Container,
    volumes: &mut Vec<Value>,
    secrets: &mut Secrets,
) -> Value {
    let mut mounts = Vec::new();
    for Mount { path, source, read_only, .. } in &of.mounts {
        let generated = format!("mount-{}", volumes.len());
        let volume = match source {
            MountSource::Volume(name) | MountSource::Scratch(name) => json!({"name": name}),
            MountSource::Host(path) => json!({"name": generated, "host": path}),
            MountSource::Secret(source) => {
                json!({"name": generated, "secret": secrets.entry(source)})
            }
            MountSource::File(_)
            | MountSource::Directory(_)
            | MountSource::External(_)
            | MountSource::Group(_) => continue,
        };
        mounts.push(json!({"name": volume["name"], "mountPath": path, "readOnly": read_only}));
        if volumes.iter().all(|it| it["name"] != volume["name"]) {
            volumes.push(volume);
        }
    }
    let exec = match &of.command {
        Command::Entrypoint(arguments) if arguments.is_empty() => Value::Null,
        other => {
            json!({"command": invocation(other), "overrideEntrypoint": matches!(other, Command::Exec { .. })})
        }
    };
    let endpoint = |it: &Port| {
        let mut endpoint = port(it);
        endpoint.set("protocol", it.protocols.clone());
        endpoint
    };
    let image = of.image.as_ref().map(|it| {
        let pull = it.pull_secret.as_ref().map(|it| secrets.reference(it));
        json!({"id": it.name, "forcePull": it.force_pull, "pullConfig": pull})
    });
    json!({
        "name": of.name, "exec": exec, "resources": of.resources, "resourceLimits": of.limits.map(limits),
        "endpoints": of.ports.iter().map(endpoint).collect::<Value>(), "image": image,
        "environment": secrets.environment(of), "user": of.user, "labels": of.labels,
        "healthCheck": of.health_checks.first().map(|it| pod_check(template, it)),
        "volumeMounts": mounts, "artifacts": artifacts(of), "tty": of.tty.then_some(true),
        "lifecycle": of.kill_grace_period.map(|it| json!({"killGracePeriodSeconds": it})),
        "linuxInfo": of.linux.as_ref().map(linux),
    })
}

fn invocation(command: &Command) -> Value {
    if let Command::Shell(text) = command {
        json!({"shell": text})
    } else {
        json!({"argv": words(command)})
    }
}

fn pod_check(template: &Template, check: &HealthCheck) -> Value {
    let mut described = describe_health(check);
    let port = described["portIndex"].as_u64().and_then(|it| template.ports().nth(it as usize));
    let endpoint = port.and_then(|(_, it)| it.name.as_deref()).unwrap_or_default();
    match &check.probe {
        Probe::Command(command) => {
            described.set("exec", json!({"command": invocation(command)}));
        }
        Probe::Image { .. } => {
            described.set("exec", json!({"command": {"shell": super::checks::IMAGE_CHECK}}));
        }
        Probe::Tcp { .. } => described.set("tcp", json!({"endpoint": endpoint})),
        Probe::Http { path, tls, .. } => {
            let scheme = if *tls { "HTTPS" } else { "HTTP" };
            described.set("http", json!({"endpoint": endpoint, "path": path, "scheme": scheme}));
        }
    }
    described
}

fn networks(network: &Network) -> Value {
    let labeled = |labels: &Labels| (!labels.is_empty()).then(|| json!(labels));
    match network {
        Network::Host => json!([{"mode": "host"}]),
        Network::Bridge { labels } => {
            json!([{"mode": "container/bridge", "labels": labeled(labels)}])
        }
        Network::Cluster(_) => {
            json!([{"mode": "container", "name": scheduler_core::template::CLUSTER_NETWORK}])
        }
        Network::Named(all) => all
            .iter()
            .map(|it| json!({"mode": "container", "name": it.name, "labels": labeled(&it.labels)}))
            .collect(),
    }
}

fn port(port: &Port) -> Value {
    json!({
        "name": port.name, "protocol": port.protocols.join(","), "labels": port.labels,
        "containerPort": port.container, "hostPort": port.host, "servicePort": port.service,
        "networkNames": Some(&port.networks).filter(|it| !it.is_empty()),
    })
}

fn mount(Mount { path, source, read_only, .. }: &Mount, secrets: &mut Secrets) -> Option<Value> {
    let mut volume = json!({"containerPath": path, "mode": if *read_only { "RO" } else { "RW" }});
    match source {
        MountSource::Host(path) | MountSource::Volume(path) | MountSource::Scratch(path) => {
            volume.set("hostPath", path.as_str());
        }
        MountSource::Secret(source) => volume.set("secret", secrets.entry(source)),
        MountSource::File(_) | MountSource::Directory(_) | MountSource::Group(_) => return None,
        MountSource::External(it) => {
            let options =
                it.options.iter().map(|(key, value)| (format!("dvdi/{key}"), json!(value)));
            let options: Value =
                options.chain([("dvdi/driver".into(), json!(it.driver))]).collect();
            let shared = it.shared.then_some(true);
            volume.set(
                "external",
                json!({"name": it.name, "provider": "dvdi", "size": it.size, "options": options, "shared": shared}),
            );
        }
    }
    Some(volume)
}

fn persistent(volume: &Volume) -> Value {
    let constraints: Vec<_> = volume.constraints.iter().map(|it| it.clone().into_parts()).collect();
    let constraints = Some(constraints).filter(|it| !it.is_empty());
    json!({"type": volume.disk, "size": volume.size, "maxSize": volume.max_size, "constraints": constraints})
}

fn artifacts(of: &Container) -> Value {
    let all = of.artifacts.iter().map(|it| {
        json!({"uri": it.uri, "extract": it.extract, "executable": it.executable, "cache": it.cache, "destPath": it.destination})
    });
    all.collect()
}

fn limits(limits: Limits) -> Value {
    let limit = |(name, limit)| match limit {
        Limit::AtMost(amount) => (name, json!(amount)),
        Limit::Unlimited => (name, json!("unlimited")),
    };
    limits.named().map(limit).collect()
}

fn linux(Linux { seccomp, ipc }: &Linux) -> Value {
    let mode = |mode| if mode == IpcMode::Private { "PRIVATE" } else { "SHARE_PARENT" };
    json!({
        "seccomp": seccomp.as_ref().map(|it| json!({"profileName": it.profile, "unconfined": it.unconfined})),
        "ipcInfo": ipc.map(|it| json!({"mode": mode(it.mode), "shmSize": it.shm_size})),
    })
}
