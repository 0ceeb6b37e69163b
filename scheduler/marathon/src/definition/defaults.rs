//! Applies the defaults for networks, ports and artifacts.

use scheduler_admission::json::Fields;
use scheduler_admission::{Reader, Report};
use scheduler_core::model::{Kind, Path};
use scheduler_core::template::CLUSTER_NETWORK;
use serde_json::{Value, json};

use super::legacy::{self, Defaults};
use super::shape::Shape;
use super::{stored, template};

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
    let translate = |defaults: &Defaults| {
        let mut filled = document.clone();
        fill(kind, &mut filled, defaults, (path, &mut Report::default()));
        template::of(&Shape::of(kind, &filled))
    };
    let running = reader.context.state.service(id).map(|it| &it.current.spec.template);
    let kept = running.and_then(|running| stored::kept_defaults(running, translate));
    let defaults = kept.unwrap_or(&Defaults::MARATHON);
    fill(kind, document, defaults, (path, &mut reader.report));
}

fn fill(
    kind: Kind,
    document: &mut Value,
    defaults: &Defaults,
    (path, report): (&str, &mut Report),
) {
    if kind == Kind::App {
        return legacy::upgrade(document, defaults, path, report);
    }
    if document["networks"].items().is_empty() {
        document.set("networks", json!([{"mode": "host"}]));
    }
    if defaults.publishes_endpoints && document["networks"][0]["mode"] == "container/bridge" {
        let containers = document["containers"].as_array_mut().into_iter().flatten();
        let endpoints = containers.filter_map(|it| it["endpoints"].as_array_mut()).flatten();
        endpoints.filter(|it| it["hostPort"].is_null()).for_each(|it| it.set("hostPort", 0));
    }
}
