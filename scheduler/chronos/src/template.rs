//! Translates the normalized document of a job to the template of its task, as Chronos would launch it.

use std::collections::BTreeMap;

use scheduler_admission::json::Fields;
use scheduler_core::template::{
    Amount, Artifact, CLUSTER_NETWORK, ClusterNetwork, Command, Container, ExternalVolume, Image,
    Labels, Mount, MountSource, NamedNetwork, Network, Parameter, Resources, Runtime, Seconds,
    Template, Variable,
};
use serde_json::Value;

/// The variables that a job cannot replace.
const RESERVED_VARIABLES: [&str; 10] = [
    "mesos_task_id",
    "MESOS_TASK_ID",
    "HOST",
    "CHRONOS_JOB_OWNER",
    "CHRONOS_JOB_NAME",
    "CHRONOS_JOB_RUN_TIME",
    "CHRONOS_JOB_RUN_ATTEMPT",
    "CHRONOS_RESOURCE_CPU",
    "CHRONOS_RESOURCE_MEM",
    "CHRONOS_RESOURCE_DISK",
];
const URL_SCHEMES: [&str; 4] = ["http://", "https://", "ftp://", "ftps://"];

pub(crate) fn template(job: &Value) -> Template {
    let (extensions, container) = (&job["mesolith"], &job["container"]);
    let artifact = |it: &Value| Artifact {
        uri: it["uri"].text().to_owned(),
        extract: it["extract"].flag(),
        executable: it["executable"].flag(),
        cache: it["cache"].flag(),
        destination: it["destPath"].owned(),
    };
    let (amount, gpus) =
        (|name: &str| Amount::of(job[name].number()), extensions["gpus"].number() as u32);
    let mut own = Container {
        user: job["runAsUser"].owned(),
        image: container.is_object().then(|| Box::new(image(container))),
        resources: Resources {
            cpus: amount("cpus"),
            mem: amount("mem"),
            disk: amount("disk"),
            gpus,
            bandwidth: Amount::default(),
        },
        environment: environment(job),
        mounts: container["volumes"].items().iter().map(mount).collect(),
        artifacts: job["fetch"].items().iter().map(artifact).collect(),
        kill_grace_period: extensions["killGracePeriodSeconds"].as_f64().map(Seconds::of),
        ..Container::default()
    };
    set_command(&mut own, job);
    Template { containers: vec![own], network: network(container), ..Template::default() }
}

/// Removes the semicolons from arguments for a shell, as Chronos does.
pub(crate) fn without_semicolons(arguments: &str) -> String {
    arguments.replace(';', "")
}

fn set_command(container: &mut Container, job: &Value) {
    let (program, mut arguments) = (job["command"].text().to_owned(), job["arguments"].texts());
    let appended =
        Some(without_semicolons(&arguments.join(" "))).filter(|it| !it.trim().is_empty());
    let is_url = URL_SCHEMES.iter().any(|it| program.starts_with(it));
    container.command = match (program.trim(), job["shell"].flag(), appended) {
        (uri, _, appended) if is_url => {
            let file = uri.rsplit('/').next().unwrap_or_default();
            container.artifacts.push(Artifact {
                uri: uri.to_owned(),
                extract: false,
                executable: true,
                cache: false,
                destination: None,
            });
            container.default_arguments = appended;
            Command::Shell(format!("\"./{file}\""))
        }
        ("", true, Some(text)) => Command::Shell(text),
        ("", ..) => Command::Entrypoint(arguments),
        (_, true, appended) => {
            container.default_arguments = appended;
            Command::Shell(program)
        }
        (_, false, _) => {
            // Outside Docker, the first argument is the program's own name.
            let has_name = !arguments.is_empty() && !container.is_docker();
            let argv0 = has_name.then(|| arguments.remove(0)).filter(|it| *it != program);
            Command::Exec { program, arguments, argv0 }
        }
    };
}

/// Of two variables with one name, the first counts.
fn environment(job: &Value) -> BTreeMap<String, Variable> {
    let text =
        |name: &str, value: &Value| (name.to_owned(), Variable::Text(value.text().to_owned()));
    let owner = (!job["owner"].text().is_empty()).then(|| text("CHRONOS_JOB_OWNER", &job["owner"]));
    let given = job["environmentVariables"].items().iter().rev();
    let given = given.filter(|it| !RESERVED_VARIABLES.contains(&it["name"].text()));
    let secret = |(name, it): (&String, &Value)| {
        (name.clone(), Variable::Secret { secret: it.text().into() })
    };
    let secrets = job["mesolith"]["secrets"].entries().map(secret);
    given.map(|it| text(it["name"].text(), &it["value"])).chain(owner).chain(secrets).collect()
}

fn pairs(list: &Value) -> impl Iterator<Item = (String, String)> {
    list.items().iter().map(|it| (it["key"].text().to_owned(), it["value"].text().to_owned()))
}

fn image(container: &Value) -> Image {
    Image {
        name: container["image"].text().to_owned(),
        runtime: if container["type"] == "DOCKER" { Runtime::Docker } else { Runtime::Mesos },
        force_pull: container["forcePullImage"].flag(),
        parameters: pairs(&container["parameters"])
            .map(|(key, value)| Parameter::new(key, value))
            .collect(),
        ..Image::default()
    }
}

fn mount(volume: &Value) -> Mount {
    let external = volume.get("external").map(|it| ExternalVolume {
        name: it["name"].text().to_owned(),
        driver: it["provider"].text().to_owned(),
        options: pairs(&it["options"]).collect(),
        size: None,
        // Chronos leaves it to the driver to refuse a second mount.
        shared: true,
    });
    let host = || MountSource::Host(volume["hostPath"].text().to_owned());
    Mount {
        path: volume["containerPath"].text().to_owned(),
        source: external.map_or_else(host, MountSource::External),
        read_only: volume["mode"] != "RW",
        mode: None,
        owner: None,
    }
}

/// A MESOS container joins the networks that it names, whatever its `network` is.
fn network(container: &Value) -> Network {
    let first = container["networkName"].owned().filter(|it| !it.is_empty());
    let others = container["networkInfos"].items().iter().map(|it| NamedNetwork {
        name: it["name"].text().to_owned(),
        labels: pairs(&it["labels"]).collect(),
    });
    let first = first.map(|name| NamedNetwork { name, labels: Labels::new() });
    let named: Vec<NamedNetwork> = first.into_iter().chain(others).collect();
    match container["network"].text() {
        _ if matches!(&named[..], [it] if it.name == CLUSTER_NETWORK) => {
            Network::Cluster(ClusterNetwork::default())
        }
        "USER" => Network::Named(named),
        _ if container["type"] == "MESOS" && !named.is_empty() => Network::Named(named),
        "BRIDGE" => Network::Bridge { labels: Labels::new() },
        _ => Network::Host,
    }
}
