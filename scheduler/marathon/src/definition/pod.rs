//! Completes a pod, and checks the references between its parts.

use std::collections::BTreeSet;

use scheduler_core::model::Path;
use serde_json::Value;

use scheduler_admission::Report;
use scheduler_admission::json::Fields;

/// The maximum length of the name of a volume.
const NAME_BYTES_MAX: usize = 63;

pub(super) fn complete(pod: &mut Value, path: &str, report: &mut Report) {
    pod["volumes"].as_array_mut().into_iter().flatten().for_each(super::omit_empty_constraints);
    let scaling = &pod["scaling"];
    if scaling["maxInstances"].as_f64().is_some_and(|it| it < scaling["instances"].number()) {
        report.error(format!("{path}/scaling/instances"), "must not exceed maxInstances");
    }
    check_names(pod["volumes"].items(), &format!("{path}/volumes"), report);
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
