//! Translates a normalized app or pod to a template. It cannot fail: `rules` reports what it cannot translate.

use scheduler_admission::json::Fields;
use scheduler_core::model::Kind;
use scheduler_core::template::{
    Amount, Artifact, CLUSTER_NETWORK, ClusterNetwork, Command, Container, Disk, ExternalVolume,
    Image, Ipc, IpcMode, Labels, Limit, Limits, Linux, Mount, MountSource, NamedNetwork, Network,
    Parameter, Pod, Port, Resources, Rule, Runtime, Seccomp, Seconds, Template, Variable, Volume,
};
use serde_json::Value;

use super::checks;
use super::shape::Shape;

const POD_VARIABLES: [&str; 5] =
    ["HOST", "MESOS_TASK_ID", "MARATHON_APP_ID", "MARATHON_APP_VERSION", "MARATHON_CONTAINER_ID"];

pub(super) fn of(shape: &Shape<'_>) -> Template {
    let (document, network) = (shape.document, network(shape.document["networks"].items()));
    let pod = || Pod {
        resources: resources(&document["executorResources"]),
        labels: labels(&document["labels"]),
        linux: linux(&document["linuxInfo"]),
    };
    Template {
        containers: shape.tasks.iter().map(|it| container(shape, it, &network)).collect(),
        pod: (shape.kind == Kind::Pod).then(|| Box::new(pod())),
        volumes: shape.persistent_volumes().into_iter().map(volume).collect(),
        network,
        routes: Vec::new(),
    }
}

fn container(shape: &Shape<'_>, task: &Value, network: &Network) -> Container {
    let variable = |(name, value): (&String, &Value)| {
        let reference =
            value.get("secret").map(|it| Variable::Secret { secret: secret(shape, it) });
        (name.clone(), reference.unwrap_or_else(|| Variable::Text(value.text().to_owned())))
    };
    let artifact = |it: &Value| Artifact {
        uri: it["uri"].text().to_owned(),
        extract: it["extract"].flag(),
        executable: it["executable"].flag(),
        cache: it["cache"].flag(),
        destination: it["destPath"].owned(),
    };
    let limit =
        |it: &Value| it.as_f64().map_or(Limit::Unlimited, |it| Limit::AtMost(Amount::of(it)));
    let limits = task.get("resourceLimits").filter(|it| it.is_object());
    let mounts = task["container"]["volumes"].items().iter();
    Container {
        name: task["name"].owned(),
        command: command(task),
        default_arguments: None,
        user: task["user"].owned(),
        image: image(shape, &task["container"]).map(Box::new),
        resources: resources(task),
        limits: limits
            .map(|it| Limits { cpus: it.get("cpus").map(limit), mem: it.get("mem").map(limit) }),
        environment: task["env"]
            .entries()
            .filter(|(name, _)| !is_reserved(shape, name))
            .map(variable)
            .collect(),
        labels: labels(&task["labels"]),
        ports: ports(task, network),
        mounts: mounts.filter_map(|it| mount(shape, it)).collect(),
        artifacts: task["fetch"].items().iter().map(artifact).collect(),
        health_checks: task["healthChecks"].items().iter().map(checks::health).collect(),
        readiness_checks: task["readinessChecks"].items().iter().map(checks::readiness).collect(),
        kill_grace_period: task["taskKillGracePeriodSeconds"].as_f64().map(Seconds::of),
        post_start: Vec::new(),
        pre_stop: Vec::new(),
        expands_hostname: false,
        prints_digest: false,
        identity: false,
        required_paths: Vec::new(),
        shared_paths: Vec::new(),
        tty: task["tty"].flag(),
        linux: linux(&task["container"]["linuxInfo"]),
    }
}

/// Marathon lets an app replace its variables, but not a pod.
fn is_reserved(shape: &Shape<'_>, variable: &str) -> bool {
    let is_endpoint = |prefix: &&str| {
        let mut endpoints = shape.tasks.iter().flat_map(|it| it["endpoints"].items());
        let suffix = variable.strip_prefix(*prefix);
        suffix.is_some_and(|suffix| {
            endpoints.any(|it| it["name"].text().to_uppercase().replace('-', "_") == suffix)
        })
    };
    shape.kind == Kind::Pod
        && (POD_VARIABLES.contains(&variable)
            || ["ENDPOINT_", "EP_CONTAINER_"].iter().any(is_endpoint))
}

fn command(task: &Value) -> Command {
    // With an image, the arguments go to its entrypoint.
    let has_entrypoint =
        !task["container"]["docker"].is_null() && !task["overrideEntrypoint"].flag();
    match task["cmd"].owned() {
        Some(text) => Command::Shell(text),
        None if has_entrypoint => Command::Entrypoint(task["args"].texts()),
        None => Command::of_argv(task["args"].texts()),
    }
}

/// Returns the source of an entry of `secrets`, or an empty text if there is no such entry.
fn secret(shape: &Shape<'_>, entry: &Value) -> String {
    shape.document["secrets"][entry.text()]["source"].text().to_owned()
}

fn labels(map: &Value) -> Labels {
    map.entries().map(|(key, value)| (key.clone(), value.text().to_owned())).collect()
}

fn resources(of: &Value) -> Resources {
    let amount = |name: &str| Amount::of(of[name].number());
    let gpus = of["gpus"].number() as u32;
    Resources {
        cpus: amount("cpus"),
        mem: amount("mem"),
        disk: amount("disk"),
        gpus,
        bandwidth: Amount::default(),
    }
}

fn image(shape: &Shape<'_>, container: &Value) -> Option<Image> {
    let docker = container.get("docker").filter(|it| it.is_object())?;
    let parameter = |it: &Value| Parameter::new(it["key"].text(), it["value"].text());
    Some(Image {
        name: docker["image"].text().to_owned(),
        runtime: if container["type"] == "DOCKER" { Runtime::Docker } else { Runtime::Mesos },
        force_pull: docker["forcePullImage"].flag(),
        pull_secret: docker["pullConfig"].get("secret").map(|it| secret(shape, it)),
        privileged: docker["privileged"].flag(),
        parameters: docker["parameters"].items().iter().map(parameter).collect(),
    })
}

fn network(networks: &[Value]) -> Network {
    let named =
        |it: &Value| NamedNetwork { name: it["name"].text().into(), labels: labels(&it["labels"]) };
    match networks.first() {
        Some(it)
            if networks.len() == 1
                && it["mode"] == "container"
                && it["name"] == CLUSTER_NETWORK =>
        {
            Network::Cluster(ClusterNetwork::default())
        }
        Some(it) if it["mode"] == "container" => {
            Network::Named(networks.iter().map(named).collect())
        }
        Some(it) if it["mode"] == "container/bridge" => {
            Network::Bridge { labels: labels(&it["labels"]) }
        }
        _ => Network::Host,
    }
}

fn ports(task: &Value, network: &Network) -> Vec<Port> {
    let mapped = |port: &Value| Port {
        name: port["name"].owned(),
        protocols: match &port["protocol"] {
            Value::String(text) => text.split(',').map(str::to_owned).collect(),
            list => list.texts().iter().map(|it| it.to_ascii_lowercase()).collect(),
        },
        host: port["hostPort"].port(),
        container: port["containerPort"].port().filter(|port| *port != 0),
        service: port["servicePort"].port(),
        networks: port["networkNames"].texts(),
        labels: labels(&port["labels"]),
    };
    let defined = |port: &Value| {
        let service = port["port"].port();
        Port {
            host: if task["requirePorts"].flag() { service } else { Some(0) },
            service,
            ..mapped(port)
        }
    };
    let endpoint = |port: &Value| match mapped(port) {
        port if *network == Network::Host => {
            Port { host: port.host.or(Some(0)), container: None, ..port }
        }
        port => port,
    };
    let mut all: Vec<Port> = task["portDefinitions"].items().iter().map(defined).collect();
    all.extend(task["container"]["portMappings"].items().iter().map(mapped));
    all.extend(task["endpoints"].items().iter().map(endpoint));
    all
}

/// Translates an item of `container.volumes`, unless it is a persistent volume.
fn mount(shape: &Shape<'_>, volume: &Value) -> Option<Mount> {
    let source = if let Some(entry) = volume.get("secret") {
        MountSource::Secret(secret(shape, entry))
    } else if let Some(name) = volume["parentPath"].owned() {
        let is_persistent = shape.persistent_volumes().iter().any(|(it, _)| *it == name);
        if is_persistent { MountSource::Volume(name) } else { MountSource::Scratch(name) }
    } else if let Some(external) = volume.get("external") {
        let options = external["options"].entries().filter(|(key, _)| *key != "dvdi/driver");
        let option = |(key, it): (&String, &Value)| {
            (key.trim_start_matches("dvdi/").to_owned(), it.text().to_owned())
        };
        MountSource::External(ExternalVolume {
            name: external["name"].text().to_owned(),
            driver: external["options"]["dvdi/driver"].text().to_owned(),
            options: options.map(option).collect(),
            size: external["size"].as_u64(),
            shared: external["shared"].flag(),
        })
    } else {
        MountSource::Host(volume["hostPath"].owned()?)
    };
    let path = volume["containerPath"].text().to_owned();
    Some(Mount { path, source, read_only: volume["mode"] != "RW", mode: None, owner: None })
}

fn volume((name, persistent): (&str, &Value)) -> Volume {
    Volume {
        name: name.to_owned(),
        size: persistent["size"].as_u64().unwrap_or_default(),
        max_size: persistent["maxSize"].as_u64(),
        constraints: persistent["constraints"]
            .items()
            .iter()
            .map(|it| Rule {
                field: it[0].text().to_owned(),
                operator: it[1].text().to_owned(),
                value: it[2].owned(),
            })
            .collect(),
        disk: match persistent["type"].text() {
            "path" => Disk::Path,
            "mount" => Disk::Mount,
            _ => Disk::Root,
        },
    }
}

fn linux(info: &Value) -> Option<Linux> {
    let seccomp = |it: &Value| Seccomp {
        profile: it["profileName"].owned(),
        unconfined: it["unconfined"].flag(),
    };
    let ipc = |it: &Value| Ipc {
        mode: if it["mode"] == "PRIVATE" { IpcMode::Private } else { IpcMode::ShareParent },
        shm_size: it["shmSize"].as_u64().map(|it| it as u32),
    };
    let (seccomp, ipc) = (info.get("seccomp").map(seccomp), info.get("ipcInfo").map(ipc));
    info.is_object().then_some(Linux { seccomp, ipc })
}
