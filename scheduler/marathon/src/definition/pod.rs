//! Completes a pod, and checks the references between its parts.

use std::collections::BTreeSet;

use scheduler_core::model::Path;
use serde_json::{Value, json};

use super::Reader;
use super::policy::{Storage, complete_role, complete_strategies};
use crate::error::Report;
use crate::json::Fields;

/// The maximum number of containers in a pod.
const CONTAINERS_MAX: usize = 64;
/// The maximum length of the name of a container or volume.
const NAME_BYTES_MAX: usize = 63;

pub(super) fn complete(reader: &mut Reader<'_>, pod: &mut Value, path: &str) {
    if pod["networks"].items().is_empty() {
        pod.set("networks", json!([{"mode": "host"}]));
    }
    let storage = Storage::of(pod["volumes"].items());
    let accepted = pod["scheduling"]["placement"]["acceptedResourceRoles"].clone();
    complete_role(reader, pod, &accepted, storage, path);
    complete_strategies(&mut pod["scheduling"], "upgrade", storage);
    let report = &mut reader.report;
    if !(1..=CONTAINERS_MAX).contains(&pod["containers"].items().len()) {
        report
            .error(format!("{path}/containers"), format!("must have 1 to {CONTAINERS_MAX} items"));
    }
    let scaling = &pod["scaling"];
    if scaling["maxInstances"].as_f64().is_some_and(|it| it < scaling["instances"].number()) {
        report.error(format!("{path}/scaling/instances"), "must not exceed maxInstances");
    }
    for list in ["containers", "volumes"] {
        check_names(pod[list].items(), &format!("{path}/{list}"), report);
    }
    for (index, container) in pod["containers"].items().iter().enumerate() {
        check_container(pod, container, &format!("{path}/containers({index})"), report);
    }
}

fn check_names(items: &[Value], path: &str, report: &mut Report) {
    let mut names = BTreeSet::new();
    for (index, item) in items.iter().enumerate() {
        let name = item["name"].text();
        let is_label =
            !name.contains(['/', '.']) && name.parse::<Path>().is_ok_and(|it| !it.is_root());
        if !is_label || name.len() > NAME_BYTES_MAX || !names.insert(name) {
            let cause = format!(
                "must be unique, and at most {NAME_BYTES_MAX} lowercase letters, digits and hyphens"
            );
            report.error(format!("{path}({index})/name"), cause);
        }
    }
}

fn check_container(pod: &Value, container: &Value, path: &str, report: &mut Report) {
    for (index, mount) in container["volumeMounts"].items().iter().enumerate() {
        if pod["volumes"].items().iter().all(|volume| volume["name"] != mount["name"]) {
            report.error(
                format!("{path}/volumeMounts({index})/name"),
                "must name a volume of the pod",
            );
        }
    }
    let check = &container["healthCheck"];
    let kinds = ["http", "tcp", "exec"].into_iter().filter(|kind| !check[*kind].is_null()).count();
    if !check.is_null() && kinds != 1 {
        report.error(format!("{path}/healthCheck"), "must have exactly one of http, tcp and exec");
    }
    if !container["resourceLimits"].is_null() && pod["legacySharedCgroups"].flag() {
        report
            .error(format!("{path}/resourceLimits"), "cannot be combined with legacySharedCgroups");
    }
}
