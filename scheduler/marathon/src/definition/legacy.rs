//! Converts the fields of Marathon before 1.5 to the current form, and merges partial updates.

use serde_json::{Value, json};

use scheduler_admission::Report;
use scheduler_admission::json::Fields;

pub(super) const ARCHIVE_SUFFIXES: [&str; 7] =
    [".tgz", ".tar.gz", ".tbz2", ".tar.bz2", ".txz", ".tar.xz", ".zip"];

/// The rules for what a document omits.
pub(super) struct Defaults {
    /// The `ipAddress.networkName` that selects the bridge.
    pub(super) bridge_name: Option<&'static str>,
    /// Whether the bridge gets the labels of `ipAddress`.
    pub(super) labels_bridge: bool,
    /// Whether every endpoint of a pod on the bridge gets a host port.
    pub(super) publishes_endpoints: bool,
    /// The host port of a mapping that is added.
    pub(super) host_port: Option<u16>,
    /// Returns whether an app on a container network, without `portMappings`, gets the port `default`.
    pub(super) has_default_port: fn(Ports) -> bool,
    /// Returns whether an entry of `uris` is extracted.
    pub(super) is_archive: fn(&str) -> bool,
}

/// What an app on a container network says about its ports.
#[derive(Clone, Copy)]
pub(super) struct Ports {
    pub(super) is_bridged: bool,
    /// Whether it has `portDefinitions`.
    pub(super) has_definitions: bool,
    /// Whether it has mappings, including those of `ipAddress.discovery`.
    pub(super) has_mappings: bool,
}

impl Defaults {
    pub(super) const MARATHON: Self = Self {
        // The default of Marathon's `--mesos_bridge_name`.
        bridge_name: Some("mesos-bridge"),
        labels_bridge: true,
        publishes_endpoints: true,
        host_port: None,
        has_default_port: |ports| !ports.has_mappings,
        is_archive,
    };
}

/// Replaces the top-level fields of a stored document. A field in the legacy form also replaces its successor.
pub(crate) fn merge(mut stored: Value, update: &Value) -> Value {
    let has = |field: &str| !update[field].is_null();
    let names_network = has("ipAddress") || !update["container"]["docker"]["network"].is_null();
    let replaced = [
        (has("ports"), "portDefinitions"),
        (has("uris"), "fetch"),
        (has("cmd"), "args"),
        (!update["args"].items().is_empty(), "cmd"),
        (names_network, "networks"),
    ];
    for (_, field) in replaced.into_iter().filter(|(is_replaced, _)| *is_replaced) {
        stored.extract(field);
    }
    for (field, value) in update.entries().filter(|(_, value)| !value.is_null()) {
        match stored.get_mut(field) {
            Some(extensions) if field == "mesolith" && value.is_object() => {
                value.entries().for_each(|(name, value)| extensions.set(name, value.clone()));
            }
            _ => stored.set(field, value.clone()),
        }
    }
    stored
}

pub(super) fn upgrade(app: &mut Value, defaults: &Defaults, path: &str, report: &mut Report) {
    upgrade_uris(app, defaults, path, report);
    let docker = app.pointer_mut("/container/docker");
    let (network, mappings) =
        docker.map_or_default(|it| (it.extract("network"), it.extract("portMappings")));
    let address = app.extract("ipAddress");
    if !app["networks"].items().is_empty() && (!network.is_null() || !address.is_null()) {
        let cause = "cannot be combined with container.docker.network or ipAddress";
        report.error(format!("{path}/networks"), cause);
    }
    if app["networks"].items().is_empty() {
        let mode = match network.text() {
            "BRIDGE" => "container/bridge",
            "USER" => "container",
            "" if defaults.bridge_name.is_some_and(|name| address["networkName"] == name) => {
                "container/bridge"
            }
            "" if !address.is_null() => "container",
            _ => "host",
        };
        let mut network = json!({"mode": mode});
        if mode == "container" {
            network.set("name", address["networkName"].clone());
        }
        if mode == "container" || mode != "host" && defaults.labels_bridge {
            network.set("labels", address["labels"].clone());
        }
        app.set("networks", json!([network]));
    }
    let ports = app.extract("ports");
    if app["portDefinitions"].is_null() && !ports.is_null() {
        let definition = |port: &Value| json!({"port": port, "protocol": "tcp", "labels": {}});
        app.set("portDefinitions", ports.items().iter().map(definition).collect::<Value>());
    }
    let current = app.get_mut("container").map_or_default(|it| it.extract("portMappings"));
    if !current.items().is_empty() && !mappings.items().is_empty() && current != mappings {
        report.error(
            format!("{path}/container/portMappings"),
            "cannot be combined with container.docker.portMappings",
        );
    }
    if app["networks"][0]["mode"] == "host" {
        if app["portDefinitions"].is_null() {
            app.set(
                "portDefinitions",
                json!([{"port": 0, "protocol": "tcp", "name": "default", "labels": {}}]),
            );
        }
    } else {
        let mappings =
            if current.items().is_empty() && !mappings.is_null() { mappings } else { current };
        map_ports(app, defaults, &mappings, &address["discovery"]["ports"]);
    }
}

/// Sets the port mappings of an app on a container network.
fn map_ports(app: &mut Value, defaults: &Defaults, mappings: &Value, discovery: &Value) {
    let blank = || {
        let mut mapping =
            json!({"containerPort": 0, "servicePort": 0, "protocol": "tcp", "labels": {}});
        mapping.set("hostPort", defaults.host_port);
        mapping
    };
    let declared = app.extract("portDefinitions");
    let mut all = mappings.items().to_vec();
    for port in discovery.items() {
        let mut mapping = port.clone();
        let number = mapping.extract("number");
        mapping.set("containerPort", number);
        mapping.set("servicePort", 0);
        all.push(mapping);
    }
    let is_bridged = app["networks"][0]["mode"] == "container/bridge";
    let ports =
        Ports { is_bridged, has_definitions: !declared.is_null(), has_mappings: !all.is_empty() };
    if mappings.is_null() && (defaults.has_default_port)(ports) {
        all.push(blank());
        all[0].set("name", "default");
    }
    all.resize_with(all.len().max(declared.items().len()), blank);
    for mapping in all.iter_mut().filter(|it| is_bridged && it["hostPort"].is_null()) {
        mapping.set("hostPort", 0);
    }
    if app["container"].is_null() {
        app.set("container", json!({"type": "MESOS", "volumes": []}));
    }
    app["container"].set("portMappings", all);
}

fn is_archive(uri: &str) -> bool {
    let path = uri.split(['?', '#']).next().unwrap_or(uri);
    ARCHIVE_SUFFIXES.iter().chain(&[".tar", ".gz"]).any(|suffix| path.ends_with(suffix))
}

fn upgrade_uris(app: &mut Value, defaults: &Defaults, path: &str, report: &mut Report) {
    let uris = app.extract("uris");
    let fetched: Value = app["fetch"].items().iter().map(|it| it["uri"].clone()).collect();
    if app["fetch"].items().is_empty() {
        let artifact = |uri: &Value| {
            let extract = (defaults.is_archive)(uri.text());
            json!({"uri": uri, "extract": extract, "executable": false, "cache": false})
        };
        app.set("fetch", uris.items().iter().map(artifact).collect::<Value>());
    } else if !uris.items().is_empty() && uris != fetched {
        report.error(format!("{path}/uris"), "cannot be combined with fetch");
    }
    for artifact in app["fetch"].as_array_mut().into_iter().flatten() {
        let file = artifact.extract("outputFile");
        if artifact["destPath"].is_null() {
            artifact.set("destPath", file);
        }
    }
}
