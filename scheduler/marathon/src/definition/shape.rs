//! Presents a pod in an app's field names, so that one translation serves both.

use std::borrow::Cow;

use scheduler_core::model::Kind;
use serde_json::{Value, json};

use scheduler_admission::json::Fields;

/// A normalized app or pod.
#[derive(Debug)]
pub(crate) struct Shape<'a> {
    pub(crate) kind: Kind,
    pub(crate) document: &'a Value,
    /// The scheduling fields, named as in an app.
    pub(crate) policy: Cow<'a, Value>,
    /// Each task as an app. A volume with `parentPath` is a directory in the executor's sandbox.
    pub(crate) tasks: Vec<Cow<'a, Value>>,
}

impl<'a> Shape<'a> {
    pub(crate) fn of(kind: Kind, document: &'a Value) -> Self {
        if kind == Kind::App {
            let whole = Cow::Borrowed(document);
            return Self { kind, document, policy: whole.clone(), tasks: vec![whole] };
        }
        let containers = document["containers"].items();
        let endpoints: Vec<&Value> =
            containers.iter().flat_map(|it| it["endpoints"].items()).collect();
        let tasks = containers.iter().map(|it| Cow::Owned(task(document, it, &endpoints)));
        Self { kind, document, policy: Cow::Owned(policy(document)), tasks: tasks.collect() }
    }

    /// Returns the container path and the settings of each persistent volume.
    pub(crate) fn persistent_volumes(&self) -> Vec<(&str, &Value)> {
        let (volumes, name) = match self.kind {
            Kind::App => (&self.document["container"]["volumes"], "containerPath"),
            Kind::Pod => (&self.document["volumes"], "name"),
        };
        let persistent = volumes.items().iter().filter(|it| !it["persistent"].is_null());
        persistent.map(|it| (it[name].text(), &it["persistent"])).collect()
    }

    /// Returns the path in the original document of a task's field, given its name in an app.
    pub(crate) fn task_path(&self, task: usize, field: &str) -> String {
        if self.kind == Kind::App {
            return format!("/{field}");
        }
        let renamed = [
            ("cmd", "exec"),
            ("env", "environment"),
            ("healthChecks(0)/portIndex", "healthCheck"),
            ("healthChecks(0)", "healthCheck"),
            ("container/volumes", "volumeMounts"),
            ("container/docker", "image"),
            ("cpus", "resources"),
        ];
        let found = renamed
            .iter()
            .find_map(|(app, pod)| Some(format!("{pod}{}", field.strip_prefix(app)?)));
        format!("/containers({task})/{}", found.as_deref().unwrap_or(field))
    }

    /// Returns the path in the original document of a scheduling field, given its name in an app.
    pub(crate) fn policy_path(&self, field: &str) -> String {
        match self.kind {
            Kind::App => format!("/{field}"),
            Kind::Pod if field.starts_with("upgrade") => {
                format!("/scheduling/{}", field.replace("Strategy", ""))
            }
            Kind::Pod if field.starts_with("unreachable") => format!("/scheduling/{field}"),
            Kind::Pod => format!("/scheduling/placement/{field}"),
        }
    }
}

fn policy(pod: &Value) -> Value {
    let (scheduling, placement) = (&pod["scheduling"], &pod["scheduling"]["placement"]);
    let constraint = |it: &Value| {
        ["fieldName", "operator", "value"]
            .iter()
            .filter_map(|field| it.get(*field).cloned())
            .collect::<Value>()
    };
    json!({
        "acceptedResourceRoles": placement["acceptedResourceRoles"],
        "constraints": placement["constraints"].items().iter().map(constraint).collect::<Value>(),
        "backoffSeconds": scheduling["backoff"]["backoff"],
        "backoffFactor": scheduling["backoff"]["backoffFactor"],
        "maxLaunchDelaySeconds": scheduling["backoff"]["maxLaunchDelay"],
        "upgradeStrategy": scheduling["upgrade"],
        "unreachableStrategy": scheduling["unreachableStrategy"],
        "killSelection": scheduling["killSelection"],
    })
}

fn task(pod: &Value, container: &Value, endpoints: &[&Value]) -> Value {
    let merged = |field: &str| {
        let entries = pod[field].entries().chain(container[field].entries());
        Value::Object(entries.map(|(key, value)| (key.clone(), value.clone())).collect())
    };
    let (image, resources, command) =
        (&container["image"], &container["resources"], &container["exec"]["command"]);
    let docker = json!({"image": image["id"], "forcePullImage": image["forcePull"], "pullConfig": image["pullConfig"]});
    let mounts = container["volumeMounts"].items().iter().map(|mount| volume(pod, mount));
    json!({
        "name": container["name"],
        "endpoints": container["endpoints"],
        "cmd": command["shell"],
        "args": command["argv"],
        "overrideEntrypoint": container["exec"]["overrideEntrypoint"],
        "user": container.get("user").or(pod.get("user")).filter(|it| !it.text().is_empty()),
        "env": merged("environment"),
        "labels": merged("labels"),
        "cpus": resources["cpus"],
        "mem": resources["mem"],
        "disk": resources["disk"],
        "gpus": resources["gpus"],
        "resourceLimits": container["resourceLimits"],
        "fetch": container["artifacts"],
        "tty": container["tty"],
        "taskKillGracePeriodSeconds": container["lifecycle"]["killGracePeriodSeconds"],
        "healthChecks": container.get("healthCheck").iter().map(|it| health_check(it, endpoints)).collect::<Value>(),
        "container": {
            "type": "MESOS",
            "docker": if image.is_null() { Value::Null } else { docker },
            "volumes": mounts.collect::<Value>(),
            "linuxInfo": container["linuxInfo"],
        },
    })
}

fn volume(pod: &Value, mount: &Value) -> Value {
    let source = pod["volumes"]
        .items()
        .iter()
        .find(|it| it["name"] == mount["name"])
        .unwrap_or(&Value::Null);
    let mode = if mount["readOnly"].flag() { "RO" } else { "RW" };
    let mut volume = json!({"containerPath": mount["mountPath"], "mode": mode});
    volume.set("hostPath", source["host"].clone());
    volume.set("secret", source["secret"].clone());
    if source["host"].is_null() && source["secret"].is_null() {
        volume.set("parentPath", mount["name"].clone());
    }
    volume
}

fn health_check(check: &Value, endpoints: &[&Value]) -> Value {
    let mut converted = check.clone();
    let name = check["http"]["endpoint"].as_str().or(check["tcp"]["endpoint"].as_str());
    if name.is_some() {
        let index = endpoints.iter().position(|it| it["name"].as_str() == name);
        converted.set("portIndex", index.unwrap_or(endpoints.len()));
        converted.set(
            "protocol",
            format!("MESOS_{}", check["http"]["scheme"].as_str().unwrap_or("TCP")),
        );
        converted.set("path", format!("/{}", check["http"]["path"].text().trim_start_matches('/')));
    } else {
        let command = &check["exec"]["command"];
        converted.set("protocol", "COMMAND");
        converted.set("command", json!({"value": command["shell"], "argv": command["argv"]}));
    }
    converted
}
