//! Reports what a document can state, but a template cannot. The rules for templates are in `scheduler-admission`.

use scheduler_admission::Report;
use scheduler_admission::json::Fields;
use serde_json::Value;

use super::shape::Shape;

type Errors<'a> = &'a mut dyn FnMut(String, &str);

pub(super) fn check(shape: &Shape<'_>, path: &str, report: &mut Report) {
    let mut error = |field: String, cause: &str| report.error(format!("{path}{field}"), cause);
    check_networks(shape.document["networks"].items(), &mut error);
    check_placement(shape, &mut error);
    for (index, task) in shape.tasks.iter().enumerate() {
        let mut error = |field: String, cause: &str| error(shape.task_path(index, &field), cause);
        if !task["cmd"].text().is_empty() && !task["args"].items().is_empty() {
            error("cmd".into(), "cannot be combined with an argument list");
        }
        for (index, volume) in task["container"]["volumes"].items().iter().enumerate() {
            check_volume(volume, format!("container/volumes({index})"), &mut error);
        }
    }
}

fn check_networks(networks: &[Value], error: Errors<'_>) {
    for (index, network) in networks.iter().enumerate() {
        if network["mode"] != "container" && networks.len() > 1 {
            error(format!("/networks({index})/mode"), "only container networks can be combined");
        } else if (network["mode"] == "container") == network["name"].text().is_empty() {
            error(
                format!("/networks({index})/name"),
                "is required for mode container, and not allowed otherwise",
            );
        }
    }
}

fn check_placement(shape: &Shape<'_>, error: Errors<'_>) {
    let role = shape.document["role"].text();
    if shape.policy["acceptedResourceRoles"].items().iter().any(|it| it != "*" && it != role) {
        let cause = format!("may contain only \"*\" and the role \"{role}\"");
        error(shape.policy_path("acceptedResourceRoles"), &cause);
    }
    for (index, parts) in shape.policy["constraints"].items().iter().enumerate() {
        if let Err(cause) = super::policy::rule(parts) {
            error(format!("{}({index})", shape.policy_path("constraints")), cause);
        }
    }
}

fn check_volume(volume: &Value, field: String, error: Errors<'_>) {
    let sources = ["hostPath", "persistent", "external", "secret", "parentPath"];
    if sources.iter().filter(|it| !volume[**it].is_null()).count() != 1 {
        error(field, "must have exactly one of hostPath, persistent, external and secret");
    } else if !volume["persistent"].is_null()
        && (volume["containerPath"].text().contains('/') || volume["mode"] != "RW")
    {
        let cause = "a persistent volume must be RW, and its containerPath absolute or a \
                     plain name such as \"data\"";
        error(field, cause);
    }
}
