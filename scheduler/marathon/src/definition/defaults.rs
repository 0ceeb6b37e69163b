//! Applies the defaults for networks, ports and artifacts. An existing service keeps those of release 0.2.0, because
//! the same document would otherwise restart it after an upgrade.

use scheduler_admission::json::Fields;
use scheduler_admission::{Reader, Report};
use scheduler_core::model::{Kind, Path};
use scheduler_core::template::{Artifact, CLUSTER_NETWORK, Network, Port, Template};
use serde_json::{Value, json};

use super::shape::Shape;
use super::{legacy, template};

/// A set of defaults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Defaults {
    Marathon,
    /// Those of release 0.2.0, where they differ from Marathon's.
    Released,
}

pub(super) fn apply(
    reader: &mut Reader<'_>,
    kind: Kind,
    id: &Path,
    document: &mut Value,
    path: &str,
) {
    let names_network = !document["networks"].items().is_empty()
        || !document["ipAddress"].is_null()
        || !document["container"]["docker"]["network"].is_null();
    if !names_network && reader.context.requires_network() {
        document.set("networks", json!([{"mode": "container", "name": CLUSTER_NETWORK}]));
    }
    let running = reader.context.state.service(id).map(|it| &it.current.spec.template);
    let is_kept = running.is_some_and(|running| {
        let mut released = document.clone();
        fill(kind, &mut released, Defaults::Released, (path, &mut Report::default()));
        defaulted_parts(&template::of(&Shape::of(kind, &released))) == defaulted_parts(running)
    });
    let defaults = if is_kept { Defaults::Released } else { Defaults::Marathon };
    fill(kind, document, defaults, (path, &mut reader.report));
}

fn fill(kind: Kind, document: &mut Value, defaults: Defaults, (path, report): (&str, &mut Report)) {
    if kind == Kind::App {
        return legacy::upgrade(document, defaults, path, report);
    }
    if document["networks"].items().is_empty() {
        document.set("networks", json!([{"mode": "host"}]));
    }
    if defaults == Defaults::Marathon && document["networks"][0]["mode"] == "container/bridge" {
        let containers = document["containers"].as_array_mut().into_iter().flatten();
        let endpoints = containers.filter_map(|it| it["endpoints"].as_array_mut()).flatten();
        endpoints.filter(|it| it["hostPort"].is_null()).for_each(|it| it.set("hostPort", 0));
    }
}

/// Returns what the defaults affect. Service ports, and with `requirePorts` host ports, are assigned later.
fn defaulted_parts(template: &Template) -> (&Network, Vec<Port>, Vec<&Artifact>) {
    let ports = template.ports().map(|(_, it)| Port {
        service: None,
        host: it.host.and(Some(0)),
        ..it.clone()
    });
    let artifacts = template.containers.iter().flat_map(|it| &it.artifacts);
    (&template.network, ports.collect(), artifacts.collect())
}
