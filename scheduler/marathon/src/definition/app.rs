//! Fills in the defaults of an app that depend on its other fields or on the state.

use scheduler_core::model::Path;
use serde_json::Value;

use super::policy::{Storage, complete_role, complete_strategies};
use super::{Reader, legacy};
use crate::json::Fields;

pub(super) fn complete(reader: &mut Reader<'_>, id: &Path, app: &mut Value, path: &str) {
    legacy::upgrade(app, path, &mut reader.report);
    if !matches!(app.extract("executor").text(), "" | "//cmd") {
        reader.report.error(
            format!("{path}/executor"),
            "is not supported: apps run without a custom executor",
        );
    }
    for field in ["cmd", "user"] {
        if app[field].text().is_empty() {
            app.extract(field);
        }
    }
    if app["args"].items().is_empty() {
        app.extract("args");
    }
    complete_container(app);
    complete_health_checks(app);
    let volumes = app["container"]["volumes"].items();
    let storage = Storage::of(volumes);
    let accepted = app["acceptedResourceRoles"].clone();
    complete_role(reader, app, &accepted, storage, path);
    complete_strategies(app, "upgradeStrategy", storage);
    let group = id.parent().unwrap_or_else(Path::root);
    for (index, dependency) in app["dependencies"].as_array_mut().into_iter().flatten().enumerate()
    {
        match group.join(dependency.text()) {
            Ok(resolved) => *dependency = resolved.as_str().into(),
            Err(error) => {
                reader.report.error(format!("{path}/dependencies({index})"), error.to_string());
            }
        }
    }
    if reader.ports.assign(reader.state, id, app).is_none() {
        reader.report.error(
            format!("{path}/portDefinitions"),
            "all service ports are in use; name one, or declare no port",
        );
    }
}

fn complete_container(app: &mut Value) {
    let Some(container) = app.get_mut("container") else { return };
    if container["docker"].is_null() {
        container.set("type", "MESOS");
    }
    for volume in container["volumes"].as_array_mut().into_iter().flatten() {
        if volume["secret"].is_null() && volume["mode"].is_null() {
            volume.set("mode", "RW");
        }
    }
}

fn complete_health_checks(app: &mut Value) {
    for check in app["healthChecks"].as_array_mut().into_iter().flatten() {
        if check["protocol"] == "COMMAND" {
            check.extract("portIndex");
        } else if check["port"].is_null() && check["portIndex"].is_null() {
            check.set("portIndex", 0);
        }
        if check["protocol"].text().contains("HTTP") && !check["path"].text().starts_with('/') {
            let path = format!("/{}", check["path"].text());
            check.set("path", path);
        }
    }
}
