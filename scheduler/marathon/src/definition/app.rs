//! Fills in the defaults of an app that depend on its other fields or on the state.

use scheduler_core::model::Path;
use scheduler_core::template::Volume;
use serde_json::{Value, json};

use scheduler_admission::Reader;
use scheduler_admission::json::Fields;

/// `group` is the group that the request lists the app in, or else the root.
pub(super) fn complete(
    reader: &mut Reader<'_>,
    (group, id): (&Path, &Path),
    app: &mut Value,
    path: &str,
) {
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
    complete_checks(app);
    // An invalid dependency is reported with the typed definition.
    for dependency in app["dependencies"].as_array_mut().into_iter().flatten() {
        if let Ok(resolved) = super::dependency(group, dependency.text()) {
            *dependency = resolved.as_str().into();
        }
    }
    assign_ports(reader, id, app, path);
}

/// Replaces each service port of 0, because the document shows the assigned one.
fn assign_ports(reader: &mut Reader<'_>, id: &Path, app: &mut Value, path: &str) {
    let (list, field) = if app["portDefinitions"].is_null() {
        (app.pointer_mut("/container/portMappings"), "servicePort")
    } else {
        (app.get_mut("portDefinitions"), "port")
    };
    let Some(ports) = list.and_then(Value::as_array_mut) else { return };
    let mut numbers: Vec<u16> = ports.iter().map(|it| it[field].port().unwrap_or(0)).collect();
    reader.assign_ports(id, &mut numbers, &format!("{path}/portDefinitions"));
    for (port, number) in ports.iter_mut().zip(numbers) {
        port.set(field, number);
    }
}

fn complete_container(app: &mut Value) {
    let Some(container) = app.get_mut("container") else { return };
    if container["docker"].is_null() {
        container.set("type", "MESOS");
    }
    for volume in container["volumes"].as_array_mut().into_iter().flatten() {
        super::omit_empty_constraints(volume);
        if volume["secret"].is_null() && volume["mode"].is_null() {
            volume.set("mode", "RW");
        }
    }
    if let Some(volumes) = container.get_mut("volumes").and_then(Value::as_array_mut) {
        let mounts: Vec<Value> = volumes.iter_mut().filter_map(split_absolute).collect();
        volumes.extend(mounts);
    }
}

/// Gives a persistent volume at an absolute path the form that Marathon requires: a name, and the returned mount.
fn split_absolute(volume: &mut Value) -> Option<Value> {
    let path = volume["containerPath"].text().to_owned();
    (!volume["persistent"].is_null() && path.starts_with('/')).then_some(())?;
    let name = Volume::name_for(&path);
    let mount = json!({"containerPath": path, "hostPath": name, "mode": volume["mode"]});
    volume.set("containerPath", name);
    volume.set("mode", "RW");
    Some(mount)
}

fn complete_checks(app: &mut Value) {
    for check in app["readinessChecks"].as_array_mut().into_iter().flatten() {
        if check["httpStatusCodesForReady"].items().is_empty() {
            check.set("httpStatusCodesForReady", vec![200]);
        }
    }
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
